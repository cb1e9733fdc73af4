"""Flow-based market coupling between regions, with nodal prices: the exact optimum of the whole grid in a few rounds.

Once per topology, each region publishes its boundary equivalent as a matrix (see `topology.kron`). From these matrices,
everybody computes the boundary impedance, which turns injections at boundary buses into voltage angles.

A flowgate is a line whose limit matters. The region that owns the line publishes how the line's flow depends on the
angles at the region's boundary. Every region can then privately compute a factor for each of its own buses. A factor of
0.3 means that injecting 1 W at the bus adds 0.3 W to the line's flow.

A region publishes only the offers that are priced near the expected LMP. It assumes that cheaper offers will be
accepted and more expensive ones rejected.

In each round, the hub clears the published offers within the limits of the flowgates known so far (the active
flowgates). Each region then accepts the result with a certificate, or objects. It objects if one of its lines is
overloaded, or if the new prices contradict its assumption about an unpublished offer. The next round includes that line
or offer.

wire             conversions between arrays and messages
public           the boundary impedance and the active flowgates, which everybody knows
rows/            the table of active constraints, the screening of outages, and the rows for losses
interval_state   the state of a region while an interval is coupled
offering_region  a region's commitments, and its choice of the offer steps to publish
region           a region's side: publishes offers and votes on each result
published        the hub's record of the offers and factors that regions have published
round_problem    the clearing problem of a round
proof_before_v7  the proof of prices in protocol versions up to 6
price_rule       checks that the hub chose the right prices if several sets of prices are optimal
rounding         rounds the solver's quantities to whole watts that balance
announcement     the hub's result of a round
boundary_state   angles and prices at boundary buses
adoption         checks the result that another hub node announces
agreement        the outcome that all regions accepted, and its certificate
congestion_rent  payments between regions after a coupling
crossings        the same payments for other flows, such as those of a day-ahead market
excluded_region  stands in for a region that is silent or still objects after the last round
hub              the hub's side: solves each round
session          all rounds of an interval in one process
"""
