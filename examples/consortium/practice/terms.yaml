# The terms of docs/guides/founding.md, changed for practice: intervals last an hour, and each region's owner closes the
# gates by hand. The hub has short epochs, so that a change of its validators takes seconds instead of hours.
name: union
members: [alpha/member.yaml, beta/member.yaml, gamma/member.yaml, delta/member.yaml]
chains:
  - name: hub
    role: hub
    validators: [alpha, beta, gamma, delta]
    assets: &euro [{name: EUR, issuer: quorum}]
    epoch_length: 20
    pace: {delay_ms: 250, heartbeat_ms: 500}
  - {name: coast, role: region, validators: [alpha], assets: *euro, limits: {EUR: 1_000_000 EUR}}
  - {name: valley, role: region, validators: [beta], assets: *euro, limits: {EUR: 1_000_000 EUR}}
intervals:
  opens: 2030-01-01T00:00:00+00:00
  duration_s: 3600
  opening_s: 120
  owners: {coast: alpha, valley: beta}
  stepper: {coast: alpha, valley: beta}
  collateral: 100_000 EUR
day_ahead: {}
