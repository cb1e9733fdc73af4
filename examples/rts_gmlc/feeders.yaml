# From a roof to the transmission grid: the market of evening.yaml, with a feeder and its households in each area.
# A feeder has a chain and a validator of its own. It bids one curve in its area, and the hub never hears of it.
# The feeder ash is a lane of four farms with solar roofs and a battery. The market keeps its voltages, and only those.
# The dispatch survives the outage of any line, unit or link, produces its losses, and keeps the limits of every unit.
# docs/reference/scenario.md has every key.
name: RTS-GMLC with feeders, the evening of 27 January 2020
case: "2020-01-27"      # three areas, as published
start: 2020-01-27T16:00:00-07:00
intervals: 6
security: [n-1, units, links]
emergency_factor: 1     # for the feeders' cables, which have no emergency rating
losses: true
voltage: [ash]
commitment: true
committee: 4
feeder_committee: 1
seed: 1
devices:
  meters: 400           # signing meters in all: one for each unit, the others behind the buses with demand
  flexible_share: 0.0   # demand as published: nobody gives up anything for a price
bid_in_parent: [ash, elm, oak]
changes:                # the feeders are invented for this example
  - {add: bus, id: ash, area: ash, base_kv: 20}
  - {add: bus, id: elm, area: elm, base_kv: 20}
  - {add: bus, id: oak, area: oak, base_kv: 20}
  - {add: line, id: to-ash, from_bus: "105", to_bus: ash, resistance_pu: 0.4, reactance_pu: 0.8, rating_mw: 1}
  - {add: line, id: to-elm, from_bus: "205", to_bus: elm, resistance_pu: 0.4, reactance_pu: 0.8, rating_mw: 1}
  - {add: line, id: to-oak, from_bus: "305", to_bus: oak, resistance_pu: 0.4, reactance_pu: 0.8, rating_mw: 1}
  - {add: unit, id: biogas, bus: elm, max_mw: 0.5, marginal_cost: 20}
  # The substation holds 1.03 pu. Behind it lie a transformer of 400 kVA, and four cables of 250 m.
  - {add: unit, id: tap-changer, bus: ash, max_mw: 0, marginal_cost: 0, voltage_pu: 1.03}
  - &low {add: bus, id: ash-0, area: ash, base_kv: 0.4, min_voltage_pu: 0.95, max_voltage_pu: 1.05, demand_mvar: 0}
  - {<<: *low, id: ash-1}
  - {<<: *low, id: ash-2}
  - {<<: *low, id: ash-3}
  - {<<: *low, id: ash-4}
  - {add: line, id: ash-0, from_bus: ash, to_bus: ash-0, resistance_pu: 2.9, reactance_pu: 9.6, rating_mw: 0.4}
  - &cable {add: line, id: ash-1, from_bus: ash-0, to_bus: ash-1, resistance_pu: 32, reactance_pu: 12.5, rating_mw: 0.187}
  - {<<: *cable, id: ash-2, from_bus: ash-1, to_bus: ash-2}
  - {<<: *cable, id: ash-3, from_bus: ash-2, to_bus: ash-3}
  - {<<: *cable, id: ash-4, from_bus: ash-3, to_bus: ash-4}
batteries:
  - {name: ash, bus: ash-4, power_mw: 0.01, energy_mwh: 0.02, initial: 0}
households:
  - {name: ash, count: 4, buses: [ash-1, ash-2, ash-3, ash-4], solar_kw: 50, flexible_share: 0}
  - {name: elm, count: 4, buses: [elm], flexible_share: 0}
  - {name: oak, count: 4, buses: [oak], flexible_share: 0}
contracts:
  # A household in area 3 buys what a roof in area 1 feeds in. It pays the difference to the price at that roof.
  - name: sun from ash
    payer: oak-001
    payer_region: oak
    payee: ash-001
    resources: [load-ash-001]
    begins: 2020-01-01T00:00:00-07:00
    ends: 2021-01-01T00:00:00-07:00
    covers_percent: 100
    currency: EUR
    pays: injected_wh * (strike - price)
    values: {strike: 12 ct/kWh}
