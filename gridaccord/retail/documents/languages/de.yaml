# German. A language model made this translation, and no translator or lawyer has checked it.
# Translate only what follows a colon. Keep each {...} in its order, and write no digits.

# Numbers and dates. A date may have any order, and {dd} and {mm} for two digits.
decimal mark: ","
thousands mark: "."
"{day} {month} {year}": "{day}. {month} {year}"
"{month} {year}": "{month} {year}"
Q{quarter} {year}: "{quarter}. Quartal {year}"
"{first} to {last}": "{first} bis {last}"
January: Januar
February: Februar
March: März
April: April
May: Mai
June: Juni
July: Juli
August: August
September: September
October: Oktober
November: November
December: Dezember
jan: Jan
feb: Feb
mar: Mär
apr: Apr
may: Mai
jun: Jun
jul: Jul
aug: Aug
sep: Sep
oct: Okt
nov: Nov
dec: Dez
mon: Mo
tue: Di
wed: Mi
thu: Do
fri: Fr
sat: Sa
sun: So
holiday: Feiertag
day: Tag
days: Tage
night: Nacht
month: Monat
months: Monate

# The head of a page
Invoice: Rechnung
Credit note: Stornorechnung
Draft: Entwurf
This is a draft, and not an invoice. Do not pay it.: Dies ist ein Entwurf und keine Rechnung. Bitte nicht bezahlen.
Electricity, {period}: Strom, {period}
VAT ID: USt-IdNr.
Date: Datum
Period: Zeitraum
Customer: Kundennummer
Meter: Zähler
Place of supply: Lieferstelle
Page: Seite

# Payment
To pay: Zu zahlen
Credit to you: Ihr Guthaben
Credit withdrawn: Storniertes Guthaben
This credit note cancels invoice {number}.: Hiermit stornieren wir die Rechnung {number}.
This invoice replaces invoice {number}.: Diese Rechnung ersetzt die Rechnung {number}.
The two add up to zero. Your payments stay on your account.:
  Beide heben sich auf. Ihre Zahlungen bleiben auf Ihrem Kundenkonto.
You need not pay anything for this invoice.: Für diese Rechnung ist nichts zu zahlen.
Please pay by {date}, with the reference “{title}”.:
  Bitte zahlen Sie bis zum {date} mit dem Verwendungszweck „{title}“.
Deduct any payment for the old invoice that is not shown here.:
  Ziehen Sie Zahlungen für die alte Rechnung ab, die hier fehlen.
We collect the open amount by direct debit, on {date} or later.:
  Wir ziehen den offenen Betrag frühestens am {date} per Lastschrift ein.
Mandate: Mandatsreferenz
creditor ID: Gläubiger-ID

# Tables. `pages.tax_name` replaces the word for VAT in all phrases.
VAT: USt.
Item: Position
Quantity: Menge
Price without VAT: Preis ohne USt.
Amount: Betrag
From the grid: Netzbezug
From the community: Bezug aus der Gemeinschaft
To the community: Lieferung an die Gemeinschaft
To the grid: Netzeinspeisung
Standing charge: Grundpreis
Monthly charge: Monatlicher Grundpreis
Peak power: Leistungsspitze
Electricity used: Stromverbrauch
Bought by contract: Kauf laut Vertrag
Sold by contract: Verkauf laut Vertrag
Compared with your tariff, trading has saved you {amount}.: Gegenüber Ihrem Tarif haben Sie durch den Handel {amount} gespart.
Compared with your tariff, trading has cost you {amount}.: Gegenüber Ihrem Tarif hat Sie der Handel {amount} gekostet.
Settled on your market account: Über Ihr Marktkonto verrechnet
Contract: Vertrag
Rounding: Rundung
Tariff: Tarif
Community: Gemeinschaft
other times: übrige Zeiten
mean price: Durchschnittspreis
meter: Zähler
register: Zählwerk
import: Bezug
export: Einspeisung
shared: Gemeinschaft
Charges without VAT: Summe ohne USt.
VAT of {rate} on these charges: "{rate} USt. auf diese Summe"
VAT of {rate} on {amount}: "{rate} USt. auf {amount}"
Electricity that you sold, without VAT: Von Ihnen verkaufter Strom, ohne USt.
Total: Gesamtbetrag
Already paid: Bereits bezahlt
First reading: Anfangsstand
Last reading: Endstand

# Energy
Where your electricity came from: Woher Ihr Strom kam
Where your surplus went: Wohin Ihr Überschuss ging
from the grid: aus dem Netz
bought by contract: laut Vertrag gekauft
sold by contract: laut Vertrag verkauft
from the community: aus der Gemeinschaft
to the community: an die Gemeinschaft
to the grid: ins Netz
Day by day, in kWh: Tag für Tag, in kWh
Day: Tag
no energy: keine Energie
Estimated: Geschätzt
estimated: geschätzt
with estimates: mit Schätzwerten
Some readings were missing or not measured.: Einige Zählerwerte fehlten oder wurden nicht gemessen.
If measured ones change the sum, you get a credit note and a new invoice.:
  Ändern Messwerte den Betrag, erhalten Sie eine Stornorechnung und eine neue Rechnung.

# The link and the proof
Your page: Ihre Seite
Scan the code to see your invoices and payments, and who may read your meter.:
  Über den Code sehen Sie Ihre Rechnungen und Zahlungen, und wer Ihren Zähler auslesen darf.
Whoever has this link can act for you there. Cover it before you pass this page on.:
  Wer diesen Link hat, kann dort für Sie handeln. Verdecken Sie ihn, bevor Sie diese Seite weitergeben.
Proof not checked: Nachweis nicht geprüft
Open this file in a browser, or give it to verify.py.:
  Öffnen Sie diese Datei im Browser, oder prüfen Sie sie mit verify.py.
The proof covers the sender and the figures, but not your name, the due date and the wording.:
  Der Nachweis umfasst Absender und Zahlen, nicht aber Ihren Namen, die Fälligkeit und den Wortlaut.
Ledger: Hauptbuch
Save the proof: Nachweis speichern
The figures match the ledger: Die Zahlen stimmen mit dem Hauptbuch überein
Signed by {signed} of its {seats} validators.: Signiert von {signed} seiner {seats} Validatoren.
Signed by its only validator.: Signiert von seinem einzigen Validator.
Do not rely on this page: Verlassen Sie sich nicht auf diese Seite

# E-mails
Your account: Ihr Kundenkonto
Dear {name},: Guten Tag {name},
Hello,: Guten Tag,
"Please find attached:": "anbei erhalten Sie:"
We will collect {amount} on {date} from your account that ends in {digits}.:
  Wir ziehen {amount} am {date} von Ihrem Konto mit den Endziffern {digits} ein.
Please do not transfer it.: Bitte überweisen Sie den Betrag nicht.
We will transfer {amount} to your account that ends in {digits}.:
  Wir überweisen {amount} auf Ihr Konto mit den Endziffern {digits}.
This replaces our earlier notice.: Dies ersetzt unsere frühere Ankündigung.
Kind regards: Mit freundlichen Grüßen
