"""The public API of a node over gRPC.

money            debts and free money, for status, metrics and alerts
alerts           conditions that an operator must act on
health           answers /healthz and /readyz, and notices a node that hangs
advice           says why a validator gets no blocks, and when a coming seat begins
gateway_alerts   the file through which a gateway passes its alerts to its node
causes           traces a suspended market to its cause, so that one cause gives one alert
member_alerts    absent nodes, uncoupled regions, refused offers and convicted validators
tie_alerts  disagreeing tie-line meters
feeder_alerts    a lost parent, missing or refused curves, and refused instructions
stuck_alerts     registers that stand still while the grid lacks their energy
backup_alerts    a chain whose only copy is on this disk
clock_alerts     a clock that contradicts the peers or the ledgers
ledger_alerts    halts a chain whose ledger file is lost
batch_intake     receives meter readings from gateways
queries          answers queries about a chain
recent_results   the results of the latest blocks, for followers
paid_bills       keeps a gateway with a key of its own from changing paid bills
quorum_guard     refuses a change of seats or keys that would stop the chain
confirming       holds back a confirmation until the mirror has the order
submitting       queues the transactions of a call, and waits for their outcomes
snapshots        sends a snapshot to a peer
server           the methods of the API
own_nodes        submits transactions for the organization's other nodes
excerpt          the part of a chain's state that a gateway needs
own_gateway      serves the organization's gateway, and signs for it
successor        a mirror's prepared certificate, and the lock of its promotion
mirror           compares a mirror with its node, and rehearses its promotion
own_mirror       serves and watches the node's mirror, and accepts the promoted mirrors of peers
note_keeper      keeps the notes of the peers' last blocks
witnesses        leaves such notes with the peers, and halts a chain whose folder has lost blocks
standby          stands in for a node whose PKCS#11 token is away
upkeep_metrics   the release, the last backup, the ends of certificates, and the sizes of ledgers
proving          lets a client verify a node's replies against a genesis document that it trusts
"""
