# The day of day.yaml with cars, sold a day ahead.
name: Solar village with cars
case: grid
voltage: true
day_ahead: true
seed: 1
devices: {meters: 60, flexible_share: 0}
vehicles:
  # Commuters charge at night.
  - &commuter
    {name: mill-6, bus: mill-6, power_mw: 0.011, energy_mwh: 0.06, used_mwh: 0.04, arrives: 18, leaves: 7, local_time: true}
  - {<<: *commuter, name: mill-7, bus: mill-7}
  - {<<: *commuter, name: mill-8, bus: mill-8}
  # The farms' vans deliver in the evening.
  - &van
    {name: farm-3, bus: farm-3, power_mw: 0.022, energy_mwh: 0.09, used_mwh: 0.08, arrives: 22, leaves: 17, local_time: true}
  - {<<: *van, name: farm-4, bus: farm-4}
