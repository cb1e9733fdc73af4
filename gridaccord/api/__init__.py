"""The functions that programs get with `import gridaccord`. Every path can be a `str` or a `Path`.

examples   the examples that come with the package
files      reads cases, scenarios and the tables of runs
run_start  continues a run, or begins it again under other versions
run_parts  runs the parts of a long run as tasks
running    runs a scenario to a verified report
sweep_runs  makes the runs of a sweep with chains
sweeping   runs a sweep
sources    cases from PyPSA networks, graphs and data frames
invoicing  turns a folder of meter files into invoices
sending    writes the e-mails for invoices, and the files for the bank
studies    simulates a market in memory, or runs it with the same objects
"""
