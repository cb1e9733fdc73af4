"""The files that a supplier keeps about its customers, beside the chain. Only these files have names and addresses.

links.key                 the secret from which all links follow
invoices/<month>/*        the pages and PDFs of invoices and credit notes
invoices/invoices.csv     all of them, for accounting
invoices/open-items.csv   what is left of them
drafts/draft-*            the pages of a preview
outbox/<batch>/*          e-mails, and files for the bank
permissions/<hash>.json   the name and purpose of each permission

links       the link that opens a customer's page
notes       the names and purposes of permissions
proving     the proof of an invoice
outbox      the batches of `gridaccord send`, and their journal
ordered     brings the journal's bank orders to the chain
accounting  the tables for accounting
language    the words of a language, from `languages/`
chart       the bars of an invoice's chart
content     all that an invoice shows
page        lays it out as one page, with `invoice.html`
pdf         lays it out as a PDF
writing     writes the files for `gridaccord invoice`
erasing     removes a customer's name from all these files
"""
