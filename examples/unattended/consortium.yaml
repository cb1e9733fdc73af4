# Three utilities, each with the chain of its own region. With a fourth node, the hub goes on while any one is down.
name: unattended
organizations:
  - {name: upland, address: "127.0.0.1:7341", approvers: none, retain_days: forever}
  - {name: town, address: "127.0.0.1:7342", approvers: none, retain_days: forever}
  - {name: coast, address: "127.0.0.1:7343", approvers: none, retain_days: forever}
  - {name: exchange, address: "127.0.0.1:7344", approvers: none, retain_days: forever}
chains:
  - {name: hub, role: hub, assets: [{name: EUR, issuer: exchange}]}
  - name: upland
    role: region
    validators: [upland]
    limits: {EUR: 100_000_000_000}
    assets: [{name: EUR, issuer: upland}]
    accounts: [{owner: upland, asset: EUR, balance: 50_000_000_000}]
  - name: town
    role: region
    validators: [town]
    limits: {EUR: 100_000_000_000}
    assets: [{name: EUR, issuer: town}]
    accounts: [{owner: town, asset: EUR, balance: 50_000_000_000}]
  - name: coast
    role: region
    validators: [coast]
    limits: {EUR: 100_000_000_000}
    assets: [{name: EUR, issuer: coast}]
    accounts: [{owner: coast, asset: EUR, balance: 50_000_000_000}]
intervals:
  grid: grid
  opens: $OPENS  # about a minute after the first start
  duration_s: 30
  gate_closure_s: 20
  opening_s: 4
  step_s: 8
  absent_s: 6
  billing_delay_s: 10
  owners: {upland: upland, town: town, coast: coast}
  resources: [{name: storage-battery, bus: harbour, kind: battery}]
  collateral: 1_000_000_000
  tie_meters: {patience_s: 8}
day_ahead: {join_s: 10, round_s: 20}
