"""PyPSA networks: folders of CSV files, and netCDF files. PyPSA builds and writes them, so it has to be installed.

schema           the verdict on each input attribute: kept, without effect, or refused
elements         the attributes of a network's elements, as arrays over all snapshots
csv_importer     the tables of a folder, as people and spreadsheets save them
power_flow       networks that were made for `pf()`
auxiliary        limits of flows that an export has built from further elements
snapshots        times and weights of snapshots, investment periods and scenarios
operation        the limits and costs of anything that the market dispatches
sizes            demand, and the finite powers that stand for unlimited ones
stores           storage units and stores
emissions        the CO2 of generators and stores
plan             the decisions that link snapshots: storage, commitment, ramps and budgets
commitment       the rules of generators for the day-ahead stage
rare             the rules that follow PyPSA's plan by default
budgets          limits on CO2 and energy over the whole period
periods          a network for each investment period, and the rules that would join them
candidates       extendable elements, whose sizes a study chooses
edits            finds costs and budgets that were edited after the network was solved
dropped          the rules that a case without a plan leaves out
buses            buses with their carriers, areas and positions
reactive         reactive power and voltages
account          what becomes of each kind of element, and of each attribute
reading          cases from PyPSA networks
pieces           the offers of a unit, as generators with one cost each
export_rows      the attributes of exported elements
export_branches  exported branches and interfaces
export_stores    exported stores
writing          cases as PyPSA networks
"""
