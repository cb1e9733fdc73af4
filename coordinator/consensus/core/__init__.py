"""The state machine of one validator. Each rule of the specification in `coordinator.consensus` is a function.

Rules read and change a `State` and append effects to it. `core.Core` calls the rules.

round       one view: its proposal, votes and certificates
state       everything that a validator holds in memory
guards      the conditions that the rules check, one function per condition
repair      R9: request missing data, and help peers that lag
voting      cast votes, count them, form certificates
nullify     R7, R8: vote to give up a view
view_entry  R1, R14: enter a view, and rest while the chain is idle
standstill  R10: send everything again when nothing becomes final
certify     R4: check a notarized block, and vote to make it final
finalize    R5, R6: act on certificates, and deliver final blocks in order
propose     R2, R13: propose a block as the leader
notarize    R3: check a proposal, and vote to accept it
rejoin      resume after a loss of records, without voting twice
recovery    resume from the journal after a restart
boundary    R12: from one epoch to the next
core        one validator: `step(now_ns, input) -> effects`
"""
