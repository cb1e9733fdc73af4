"""The ledger module for the supply of customers: their contracts, energy communities, invoices and payments.

It needs no market. A supplier asks for the invoices of a month. Each validator then computes the customers' energy from
its own copy of the readings. Once a quorum has signalled the same energy, the chain prices it and issues the invoices.

records   tariffs, communities, connections, invoices and payments
books     their keys in the state
courses   a register's readings and log, with its operator's amendments
profiles  the energy of a connection in each quarter-hour, with estimates for gaps
sharing   divides a community's exports among its members
pricing   turns a customer's energy into an invoice
usage     the energy of a supplier's customers in a month
module    the transactions, and the invariants
"""
