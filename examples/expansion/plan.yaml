# A city burns gas, and a coast has wind. Two equal days stand for a year. All data is synthetic.
# docs/guides/investments.md works out the best sizes.
name: Coast and city
case: grid
devices: {flexible_share: 0}
series:
  - {file: wind.csv, column: windy, element: available, id: wind, per_mw: true}
candidates:
  - {add: unit, id: wind, bus: coast, max_mw: 1000, marginal_cost: 0, yearly_cost_per_mw: 140000}
  - {change: line, id: tie, rating_mw: 400, module_mw: 150, yearly_cost_per_mw: 50000}
  - {add: store, id: battery, bus: city, discharge_mw: 200, charge_mw: 200, max_mwh: 2400, yearly_cost_per_mw: 200000}
