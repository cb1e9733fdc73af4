"""Runs one market interval across regions: gate closure, coupling in rounds, schedules, metering and settlement.

statements/  messages about an interval, signed by a quorum of a chain's validators
conduct/     suspected meters, and the scores of owners
chain/       the ledger modules for intervals on the hub and on regions
connections/  the export and import limits of the connections in feeders
validator/   the computations of a validator, and the statements that it must make
metering/    energy and bills from meter readings

Statements
    A statement is a message that a quorum of a chain's validators has signed. One transaction brings it to a chain,
    together with the signatures. Anyone can submit this transaction, so no single node can hold a statement back.
    Nobody can forge a region's statement, because the hub knows the keys of that region's validators. The order of
    statements on the hub's chain determines the result. `protos/gridaccord/v1/coupling.proto` defines the messages of
    the coupling.

Steps
    `README.md` in this folder lists the steps, from GATE to the bills.

How an interval begins and ends
    The hub begins to couple an interval once two regions have made their COMMIT statements. A single region therefore
    cannot start the clock early and make the others miss their deadline.

    The coupling always ends, because steps have deadlines and the number of rounds is limited. In each step, a region
    has `step_s` seconds to make its statement. The hub excludes a region that misses this deadline. It also excludes a
    region that sends an unusable message or still objects in the last round. If the COMMIT step is already over, the
    other regions start again from COMMIT, in a new "attempt". Each region can make one attempt fail, so the hub allows
    as many attempts as there are regions. A few extra attempts are allowed, because an attempt also fails if the hub's
    validators do not agree in time.

    An excluded region clears its own market. `validator/fallback.py` decides how much it then exports or imports.
    In the next interval, this region gets a shorter deadline for COMMIT, so that it cannot keep holding up the others.
    No region can delay payments by withholding its SCHEDULE statement. The hub then takes the region's debt from its
    collateral account, or pays its earnings into that account.

Restarts
    A validator that restarts computes the same messages as the others, because the chains hold all the history that it
    needs. The hub's recent blocks have the statements about the current interval. The hub's state has the flowgates
    that are still active from earlier intervals. The region's chain has the previous interval's prices. In the first
    round, the region publishes the offers near these prices.

Checks
    A validator signs only messages that it has verified. A hub validator uses integer arithmetic to check that prices
    and accepted quantities are optimal. For all other messages, a validator computes its own version and compares the
    two. Two different messages for the same step can both be correct, for example because of rounding. If both get
    signed, the first one on the chain counts. Deadlines are measured by the times of the hub's blocks.
"""
