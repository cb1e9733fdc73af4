# The evening peak, traded by three areas that trust nobody. Each area has four validators of its own, and a thirteenth
# organization takes the hub's fourth seat. The dispatch survives the outage of any line unless that splits the grid,
# produces its losses, and keeps the limits of every unit. It is not secure against the outage of a unit or link.
# docs/reference/scenario.md has every key.
name: RTS-GMLC, the evening of 27 January 2020
case: "2020-01-27"      # three areas, as published
start: 2020-01-27T16:00:00-07:00
intervals: 6
security: n-1
losses: true
commitment: true
committee: 4
seed: 1
devices:
  meters: 400           # signing meters in all: one for each unit, the others behind the buses with demand
  flexible_share: 0.0   # demand as published: nobody gives up anything for a price
