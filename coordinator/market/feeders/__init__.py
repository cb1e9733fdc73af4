"""A feeder that bids in its parent region as one resource.

chords   the steps between two optima of a feeder with losses or voltages
program  a feeder's optimum at a price or for an export, and its LMPs
guide    chooses the few points of a curve with losses or voltages
points   the curve and the dispatch of any feeder, from its linear program
radial   the same for a radial feeder without losses and voltages, which needs no solver
bid      a feeder that bids one curve in its parent region, and divides the power that it gets
"""
