"""The day-ahead stage of a case. Studies, sweeps and runs share it.

reserves    the reserves that the day-ahead market buys in each region, and their holders
stores      describes a store in the records of the stage
inputs      the units, stores and expected offers of each region, day by day
offered     replaces the true costs in these inputs by the offers of strategies
outages     the units and lines that have less capacity than their forecast
holders     lets dispatchable generators hold reserve by default
joined_feeders  the bidding feeders that join the plans as regions
actual      what happens in real time: actual values, and random errors of the forecast
look_ahead  the hours after a day, and the value of what stores have left then
handover    the states in which units pass from one part of a study to the next
planning    plans all days in this process
tie_losses  gives a feeder the day-ahead surplus from the losses on its tie-lines
store_outlook  the look-ahead of stores for a case, also without this stage
bound       how much more daily plans can cost than one commitment of all days
"""
