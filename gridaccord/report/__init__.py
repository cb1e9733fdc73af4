"""`gridaccord report`: the results of a run on one HTML page that needs no network. The browser draws the charts.

figures  the data for the charts, from the tables of a run
page     the page with its style, scripts and data
plot     the payments of contracts as an SVG file
command  the command `gridaccord report`
"""
