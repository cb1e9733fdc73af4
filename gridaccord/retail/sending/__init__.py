"""`gridaccord send`: writes the e-mails for new invoices, and the files for the bank. Nothing here uses a network.

orders  decides how much to collect or to pay out
bank    the SEPA files
mail    a customer's e-mail
comparison  stops invoices that come out differently from today's files
batch   all steps from the new invoices to a batch in the outbox
"""
