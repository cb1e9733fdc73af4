region: coast
grid: grids/coast
accounts: [{owner: alpha, asset: EUR, balance: 500_000 EUR}]
approvers: none
retain_days: 400
