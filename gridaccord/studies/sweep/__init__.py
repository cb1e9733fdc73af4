"""`gridaccord sweep`: runs the market of a scenario for many combinations of parameters.

A sweep simulates only the market, unless it has `chains: true`. Python programs can call
`gridaccord.sweep(plan, output)`.

exchange      the trade between regions: with scaled tie-lines, or none
combinations  the file of a sweep, and its combinations of parameters
foresight     the lowest possible cost, if all intervals were known in advance
market_day    runs one combination as a simulation, and collects its figures
sweep_folder  the folder of a sweep
diagnostics   the diagnostics in the rows of a sweep
columns       the columns of a sweep's table
hourly        runs a combination as a study, with the results of every interval
chains        makes each combination a run on chains
sweeping      runs the combinations as Ray tasks
"""
