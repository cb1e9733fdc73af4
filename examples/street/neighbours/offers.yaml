# The rest of the town sets the price of this hour: 6 ct/kWh.
start: 2025-06-23T15:00+02:00
duration_s: 3600
offers:
  - {resource: load-substation, fixed_mw: -0.1, steps: []}
  - {resource: unit-supply, fixed_mw: 0, steps: [{power_mw: 1, price_per_mwh: 60}]}
