"""Says in words what an order does and whom it waits for: for its approvers, the status and the bank statement."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from coordinator.escrow.chain.approving import PAYMENT, Legs
from coordinator.escrow.chain.handlers import NewRegion, RegionChange, Replay
from coordinator.extensions.contracts.chain import END, End
from coordinator.extensions.contracts.remittances import Allowance, Remittance
from coordinator.extensions.treasury.bank import BANK_PAYMENT, BankPayment
from coordinator.interval.chain.region_records import Mandate, NamedResource
from coordinator.interval.statements.letters import NewFeeder
from coordinator.ledger.machine.agreements import Agreement, Proposal
from coordinator.ledger.machine.approvals import APPROVERS, SIGNATURES, Amounts, Order, Policy, order_in, orders_of
from coordinator.ledger.machine.registry import QUORUM
from coordinator.ledger.machine.state import ACCEPT, SIGNAL, Change
from coordinator.node.setup.home import Home
from gridaccord.audit.changes import change_text, decimal_text
from gridaccord.audit.run_ledgers import LEDGER, open_view
from gridaccord_base.text import printable, utc_text
from protos.gridaccord.v1 import ledger_pb2 as pb


def order_text(order: Order) -> str:
    """Return a sentence that begins with the organization's name."""
    return printable(f"{order.organization} {_act(order)}")


def policy_text(policy: Policy) -> str:
    """Return the approvers with the first digits of their keys, and the daily amounts."""
    names = ", ".join(f"{name} (key {key.hex()[:16]})" for name, key in policy.keys)
    return f"the approvers {names}; {money_text(policy.limits) or 'nothing'} a day needs no approval"


def missing_signatures(proposal: Proposal) -> int:
    """Return how many more approvers must accept a queued order."""
    return max(0, SIGNATURES - len({*proposal.accepted} - {order_in(proposal).organization, QUORUM}))


def order_state(proposal: Proposal) -> str:
    missing = ", ".join(name for name in proposal.agreement.parties if name not in proposal.accepted)
    needed = missing_signatures(proposal)
    state = f"waits for {needed} of {missing}" if needed else "approved; repeat its command"
    return state + "; a quorum has declared the approvers lost" * (QUORUM in proposal.accepted)


def waiting_orders(home: Home) -> list[dict[str, str]]:
    """Return the queued orders of a node's organization on the chains that the node has."""
    rows = []
    for chain in (*home.settings.chains, *home.settings.follows):
        if (ledger := home.chain_folder(chain.name) / LEDGER).exists():
            with open_view(ledger) as view:
                queued = orders_of(view, home.settings.organization)
            for proposal in queued:
                described = {"text": order_text(order_in(proposal)), "state": order_state(proposal)}
                rows.append({"chain": chain.name, "id": proposal.agreement.id.hex(), **described})
    return rows


def _act(order: Order) -> str:
    money = money_text(order.amounts)
    content = order.content
    match order.kind:
        case "transfer":
            return f"pays {money} to {pb.Transfer.FromString(content).to}"
        case "remit":
            remittance = Remittance.decode(content)
            return f"pays {money} to {remittance.region}:{remittance.to}"
        case kind if kind == PAYMENT:
            credits = [leg for leg in Legs.decode(content).legs if leg.amount > 0]
            payees = [f"{leg.region}:{leg.account.decode(errors='replace')}" for leg in credits]
            if len(credits) > 1 or order.amounts != tuple((leg.asset, leg.amount) for leg in credits):
                shares = (money_text(((leg.asset, leg.amount),)) for leg in credits)
                payees = [f"{payee} (who gets {share})" for payee, share in zip(payees, shares, strict=True)]
            return f"pays {money} to {', '.join(payees)}"
        case "mint" | "burn":
            return f"{order.kind}s {money} in the account of {pb.Issue.FromString(content).owner}"
        case "credit_limit":
            credit = pb.CreditLimit.FromString(content)
            return f"raises the credit of {credit.owner} by {money} to {money_text(((credit.asset, credit.limit),))}"
        case "allow_debits":
            return f"lets {Allowance.decode(content).region} debit {money} more"
        case kind if kind == BANK_PAYMENT:
            payment = BankPayment.decode(content)
            paid = f"{money}{' of deposit' * payment.is_deposit}"
            return f"confirms that {payment.payer or 'the issuer'} has paid {paid}, reference {payment.reference}"
        case "mandate":
            mandate = Mandate.decode(content)
            return f"lets {mandate.agent} make the offers of {mandate.resource}"
        case kind if kind == END:
            end = End.decode(content)
            return f"ends contract {end.contract.hex()[:12]} at {utc_text(end.until_s)}"
        case kind if kind == ACCEPT:
            agreement = Agreement.decode(content)
            return f"accepts an agreement of the kind {agreement.kind} between {', '.join(agreement.parties)}"
        case kind if kind == SIGNAL:
            return f"signals that the chain {_change(order, Change.decode(content))}"
        case "register_participant":
            new = pb.NewParticipant.FromString(content)
            return f"registers the participant {new.participant} with the key {new.public_key.hex()}"
        case "escrow_region":
            region = NewRegion.decode(content)
            keys = ", ".join(key.hex()[:16] for key in region.public_keys)
            return f"registers the region {region.name} (keys {keys}), which may owe {money}"
        case "rotate_key":
            return f"replaces its key by {pb.NewKey.FromString(content).public_key.hex()}"
        case kind if kind == APPROVERS:
            policy = Policy.decode(content)
            return f"registers {policy_text(policy)}" if policy.keys else "removes all its approvers"
    return f"sends a transaction of the kind {order.kind}"


def _change(order: Order, change: Change) -> str:
    money = money_text(order.amounts)
    content = change.content
    match change.kind:
        case "mint" | "burn" | "credit_limit" if money:
            return _act(replace(order, kind=change.kind, content=content))
        case "surplus" if money:
            return f"pays out {money} of its surplus"
        case "replay":
            sums = Counter[tuple[str, str]]()
            for leg in (leg for settlement in Replay.decode(content).settlements for leg in settlement.legs):
                sums[leg.account.decode(errors="replace"), leg.asset] += leg.amount
            shares = (f"{money_text(((asset, amount),))} for {owner}" for (owner, asset), amount in sums.items())
            return f"applies the settlements again that a recovery has dropped: {', '.join(shares)}"
        case "resume":
            return f"books {money} for the intervals and payments that a recovery has dropped"
        case "feeder" if money:
            terms = NewFeeder.decode(content)
            keys = ", ".join(key.hex()[:16] for key in terms.public_keys)
            return f"gives feeder {terms.name} (keys {keys}) {money} more collateral"
        case "region" if money:
            region = RegionChange.decode(content)
            openers = "" if region.openers is None else f", with the openers {', '.join(region.openers) or 'none'}"
            return f"raises the limit of {region.name} by {money} to {money_text(region.limits)}{openers}"
        case "validators":
            return f"gets the validators {', '.join(pb.Validators.FromString(content).validators)}"
        case "participants":
            named = pb.Participants.FromString(content).participants
            return f"gives {', '.join(f'{one.participant} the key {one.public_key.hex()}' for one in named)}"
        case "resource":
            found = NamedResource.decode(content)
            agent = f", with the agent {found.resource.agent}" if found.resource.agent else ""
            return f"connects {found.name} for the owner {found.resource.owner}{agent}"
    return f"makes a change of the kind {change.kind}: {change_text(change)}"


def money_text(amounts: Amounts) -> str:
    """Return amounts with cents, and with more digits where they have any."""
    return " and ".join(f"{decimal_text(micro)} {asset}" for asset, micro in amounts)
