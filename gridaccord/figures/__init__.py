"""The figures of a market, each defined once. The loop in memory fills the tables, and so do the ledgers of a run.

`clear`, `couple`, studies, sweeps, runs and `compare` only choose and print. Only the last two modules load pyarrow or
pandas.

codes        the codes of this package's diagnostics
tables       the resources, and what they did in consecutive intervals
definitions  one function for each figure, with its unit and meaning
totals       the figures of many intervals together
estimates    warns if the costs of a result rest on an estimate
price_parts  the parts of LMPs, with the load as their reference
gains        who gets the saving of a variant
columns      a column of a stored table, with its unit and meaning
overview     the figures of a stored study or run, as reports and comparisons read them
"""
