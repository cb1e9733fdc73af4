"""The files that a supplier keeps about its customers, beside the chain. Only these files have names and addresses.

links.key                 the secret from which all links follow
invoices/<month>/*.html   the pages of invoices and credit notes
invoices/invoices.csv     all of them, for accounting
permissions/<hash>.json   the name and purpose of each permission

links       the link that opens a customer's page
notes       the names and purposes of permissions
proving     the proof of an invoice
chart       the bars of an invoice's chart
page        an invoice as one page, from `invoice.html`
accounting  the table for accounting
writing     writes the files for `gridaccord invoice`
erasing     removes a customer's name from all these files
"""
