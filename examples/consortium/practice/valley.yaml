region: valley
grid: grids/valley
accounts: [{owner: beta, asset: EUR, balance: 500_000 EUR}]
approvers: none
retain_days: forever
# Only for practice: the chain accepts the meter readings of 2030 at any time.
parameters: {early_limit_s: "1000000000", late_limit_s: "1000000000"}
