"""The programs that a member of a consortium runs beside its node.

codes      the codes of diagnostics
daily_plans/  plans a day in a consortium
gateway/   connects meters and devices to a node
serving/   serves an application over HTTP, with TLS and limits
openadr/   serves prices to devices, and receives their usage reports
"""
