"""The results of a run or a node as tables, computed from its ledgers. Trading may be over, or still going on.

whole_grid        the grid of all regions together
run_grid          the ledgers of a run, together with its grid
tables            the columns of all tables
table_files       writes the tables to Parquet files, and reads them back
events            the events of a run as a table
accounts_before_v10  follows the hub's accounts of the intervals without a sheet
hub_sheets        collects the declarations and results on the hub's sheets
hub_history       reads the messages, results and settlements of each interval from the hub's chain
feeder_mail       reads the money in the letters between feeders and their parents
region_history    reads the offers, schedules and bills of each interval from a region's chain
interval_outcome  prices and flows of an interval on the whole grid
feeder_outcome    prices and flows inside a feeder that bids in its parent
economy_rows      payments of contracts, responses to events, and certificates of origin
settlement_rows   the payments of each interval, and their reasons
production        the true costs, the emissions and the levels of stores
served            the scheduled power, and the shed demand that meters show to be served
scheduled_tables  fills the tables of `figures` from the regions' chains
overview          reads the figures of a run from its stored tables
carrier_rows      prices and balances of several carriers, and the savings from coupling them
suspects          meters that show too little, and readings that are inconsistent with the grid
chain_rows        the rows that follow from one chain alone
collect/          reads the history of a run, builds all tables and writes them
performance       how fast a run was and what it used, as its nodes have measured it
"""
