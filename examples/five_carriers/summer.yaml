# Three regions trade electricity, gas, heat, cold and water for a week. Each carrier has a store.
# The stores end emptier than they begin, so the total cost is an estimate.
name: City, town and valley in summer
case: summer
seed: 1
devices: {meters: 200, flexible_share: 0}
batteries:
  - {name: quay, bus: harbour, power_mw: 30, energy_mwh: 120}
tanks:
  - {name: linepack, bus: town-gas, capacity: 300, rate: 40, efficiency: 0.99}
  - {name: hot-water, bus: town-heat, capacity: 250, rate: 30, loss_per_h: 0.002}
  - {name: ice, bus: city-cold, capacity: 90, rate: 15, loss_per_h: 0.004}
  - {name: reservoir, bus: city-water, capacity: 12000, rate: 1000} # m3 and m3/h
