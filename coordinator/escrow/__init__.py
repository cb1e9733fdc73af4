"""Settlements between chains, with money in escrow until the hub decides. This docstring specifies the protocol.

protocol/  the rules, as pure functions that read the state through interfaces ("books")
ledger/    the same rules as transactions of a chain, with the books in its state

A settlement consists of legs: each credits or debits one account. The hub opens a settlement (OPEN). Each region locks
its debits and votes YES, or votes NO. The hub decides COMMIT or ABORT, and the regions apply the decision. All
deadlines are block heights of the hub, and no rule reads a clock. A chain learns about another chain only from events
in finalized blocks (`proofs.ProvenEvent`), so anyone can relay these events.

    D            deadline: the last hub height at which a YES counts
    sid          height and index of the OPEN on the hub: unique, ascending
    open_digest  SHA-256 of the exact bytes of the OPEN in the hub's block
    watermark    all settlements up to and including this sid are closed

    Hub record     NONE -> OPEN -> (COMMIT | ABORT) -> CLOSED
      H1 OPEN      Participants are active and not frozen (H2). D is within bounds. The legs of each asset sum to 0. The
                   collateral suffices. The OPEN is new. Each region that a payment debits has registered the
                   submitter. The limits on open settlements, in total and per submitter, are not reached.
      H2 RECEIPT   A receipt brings a region's vote to the hub. The first vote counts. If a later one differs, the hub
                   freezes the region: it accepts no more receipts from this region.
      H3 COMMIT    as soon as every participant has a YES that was included at a hub height <= D
      H4 ABORT     on a NO, on a frozen participant, or at the end of the first block above D
      H5 CLOSED    after D: an ABORT at once; a COMMIT when every participant that is not frozen has applied it, or
                   at the latest `window_max_blocks` after D. Closed records are pruned.

    Region record  NONE -> YES -> (COMMITTED | ABORTED),  NONE -> NO -> ABORTED,  NONE -> ABORTED (tombstone)
      P1 PREPARE   In one step, lock the debits and vote YES, or vote NO and lock nothing. Ignore a settlement that is
                   already known, or is at or below the watermark.
      P2 APPLY     Apply the decision once. If the hub commits without the region's YES, the region halts. An ABORT
                   refunds the debits. An ABORT of an unknown settlement leaves a tombstone: a record that prevents a
                   later vote.
      P3           A YES never times out: it holds until the hub's decision arrives.
      P4           The region's light client of the hub is part of the region's own state.

Reasons for some of the rules:
  * H5 waits for D, because H1 recognizes a repeated OPEN only while the hub has the record of the first one. Without
    this record, the same bytes could be opened again before D, and the owner's signature would pay twice.
  * H5 does not wait for ever for a region that is down. Otherwise the watermark would stop, and the regions could never
    prune their records again. The decision can be proved without the hub's record, and a region that voted YES keeps
    its own record until the decision arrives.
  * The hub does not know the keys of account owners, so it cannot check their signatures. With forged payments, anyone
    could use up a region's collateral and exhaust the limits on open settlements. The hub therefore accepts payments
    only from submitters that the debited regions have registered. Every region still checks the signatures itself.
  * Account owners sign the whole body of the OPEN (hub, nonce, kind, D, legs). If they signed only the nonce, others
    could change the legs.
  * A decision names its participants. Otherwise anyone could relay the decision to a region that does not take part. By
    P2, a COMMIT would halt this region, and ABORTs would fill its state with tombstones.
  * If a region votes NO on a netting before D, the netting that follows excludes only this region. The others still
    have time to vote; if they were excluded, their debits would be taken from their collateral.
  * A replacement netting names the aborted netting in `replaces`, so the new OPEN also proves the ABORT. A region may
    receive the new OPEN before the ABORT. The region then releases the old escrow before it checks its funds.
  * The hub also records a vote that arrives after the decision. If that vote conflicts with the region's earlier vote,
    the hub still freezes the region.
  * A COMMIT must not fail. A region's money in escrow is therefore not spendable, and accounts keep room for pending
    credits within int64. If the ledger still cannot book a credit or refund, it holds the amount in suspense until the
    account has room.
"""
