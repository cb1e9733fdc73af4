"""The work of a node between chains: it relays proofs, signs payments and takes part in the intervals.

Each chain verifies the proofs that it receives, so a faulty relay can delay events but not forge them.

escrow_index        finds the escrow events of a chain
escrow_history      reads the settlements that a hub has committed, or a region has applied
settlements         describes settlements in the replies to clients
escrow_reader       reads proofs and settlements from the ledger of a chain
followed_ledger     the ledger of a chain that this node reads but does not vote on
following           fetches and verifies the blocks of such a chain
own_transactions    transactions that the node signs itself
registering         registers regions on the hub
turns               decides which node submits a proof or statement first
relay               carries proofs between the hub and a region
binding             binds the grid files that a chain's genesis does not
signature_exchange  collects validators' signatures on statements
statement_signer    decides when a validator asks for signatures, and when it submits a statement
mailbox             the signature messages that wait for an engine
hub_blocks          hands the final blocks of a hub to an engine
region_seat         a region that the node validates, and the bills that are due there
signing_engine      the loop that collects signatures on statements, and submits them
interval_engine     takes part in the intervals of one hub and its regions
feeder_engine       takes part in the intervals of bidding feeders
accepted_loss       the operator's consent to a recovery that drops blocks
differences         finds where a region's meters, its books and the hub differ
reconciling         looks for differences all the time, and mends those of a recovery
paying              signs a payment from one region to another
interregional       starts these services for the node's chains
seats               notes in `node.yaml` that the node has gained or lost a seat
former_members      ends the access of dismissed organizations
peer_keys           follows the peers that rotate their consensus keys
forks               reports to the hub that a region has two histories
retention           drops the blocks that are older than `retain_days`
catching_up         fetches and checks a snapshot if the peers lack old blocks
lifting             raises the protocol version of a chain that is too old to trade
"""
