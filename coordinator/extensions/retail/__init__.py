"""The ledger module for the supply of customers: their contracts, energy communities, invoices and payments.

It needs no market. A supplier asks for the invoices of a month. Each validator then computes the customers' energy from
its own copy of the readings. Once a quorum has signalled the same energy, the chain prices it and issues the invoices.

codes       the diagnostics about the energy on invoices
records     connections, invoices and payments
tariffs     the records of prices: tariffs and communities, and their components
open_items  what is left of each invoice after payments, credits and bank orders
books       their keys in the state
meter_names  who may register the registers of a connection
courses     a register's readings and log, with its operator's amendments
profiles    the energy of a connection in each quarter-hour, with estimates for gaps
registers   first and last readings, and the registers that divide a meter's total
leaps       finds registers that leap
sharing     divides a community's exports among its members
rates       chooses the rate of each quarter-hour, by the clock or by register
series      prices from a supplier's files, and from the chain's market
counting    the values that a tariff's formulas read, also from earlier invoices
paid_in_v4  the payments that an invoice deducts under protocol version 4
pricing     turns a customer's quantities into an invoice
quantities  the energy, time or peak to which each price applies
facts       measures a meter's month for its tariff's formulas
peaks       finds the peaks that rare readings can hide
trades      the lines for a customer's contracts and bills on the chain's market
sales       the lines for the sales that a supplier lists between its customers
usage       the quantities of a supplier's customers in a period
module      the transactions, and the invariants
consent     the ledger module for customers' links, their permissions, and the log of reads
"""
