"""The optional ledger modules. A market trades and pays without them, and no folder of the core imports them.

day_ahead/  the day-ahead stage on chains: rounds, plans, fitted offers and side payments
contracts/  contracts between participants and certificates of origin, with payments computed from bills
retail/     the customers of suppliers: tariffs, communities, invoices and consent
treasury/   debts, bank payments, and the surplus of neutral accounts
"""
