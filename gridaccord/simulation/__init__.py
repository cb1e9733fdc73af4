"""The market in memory. `clear`, `couple`, sweeps, studies and environments all run the loop in `simulation`.

Devices behave as in `gridaccord run`, but there are no chains, meters or folders.

codes        the codes of this package's diagnostics
money        a larger unit of money, for coupling very high prices
market       the coupling of all regions in one process
book         the offers of an interval, as arrays
operation    the costs and energies that follow from offers and their dispatch
offers       the offers of all intervals: from tables, or from stores and strategies
budget_horizon   all intervals as one program with limits on CO2 and energy
cycles       the energy with which cyclic stores begin and end
budget_planning  allots these budgets before the first interval, also with unit commitment
budget_meter     counts how much of each budget a simulation has used
kept_rules   finds the ignored ramps and rules of commitment that hold anyway
briefing     what strategies know in advance: a forecast of prices, and the costs of their firm
clearing     the optimal dispatch and its LMPs
optimal_dispatch  takes both from the optimum of the whole period instead
feeder_clearing  the same for a grid whose feeders bid in their parents
flow_based   the margins of lines, and how the exports of zones use them
zones        the market of price zones, within capacities or margins
pricing      the rules that turn a dispatch into payments
spreads      the prices that a user's rule would give to stores
shared_costs  evens out uplift, reserve and the surplus of losses among connected regions
feeder_shares  passes what a bidding feeder pays or gets in its parent on to its demand
commitment   the costs of starts and the side payments of each planned day
setting      all that a scenario fixes before the first interval, and the plans that follow from it
redispatch   the real levels and offers of stores under a zonal rule
outcome      the result of one interval
two_settlement/  plans each day, runs its units in real time, and closes it
incidents/   warns of shed energy, broken limits and extreme prices, with their causes
security/    takes each dispatch through all outages, and gives the verdict
connections  the export and import limits of connections
ac_check     the AC check of the dispatches
transfers    the payments between regions
loss_refunds  shares the surplus of losses
tally        fills the tables of `figures`, and adds them up
strategy_owners  the strategies of units and firms, and their briefings
networks     the state of the grid in each interval, with its solvers and couplings
store_levels  the traded and the real energy in stores, and its value
dispatcher   collects the offers of an interval, starts units on trial, and clears
room_rents   the rent for the room that responders keep
cost_gaps    bounds on what approximations have cost
simulation   offers, clearing and payments, one interval after another
graph        one interval of a result as a networkx graph
result       the data frames of a simulation
environment  the simulation as a PettingZoo environment
"""
