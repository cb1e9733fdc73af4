start: 2030-01-01T00:00Z
duration_s: 3600
offers:
  - {resource: unit-steam, fixed_mw: 0, steps: [{power_mw: 350, price_per_mwh: 22}]}
  - {resource: unit-turbine, fixed_mw: 0, steps: [{power_mw: 180, price_per_mwh: 38}]}
  - {resource: load-mill, fixed_mw: -120, steps: []}
  - {resource: load-lake, fixed_mw: -80, steps: []}
