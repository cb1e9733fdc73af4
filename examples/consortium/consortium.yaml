# Five organizations and two regions that trade electricity. Replace names, addresses and the grid, then run:
#   gridaccord init examples/consortium/consortium.yaml -o northern
# For real money, name each organization's `approvers`, as docs/guides/founding.md shows. All five validate each chain.
# A chain with one validator needs a mirror: docs/guides/operate.md.
name: northern
organizations:
  - {name: alpha, address: "127.0.0.1:7101", metrics: "127.0.0.1:7201", approvers: none, retain_days: 400}
  - {name: beta, address: "127.0.0.1:7102", metrics: "127.0.0.1:7202", approvers: none, retain_days: 400}
  - {name: gamma, address: "127.0.0.1:7103", metrics: "127.0.0.1:7203", approvers: none, retain_days: 400}
  - {name: delta, address: "127.0.0.1:7104", metrics: "127.0.0.1:7204", approvers: none, retain_days: 400}
  - {name: epsilon, address: "127.0.0.1:7105", metrics: "127.0.0.1:7205", approvers: none, retain_days: 400}
chains:
  - name: hub
    role: hub
    assets: [{name: EUR, issuer: quorum}]
  - name: coast
    role: region
    assets: [{name: EUR, issuer: quorum}]
    accounts: [{owner: alpha, asset: EUR, credit_limit: 1000000000000}]
    limits: {EUR: 10000000000000}
  - name: valley
    role: region
    assets: [{name: EUR, issuer: quorum}]
    accounts: [{owner: beta, asset: EUR, credit_limit: 1000000000000}]
    limits: {EUR: 10000000000000}
intervals:
  grid: ../five_buses/grid
  opens: 2030-01-01T00:00:00+00:00
  gate_closure_s: 900
  owners: {coast: alpha, valley: beta}
