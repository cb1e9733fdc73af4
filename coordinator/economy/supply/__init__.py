"""The ledger module for the supply of customers: their contracts, energy communities, invoices and payments.

records  tariffs, communities, connections, invoices and payments
books    their keys in the state
"""
