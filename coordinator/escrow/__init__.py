"""Settlements between chains, with money in escrow until the hub decides. This docstring specifies the protocol.

protocol/  the rules, as pure functions that read the state through interfaces ("books")
chain/     the same rules as transactions of a chain, with the books in its state

A settlement consists of legs: each credits or debits one account. The regions with a leg are its participants. There
are two kinds of settlement. A payment is signed by the owners of the debited accounts, and a submitter sends it to the
hub. A netting settles a market interval, and is created by the hub itself.

The hub starts a settlement with a message called an OPEN. Each region either votes NO, or moves the money for its
debits into escrow and votes YES. The hub decides COMMIT or ABORT, and the regions apply the decision. All deadlines are
block heights of the hub, and no rule reads a clock. A chain learns about another chain only from events in finalized
blocks (`proofs.ProvenEvent`), so anyone can relay these events.

    D            deadline: the last hub height at which a YES counts
    sid          settlement id: the height of the hub block with the OPEN, and a serial number within that block
    open_digest  SHA-256 of the exact bytes of the OPEN in the hub's block
    watermark    the sid up to which the hub has closed all settlements

    Hub record     NONE -> OPEN -> (COMMIT | ABORT) -> CLOSED
      H1 OPEN      The hub opens a settlement only if all of these conditions hold:
                   - All participants are active, and none is frozen (see H2).
                   - D is neither too near nor too far in the future.
                   - The legs of each asset sum to 0.
                   - Each debited region has enough collateral, unless it only refills its own collateral account.
                   - The same OPEN has not been accepted before.
                   - For a payment, every debited region lists the submitter as trusted.
                   - Neither the hub nor the submitter has too many unclosed settlements.
      H2 RECEIPT   A receipt brings a region's vote to the hub. Only the region's first vote counts. If the region later
                   votes differently, the hub freezes the region and accepts no more receipts from it.
      H3 COMMIT    The hub commits as soon as it has a YES from every participant, provided that D has not passed.
      H4 ABORT     The hub aborts if a participant votes NO or is frozen. It also aborts any settlement that is still
                   undecided at the end of block D + 1.
      H5 CLOSED    No settlement closes until D has passed. An aborted settlement then closes at once. A committed one
                   closes when all participants, except frozen ones, have applied the decision. The hub waits for them
                   for at most `window_max_blocks` after D. Closing deletes the record.

    Region record  NONE -> YES -> (COMMITTED | ABORTED),  NONE -> NO -> ABORTED,  NONE -> ABORTED (tombstone)
      P1 PREPARE   The region either locks the debits and votes YES, or locks nothing and votes NO. It ignores an OPEN
                   that it already knows, and any OPEN at or below the watermark.
      P2 APPLY     The region applies the decision once. If the hub commits without the region's YES, the region halts.
                   An ABORT refunds the debits. If an ABORT arrives before its OPEN, the region stores a tombstone:
                   a record that keeps it from voting when the OPEN arrives.
      P3           A YES never times out: it holds until the hub's decision arrives.
      P4           The region checks the hub's events with a light client, which tracks the hub's validators. This
                   client is stored in the region's state, so all of the region's validators judge a proof alike.
      P5 REPLAY    A region that has dropped blocks in a recovery applies again what the hub has committed. A quorum of
                   its validators names settlements for which their ledger has no receipt, and the watermark at which
                   they looked. The region applies each once, if that watermark still holds. Relays give a region no
                   OPEN for which the hub has its vote, and no COMMIT for which it has no YES.

Reasons for some of the rules:
  * H5 keeps the record until D has passed, because H1 needs the record to recognize a repeated OPEN. Without the
    record, someone could submit the same OPEN again, and the account owner would pay twice.
  * H5 does not wait for ever for a region that is down. Otherwise the watermark could not advance, and no region could
    delete its old records. The absent region can still catch up: it keeps the record of its YES, and the hub's blocks
    still prove the decision.
  * The hub does not know the keys of account owners, so it cannot check their signatures. If anyone could submit
    payments, forged ones could use up a region's collateral and exhaust the limits on open settlements. The hub
    therefore accepts payments only from submitters that the debited regions trust. Every region still checks the
    signatures itself.
  * Account owners sign the whole body of the OPEN (hub, nonce, kind, D, legs). If they signed only the nonce, others
    could change the legs.
  * Each decision includes the list of participants. Otherwise anyone could relay the decision to a region that does not
    take part. That region never voted YES, so a COMMIT would halt it (P2). ABORTs would fill its state with tombstones.
  * When a netting aborts, the hub opens a replacement without the regions at fault, and their collateral pays what they
    owe. A region that has not voted is not always at fault: another region's NO may have aborted the netting before D.
    In that case, the region that has not voted stays in the replacement.
  * A region may receive the OPEN of a replacement before the ABORT of the old netting. The new OPEN therefore refers to
    the old netting in its field `replaces`. Only aborted nettings are replaced, so the region knows that the old one
    has aborted. The region refunds the old escrow first, and then checks whether it can pay the new debits.
  * The hub also records a vote that arrives after the decision. If that vote conflicts with the region's earlier vote,
    the hub still freezes the region.
  * P5 needs the region's quorum, because a proof of the COMMIT would let a corrupt hub debit any account. The state
    alone cannot tell a lost settlement from a pruned one either. Only a new watermark prunes records, so a settlement
    that was applied after the validators looked still has its record.
  * A COMMIT must not fail. For this reason, owners cannot spend money in escrow, and a region votes NO if a credit
    could overflow an account's int64 balance. If a credit or refund would still cause an overflow, the ledger sets the
    amount aside ("in suspense") until the account has room.
"""
