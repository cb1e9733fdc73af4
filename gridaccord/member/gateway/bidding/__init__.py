"""Makes a gateway's offers. It feeds the bidders of studies with forecasts, real devices and the plan on the chain.

keys       the settings of offers and stores
market     the plans, schedules and prices that a region's chain has for an interval
forecasts  follows a forecast file, and stands in for missing values
reports    the levels that devices report, and the units that have failed
units      the offer of a unit with a minimum, ramps or a position
stores     the level and the offer of a battery or a vehicle
strategy   runs a user's strategy, and survives its failure
resource   chooses among these for one resource
bidding    the offers of all resources
"""
