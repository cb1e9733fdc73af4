"""Lets the validators of a chain agree to go on after more than f of them have lost their records.

A validator that has lost records waits until the others finalize a view without it (`core.rejoin`). If more than f
wait, the chain stops. The validators then stop their nodes and exchange reports. Their agreement is an ordinary
finalization certificate for an existing block, in a view far above all used ones. Nobody else needs to know of it.

reports   what one validator's disk proves, and how others check it
decision  the next step of one validator, given the reports of all

Terms
    lost       A validator is lost if it may have forgotten votes. A random number names each loss.
    witness    A validator that is not lost.
    position   The highest round in which a validator holds a final block, or one that it has voted to finalize.
    plan       The block at the highest reported position, and the first view of the next era (`journal.Plan`). One
               plan is below another if its position is lower. Rival plans have the same view.
    pledge     A finalize vote for a plan. The validator casts no other vote until the plan's round is final.

Rules
    D1   A validator pledges at most one plan per round, and records the pledge before it signs.
    D2   A validator pledges no plan below its own position.
    D3   A lost validator pledges only after every witness has pledged this plan or a lower one. Each of these pledges
         must name its loss, which proves that the pledge was made after the loss.
    D4   The pledge replaces the floor of a lost validator, unless the plan's block ends an epoch. The next epoch then
         needs an agreement of its own validators.
    D5   A validator pledges only a block whose notarization or finalization it has checked. So a plan adds no block.

Safety, if at most f validators are faulty and f + 1 honest witnesses take part
    A validator that loses its records after a pledge counts as faulty, unless the other signers had the plan's
    certificate by then. Nobody could prove what it has signed in the new era.

    1. If a certificate has no honest lost signer, it shares an honest witness with every quorum, as usual. Otherwise,
       f + 1 honest witnesses have pledged (D3), and every quorum includes one of them.
    2. Take the last old view that ever gets a final block, before or after the agreement. One of these witnesses voted
       to finalize it. It did so before it pledged, so the plan's position is at least that view (D2).
    3. The plan's block is notarized (D5). By step 5 of the main argument, it is this block or descends from it. So no
       final block is lost, and the old views finalize nothing beside the plan.
    4. Two rival plans cannot both get a certificate, because their quorums share an honest validator (D1).
    5. An honest lost validator has never voted in the new era: a witness that had the era's certificate would not have
       pledged again (D3). It has never voted in a later epoch either, because the last block of this epoch was not
       final after its loss (D3, D4). So it contradicts no forgotten vote.

Where the rules would stop a chain for ever, a member may accept the loss of blocks. The argument then does not hold.

Reports need no trust and no clock: an old or false one can delay an agreement, but D2 and D3 rest on pledges alone.
"""
