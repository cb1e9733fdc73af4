"""Checks of the intervals in which not all regions were coupled.

prices    do the schedules have the suspension price, and the price of lost load only in real scarcity?
payments  do the regions state what they billed, and pay each other by the rule?
"""
