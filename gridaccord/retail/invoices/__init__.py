"""`gridaccord invoice`: brings a folder of customers, tariffs and meter files to a chain, which issues the invoices.

pages        the settings for printed pages, e-mails and the bank
price_units  converts prices that state their units
formulas     compiles the formulas of a tariff
components   the prices in tariffs.yaml
sales        the sales between customers in tariffs.yaml
tariffs      reads tariffs.yaml
price_files  reads files of prices and of hourly shares
customers    reads customers.csv and payments.csv
validator    runs the only validator of a folder's ledger inside this process
scratch      tries transactions without changing the ledger
ledger       finds or creates the ledger of a folder, and sends transactions to it
gaps         names the values that a month lacks
payment_targets  decides which invoice, order, period or payment a row is for
payments     makes the chain's payments match payments.csv
terms        the transactions that make the chain's terms match the files
kept         decides which prices and VAT an invoiced period keeps
prices       the transactions that give a period its prices
carried      finds the balances that a tariff loses or taxes
outdated     finds the periods whose invoices do not follow from the files
auditing     checks that a ledger's invoices follow from its readings
findings     stores the diagnostics of each period
scope        tells which doubts concern chosen customers
month        all steps from the files to the invoices of a month
"""
