"""Web pages for the public, for customers and for the operator.

ledgers      finds the ledgers, and opens them briefly while a node writes to them
flows        the scheduled flows between regions
market       prices, flows and settlements, for everybody
grid         the grid now: prices, gates, tie-lines, set points and meters
blocks       a block with the proof that it is final, for everybody
formula_words  a tariff's formula in words
tariffs      tariffs in words
price_history  the prices of a contract of supply, each with its dates
owing        what a customer owes, and how to pay
holders      what a link opens: invoices, consent, and readings with proofs
visitor      opens a link without a browser
customers    a customer's own entries and readings
funds        collateral and accounts, for the operator
operators    the health of the nodes, held readings and suspects
application  the routes, who may use them, and how much work they may cause

Each page has a file `<page>.html` and a script `<page>.js`. `shell.js` has what all pages share, `own.js` signs
requests, `regions.js` adds up a party's regions, and `link.js` opens links. The report provides the style and the
charts, and `ledgers` the checks of proofs.
"""
