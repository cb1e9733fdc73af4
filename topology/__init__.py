"""The physical grid: read cases, check them, cut them into regions, and build linear models of them.

Nothing in this package knows about offers, payments or keys.

codes         the codes of the diagnostics
arrays        array types, rounding, sums by group, and connected components
units         conversion from megawatts to whole watts
errors        errors that name the place in the input and the remedy
account       what became of each kind of record in a file, and of each column
series        time series, as one array for each quantity
expansion     the candidates of a case, whose sizes a study may choose
grid          buses, branches, controllable links and resources, in the units of the input files
labels        the names of branches and outages, for people
composites    converters with several operating points, and links with losses
curves        piecewise linear curves of costs and emissions
varying       the quantities that may vary in time, the case of one interval, and costs with a price of CO2
validation    checks of a grid before anything is computed from it
susceptances  fits bus couplers and other extreme branches into the range of integers
pickup        the rule by which units replace the power that an outage takes from their island
feeder_model  the AC model of a feeder in integers, with its tap changers and inverters
contingencies  the outages that `security` selects, and the limits that hold after them
factorization  a sparse solver that can be sent to another process
dc            the linear (DC) power flow model in integers, and its transfer factors (PTDF)
dc_builder    builds that model from a grid
islanding     finds the lines and outages that would split a grid
shifters      gives a phase shifter a link, so that the market can choose its angle
load_sites    gives the loads at a feeder's bus a site of their own, so that they have their own price
terminals     gives a unit or a link a branch of its own, so that the market can secure its outage
lost_infeed   the outages that take power from an island, and the parts that they cut off
budgets       finds out whether a limit that the market ignores, such as one on CO2, holds anyway
plausibility  checks for values that are probably wrong, such as kW instead of MW
copies        copies of a case with other sizes, ids or base power, and the case that joins them
store_costs   the cost of a battery that has become a store
tables/       reads tables as people and spreadsheets save them
csv_folder/   cases as folders of CSV files
matpower/     cases as MATPOWER files
pypsa/        cases as PyPSA networks
imports/      cases from PSS/E, CGMES, pandapower and RTS-GMLC
screening/    finds the outages that overload lines
ac/           the AC power flow of a dispatch
graphs        a grid as a networkx graph, and the edits of such a graph
regions       cuts a grid into regions, whose networks are private and whose tie-lines are public
chain_outages  checks that chains can secure the lost units, links and plants
bidding_feeders  splits off the regions that hang on one bus, and bid there as one resource
feeder_outages  states how much power the outages inside bidding feeders can take from the grid above
case_archive  saves a case as it is in memory, for a run that must not read its files again
case_files    the files of a case, and the user's choice of regions
region_files  saves and reads the regions: one shared public file, and a private file for each region
kron          Kron reduction: the equivalent of a region's network at its boundary
"""
