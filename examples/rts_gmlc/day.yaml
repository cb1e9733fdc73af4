# The main scenario of the example from signed offers and readings to settled money: `gridaccord run` of this file.
# Without `commitment`, it notes that the market holds no reserve.
# docs/reference/scenario.md has every key.
name: RTS-GMLC, 27 January 2020
case: "2020-01-27"      # three areas, 48 hours, as published
seed: 1
devices:
  meters: 3000          # signing meters in all: one for each unit, the others behind the buses with demand
  flexible_share: 0.0   # demand as published: nobody gives up anything for a price
