# French. A language model made this translation, and no translator or lawyer has checked it.
# Translate only what follows a colon. Keep each {...} in its order, and write no digits.

# Numbers and dates. A date may have any order, and {dd} and {mm} for two digits.
decimal mark: ","
thousands mark: "\u202f"
"{day} {month} {year}": "{dd}/{mm}/{year}"
"{month} {year}": "{month} {year}"
Q{quarter} {year}: T{quarter} {year}
"{first} to {last}": du {first} au {last}
January: janvier
February: février
March: mars
April: avril
May: mai
June: juin
July: juillet
August: août
September: septembre
October: octobre
November: novembre
December: décembre
jan: janv.
feb: févr.
mar: mars
apr: avr.
may: mai
jun: juin
jul: juil.
aug: août
sep: sept.
oct: oct.
nov: nov.
dec: déc.
mon: lun.
tue: mar.
wed: mer.
thu: jeu.
fri: ven.
sat: sam.
sun: dim.
holiday: jour férié
day: jour
days: jours
night: nuit
month: mois
months: mois

# The head of a page
Invoice: Facture
Credit note: Avoir
Draft: Brouillon
This is a draft, and not an invoice. Do not pay it.: Ceci est un brouillon et non une facture. Ne le réglez pas.
Electricity, {period}: Électricité, {period}
VAT ID: N° de TVA
Date: Date
Period: Période
Customer: N° de client
Meter: Compteur
Place of supply: Lieu de livraison
Page: Page

# Payment
To pay: À payer
Credit to you: En votre faveur
Credit withdrawn: Crédit annulé
This credit note cancels invoice {number}.: Cet avoir annule la facture {number}.
This invoice replaces invoice {number}.: Cette facture remplace la facture {number}.
The two add up to zero. Your payments stay on your account.:
  Les deux se compensent. Vos paiements restent sur votre compte client.
You need not pay anything for this invoice.: Vous n’avez rien à régler pour cette facture.
Please pay by {date}, with the reference “{title}”.:
  "Merci de régler au plus tard le {date}, avec la référence «\u00a0{title}\u00a0»."
Deduct any payment for the old invoice that is not shown here.:
  Déduisez tout paiement de l’ancienne facture qui ne figure pas ici.
We collect the open amount by direct debit, on {date} or later.: Le montant restant dû sera prélevé à partir du {date}.
Mandate: Mandat
creditor ID: identifiant créancier

# Tables. `pages.tax_name` replaces the word for VAT in all phrases.
VAT: TVA
Item: Désignation
Quantity: Quantité
Price without VAT: Prix hors TVA
Amount: Montant
From the grid: Soutirage du réseau
From the community: Achat à la communauté
To the community: Vente à la communauté
To the grid: Injection sur le réseau
Standing charge: Abonnement
Monthly charge: Abonnement mensuel
Peak power: Puissance maximale
Electricity used: Consommation
Bought by contract: Achat sous contrat
Sold by contract: Vente sous contrat
Compared with your tariff, trading has saved you {amount}.: Par rapport à votre tarif, les échanges vous ont fait économiser {amount}.
Compared with your tariff, trading has cost you {amount}.: Par rapport à votre tarif, les échanges vous ont coûté {amount}.
Settled on your market account: Réglé sur votre compte de marché
Contract: Contrat
Rounding: Arrondi
Tariff: Tarif
Community: Communauté
other times: autres heures
mean price: prix moyen
meter: compteur
register: index
import: soutirage
export: injection
shared: communauté
Charges without VAT: Total hors TVA
VAT of {rate} on these charges: TVA de {rate} sur ce total
VAT of {rate} on {amount}: TVA de {rate} sur {amount}
Electricity that you sold, without VAT: Électricité que vous avez vendue, hors TVA
Total: Total
Already paid: Déjà réglé
First reading: Ancien index
Last reading: Nouvel index

# Energy
Where your electricity came from: Provenance de votre électricité
Where your surplus went: Destination de votre surplus
from the grid: du réseau
bought by contract: achetés sous contrat
sold by contract: vendus sous contrat
from the community: de la communauté
to the community: vers la communauté
to the grid: vers le réseau
Day by day, in kWh: Jour par jour, en kWh
Day: Jour
no energy: aucune énergie
Estimated: Estimation
estimated: estimés
with estimates: avec estimations
Some readings were missing or not measured.: Certains relevés manquaient ou n’ont pas été mesurés.
If measured ones change the sum, you get a credit note and a new invoice.:
  Si les relevés réels modifient le montant, vous recevrez un avoir et une nouvelle facture.

# The link and the proof
Your page: Votre espace
Scan the code to see your invoices and payments, and who may read your meter.:
  Scannez le code pour voir vos factures, vos paiements et qui peut lire votre compteur.
Whoever has this link can act for you there. Cover it before you pass this page on.:
  Quiconque a ce lien peut y agir en votre nom. Masquez-le avant de transmettre cette page.
Proof not checked: Preuve non vérifiée
Open this file in a browser, or give it to verify.py.:
  Ouvrez ce fichier dans un navigateur, ou vérifiez-le avec verify.py.
The proof covers the sender and the figures, but not your name, the due date and the wording.:
  La preuve couvre l’émetteur et les chiffres, mais ni votre nom, ni l’échéance, ni les libellés.
Ledger: Registre
Save the proof: Enregistrer la preuve
The figures match the ledger: Les chiffres correspondent au registre
Signed by {signed} of its {seats} validators.: Signé par {signed} de ses {seats} validateurs.
Signed by its only validator.: Signé par son unique validateur.
Do not rely on this page: Ne vous fiez pas à cette page

# E-mails
Your account: Votre compte client
Dear {name},: Bonjour {name},
Hello,: Bonjour,
"Please find attached:": "Veuillez trouver ci-joint\u00a0:"
We will collect {amount} on {date} from your account that ends in {digits}.:
  Nous prélèverons {amount} le {date} sur votre compte se terminant par {digits}.
Please do not transfer it.: Merci de ne pas effectuer de virement.
We will transfer {amount} to your account that ends in {digits}.:
  Nous virerons {amount} sur votre compte se terminant par {digits}.
This replaces our earlier notice.: Cet avis remplace le précédent.
Kind regards: Cordialement
