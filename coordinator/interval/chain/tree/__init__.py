"""The steps of an interval on the hubs of a tree. Each group has a chain, which is the hub of the group's members.

    Step        Made by  Content
    COMMIT      members  the hashes of their offers. A group states them on the hub above it, as one hash
    GATE        group    the hub above has all hashes too, so members may reveal offers. The top hub skips this step
    SUBMIT      members  their offers near the expected prices. A group states them above, merged
    DECISION    hub      the result for each member. A group derives these from its own result
    VOTE        members  a certificate, or an objection with a new submission. A group states one vote above
    DECISION    hub      the results of another round, or the agreement. A group agrees only after the hub above
    SCHEDULE    members  their consent to their transfers, which one netting settles

All hubs count the same rounds. A submission does not depend on other members, so an interval needs no second attempt:
a hub excludes a member at once, and the next round continues without it. A group that is itself excluded excludes all
its members, which ends its interval.

books  the entries that only the hubs of a tree have
steps  accepts the statements between COMMIT and SCHEDULE, and moves from step to step
"""
