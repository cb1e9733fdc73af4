"""Contracts between the participants of a region. Their payments follow from the bills of the market.

formula      integer formulas, in a subset of the Common Expression Language
prices       the prices and the congestion rent of an interval
terms        the terms of a contract, and the facts that its formula can use
ratios       exact fractions as the text of integer formulas
pays         checks the units of a typed formula, and compiles it to integers
flows        import and export apart, and the energy of intervals without a market
positions    the part of a payment that is due for day-ahead positions
granting     grants each metered Wh to at most one contract
claims       the energy that a contract claims, and its payment for the granted part
templates    formulas for common contracts
baseline     the energy that a customer would have used without a demand response event
volumes      the energy of a meter since the start of the month
remittances  payments to and from parties that keep their money in another region
pseudonyms   lets a participant switch to a new pseudonym
matching     the share of an owner's consumption that certificates of origin cover
origin       the ledger module for certificates of origin
chain/       the ledger module that begins, pays and ends contracts
"""
