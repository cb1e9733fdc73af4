# The grid's operator and a supplier keep a market of one region. The operator closes each gate by hand.
name: street
organizations:
  - {name: grid, address: "127.0.0.1:7451", parties: "127.0.0.1:7459", approvers: none, retain_days: forever}
  - {name: valley, address: "127.0.0.1:7452", approvers: none, retain_days: forever}
chains:
  - {name: hub, role: hub, assets: [{name: EUR}]}
  - name: town
    role: region
    limits: {EUR: 10_000 EUR}
    assets: [{name: EUR}]
    accounts:
      - {owner: grid, asset: EUR, credit_limit: 10_000 EUR}
      - {owner: valley, asset: EUR, credit_limit: 10_000 EUR}
    parameters: {late_limit_s: "1000000000"}  # the street's readings are from 2025
intervals:
  grid: grid
  opens: "2025-06-23T15:00+02:00"
  duration_s: 3600
  stepper: grid
  owners: {town: grid}
  collateral: 1_000 EUR
