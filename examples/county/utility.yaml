# A market of two regions, with an interval every 30 seconds. README.md starts it.
name: county
organizations:
  - {name: alpha, address: "127.0.0.1:7141", parties: "127.0.0.1:7151", approvers: none, retain_days: forever}
  - {name: beta, address: "127.0.0.1:7142", parties: "127.0.0.1:7152", approvers: none, retain_days: forever}
chains:
  - {name: hub, role: hub, assets: &euro [{name: EUR, issuer: quorum}]}
  - name: north
    role: region
    validators: [alpha]
    assets: *euro
    limits: {EUR: 100_000 EUR}
    accounts: [{owner: alpha, asset: EUR, balance: 50_000 EUR}]
  - name: south
    role: region
    validators: [beta]
    assets: *euro
    limits: {EUR: 100_000 EUR}
    accounts: [{owner: beta, asset: EUR, balance: 50_000 EUR}]
intervals:
  grid: grid
  opens: 2025-01-01T00:00:00+00:00
  duration_s: 30
  timing: auto
  owners: {north: alpha, south: beta}
  collateral: 10_000 EUR
