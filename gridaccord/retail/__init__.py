"""Retail billing: from a supplier's meter files to invoices, e-mails and bank orders. It needs no market.

codes       the diagnostics of billing
invoices/   turns a folder of customers, tariffs and meter files into invoices
meter_imports/  imports meter files, and writes the logs of meters
documents/  the pages of invoices, the table for accounting, links, and erasure
sending/    writes the e-mails for invoices, and the files for the bank
"""
