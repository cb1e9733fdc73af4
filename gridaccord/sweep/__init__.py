"""`gridaccord sweep`: runs the market of a scenario for many combinations of parameters.

A sweep simulates only the market. For chains, meters and payments, use `gridaccord run`. Python programs can call
`gridaccord.sweep(plan, output)`.

exchange      clears one interval of all regions, coupled or separately
combinations  the file of a sweep, and its combinations of parameters
foresight     the lowest possible cost, if all intervals were known in advance
market_day    runs one combination: offers, clearing and operation in each interval
sweep_folder  the folder of a sweep
columns       the columns of a sweep's table
sweeping      runs the combinations as Ray tasks
command       the command `gridaccord sweep`
"""
