"""Flow-based market coupling between regions, with nodal prices: the exact optimum of the whole grid in a few rounds.

Each region publishes the Kron-reduced Laplacian of its boundary once per topology. From these matrices, everybody
computes the same boundary impedance. A flowgate is a line whose limit matters. The region that owns the line publishes
how the flow on the line depends on the angles at the region's boundary. From this, every region privately computes its
factors: the flow on the line per W injected at each of the region's own buses.

A round clears the published offers within the limits of the active flowgates. Each region then accepts with a
certificate, or objects. It objects if one of its lines is overloaded. It also objects if the new prices contradict its
assumption about an unpublished offer. For example, an offer that was assumed to be accepted may now be too expensive.

wire             conversions between arrays and messages
public           the boundary impedance and the active flowgates, which everybody knows
interval_state   the state of a region while an interval is coupled
region           a region's side: its own grid and offers, and public messages
published        the steps, sums and factors that regions have published
price_rule       the public choice among optimal prices
round_problem    the clearing problem of a round
rounding         rounds the solver's quantities to whole watts that balance
announcement     the hub's result of a round
boundary_state   angles and prices at boundary buses
adoption         checks the result that another hub node announces
agreement        the outcome that all regions accepted, and its certificate
congestion_rent  payments between regions after a coupling
excluded_region  creates the messages of a region that is silent or still objects
hub              the hub's side: solves each round
session          all rounds of an interval in one process
"""
