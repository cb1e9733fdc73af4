"""`gridaccord compare`: the results of several runs or studies side by side, as a table and as a page.

codes     the codes of diagnostics
adequacy  LOLE and EENS, and their paired changes
gains     the gains of each group in each region
inputs    the keys and files in which two runs or studies differ
figures   the figures of each run or study, from its tables
sweeps    the figures of a sweep, with its parameters
page      the page, with the style and the charts of the report
sizing    the chosen sizes of candidates as tables
plan      the page of a search for sizes
benefit   the lines and the page of `study --benefit`
"""
