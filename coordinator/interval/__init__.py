"""Runs one market interval across regions: gate closure, coupling in rounds, schedules, metering and settlement.

statements/  messages about an interval, signed by a quorum of a chain's validators
conduct/     suspected meters, and the scores of owners
chain/       the ledger modules for intervals on the hub and on regions
party/       the computations of a validator, and the statements that it must make
metering/    energy and bills from meter readings

Statements
    A statement is a message that a quorum of a chain's validators has signed. One transaction brings it to a chain,
    together with the signatures. Anyone can submit this transaction. The hub knows the validators of each region, so
    nobody can falsify a region's statement or hold it back. The order of statements on the hub's chain determines
    the result. `protos/gridaccord/v1/coupling.proto` defines the messages of the coupling.

Steps
    The first column shows which chain records the statement. "region" means the region's own chain, and "region, hub"
    means both chains. "hub" and "region to hub" mean the hub's chain; in the second case, a region makes the statement.

    region         GATE      the gate closes: offers are final
    region to hub  COMMIT    the Merkle root of the offers; the hub waits for all regions or until the deadline
    In each round:
    region to hub  SUBMIT    sums of the offers, offer steps near the margin, and their effect on the flowgates
    hub            RESULT    prices and accepted quantities; one validator proposes them, the others verify them
    region to hub  INJECT    the region's injections, reduced to its boundary buses
    hub            STATE     angles and prices at boundary buses
    region to hub  VOTE      the region accepts, or objects with flowgates or offers
    hub            DECISION  an agreement with the transfers of all regions, or the flowgates of the next round
    After an agreement:
    region         SCHEDULE  the region's schedule, and its consent to the transfer; the hub learns only that the
                             schedule is set
    hub            netting   one settlement with one amount per region, by the escrow protocol
    After the interval:
    region         METERED   metered energy, from which the chain computes the bill or a corrected version of it
    region, hub    TIES      meter readings at the region's ends of tie-lines
    region, hub    ACCEPT    the region's consent to its part of the settlement of metered exchange
    region, hub    REPAY     the region's consent to settle the balance of its collateral account at the hub
    region         SUSPECTS  once a day: meters that show too little
    At any time:
    region to hub  OUTAGE    an end of a tie-line is open, or closed again, starting with a given interval
    region, hub    SHIPMENTS certificates of origin and contract payments, to and from other regions

How an interval begins and ends
    An interval begins when two regions have committed to it. The validators of one region alone cannot begin it.

    Every interval ends. The number of rounds is limited, and each round adds a flowgate or an offer. The hub excludes a
    region that makes no statement within `step_s` seconds of the start of a step. It also excludes a region that sends
    an unusable message or still objects in the last round. If the region had committed, a new attempt starts without
    it. The number of attempts is limited to the number of regions, plus a few in case the hub's validators do not agree
    in time.

    An excluded region clears its own market (`party/fallback.py` has the rule for its exchange). In the next interval,
    the hub gives this region less time to commit. No region can delay payments: if a region sets no
    schedule, its part of the settlement is booked on its collateral account.

Restarts
    Validators store nothing between intervals except caches. While regions and topology stay the same (a session),
    flowgates stay active, and the hub's chain has the messages that activated them. In the first round, a region
    publishes the offers that are near the prices of its last schedule. That schedule is on the region's own chain. A
    validator that restarts reads the hub's blocks since the last interval ended, and then computes the same messages as
    the others.

Checks
    A validator signs only messages that it has verified. A hub validator checks in integers that prices and accepted
    quantities are optimal. Validators compare all other messages with their own numbers. Two different messages on the
    same topic can both be correct and signed. The first one on the chain counts. Deadlines are measured by the times of
    the hub's blocks.
"""
