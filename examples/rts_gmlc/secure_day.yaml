# A day that a grid could really run: it survives the outage of any line unless that splits the grid, produces its
# losses, and keeps the limits of every unit. It is not secure against the outage of a unit or link.
# docs/reference/scenario.md has every key.
name: RTS-GMLC, 27 January 2020, secure and committed
case: "2020-01-27"      # three areas, as published
intervals: 24
security: n-1
losses: true
commitment: true
seed: 1
devices:
  meters: 3000          # signing meters in all: one for each unit, the others behind the buses with demand
  flexible_share: 0.0   # demand as published: nobody gives up anything for a price
