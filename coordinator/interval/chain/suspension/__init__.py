"""The hub's settlement of the energy that flowed while not all regions were coupled, or beyond their schedules.

matching  decides who pays and who is paid
debts     the debts that follow, and their payment from free collateral
accounts  keeps the sums that regions state, and tells them the results
"""
