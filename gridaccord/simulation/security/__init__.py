"""The security check: takes a final dispatch through every outage, also those that the market has left out.

Commands, studies, runs and pages all get their verdict from here. The check changes no dispatch and no price.

responders  the units that pick up lost power, with their shares and ranges
bus_tree    the buses behind each bridge, and the flows that further injections cause
outages     the outages of a network, the buses that each cuts off, and whether the market secures it
small_cuts  rules out the outages that cut off too little to overload a line
analysis    the flows after each outage, with the pick-up of lost power
verdict     the rows of the check, the verdict on them, and its words
check       turns the analysis of each interval into these rows
simulated   the check of a market in memory
frames      the rows as data frames, for Python and for stored results
"""
