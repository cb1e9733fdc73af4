# Four organizations and two regions, with a market interval every 30 seconds. Gates close by the clock.
name: quick
organizations:
  - {name: alpha, address: "127.0.0.1:7131", approvers: none, retain_days: forever}
  - {name: beta, address: "127.0.0.1:7132", approvers: none, retain_days: forever}
  - {name: gamma, address: "127.0.0.1:7133", approvers: none, retain_days: forever}
  - {name: delta, address: "127.0.0.1:7134", approvers: none, retain_days: forever}
chains:
  - name: hub
    role: hub
    pace: {delay_ms: 250, heartbeat_ms: 500}
    assets: [{name: EUR, issuer: alpha}]
  - name: coast
    role: region
    limits: {EUR: 1000000000000}
    assets: [{name: EUR, issuer: alpha}]
    accounts: [{owner: alpha, asset: EUR, credit_limit: 1000000000000}]
  - name: valley
    role: region
    limits: {EUR: 1000000000000}
    assets: [{name: EUR, issuer: alpha}]
    accounts: [{owner: beta, asset: EUR, credit_limit: 1000000000000}]
intervals:
  grid: ../five_buses/grid
  opens: 2025-01-01T00:00:00+00:00
  duration_s: 30
  gate_closure_s: 20
  opening_s: 5
  billing_delay_s: 10
  owners: {coast: alpha, valley: beta}
  collateral: 100000000000
