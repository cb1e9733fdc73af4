"""`gridaccord compare`: the results of several runs side by side, as a table and as a page.

figures  the figures of each run, from its tables
page     the page, with the style and the charts of the report
command  the command `gridaccord compare`
"""
