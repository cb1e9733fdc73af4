"""The days of a simulation with `commitment` or `day_ahead`.

positions    what resources offer a day ahead, and the positions that they take into real time
schedules    what a plan says about each unit, and the offers to expect from it
operating    the planned units in real time: when they run, and what power they can have
switching    the starts and stops that trial clearings ask for
banded       a unit that runs between the bands of a plan without positions
revised_plan  the starts of such units, and the plan that includes them
instructions  what real time has asked of units beyond their plan
reserve      keeps awarded reserve free, and notes the derates of holders
expected_starts  the starts on which stores may count
stores       the targets of stores: their positions, or a new look-ahead
conflicts    the rules that give way if an outage keeps a unit from following its series
market_days  plans each day, and opens and closes its intervals
"""
