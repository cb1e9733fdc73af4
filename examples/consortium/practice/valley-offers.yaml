start: 2030-01-01T00:00Z
duration_s: 3600
offers:
  - {resource: unit-breeze, fixed_mw: 0, steps: [{power_mw: 140, price_per_mwh: 0}]}
  - {resource: unit-diesel, fixed_mw: 0, steps: [{power_mw: 260, price_per_mwh: 64}]}
  - {resource: load-town, fixed_mw: -160, steps: []}
  - {resource: load-ridge, fixed_mw: -60, steps: []}
