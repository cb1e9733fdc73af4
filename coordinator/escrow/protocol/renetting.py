"""Replaces an aborted netting, so that a single region cannot block all payments.

The new netting excludes the regions that voted NO or did not answer.

A netting consists of legs, each of which credits or debits one account. The leg of an excluded region moves to that
region's collateral account at the hub. All other legs stay as they are. If the region should have paid, its collateral
pays, and the region owes this amount to the hub. If the region should have received money, its collateral account is
credited, and the hub owes this amount to the region. Such a debt is called a claim.
"""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.escrow.protocol.records import Claim
from coordinator.escrow.protocol.types import AMOUNT_MAX, HUB, Leg

_COLLATERAL = b"collateral/"


def collateral_account(region: str) -> bytes:
    """Return the hub's account for the collateral of a region."""
    return _COLLATERAL + region.encode()


def collateral_owner(account: bytes) -> str | None:
    """Return the region whose collateral is in a hub account, or None for the hub's other accounts."""
    return account.removeprefix(_COLLATERAL).decode() if account.startswith(_COLLATERAL) else None


def without(legs: Sequence[Leg], excluded: Sequence[str]) -> tuple[Leg, ...]:
    """Return the legs, with those of excluded regions moved to their collateral accounts on the hub.

    Legs on the same account and in the same asset are added up, and a sum of zero is left out. For example, suppose
    that a region repays a debt from its neutral account to its collateral account. If the region is excluded, both legs
    are on the collateral account and cancel out, so the debt remains.
    """
    assert HUB not in excluded, "the hub's own legs cannot be excluded"
    sums: dict[tuple[str, bytes, str], int] = {}
    for leg in legs:
        is_out = leg.region in excluded
        place = (HUB, collateral_account(leg.region), leg.asset) if is_out else (leg.region, leg.account, leg.asset)
        sums[place] = sums.get(place, 0) + leg.amount
    for (_, account, _), net in sums.items():
        assert abs(net) <= AMOUNT_MAX, f"the legs on {account!r} sum to {net}, which H1 should have refused"
    return tuple(sorted(Leg(*place, net) for place, net in sums.items() if net))


def claims(legs: Sequence[Leg]) -> tuple[Claim, ...]:
    """Return a claim for each leg on a collateral account: a debt between that account's region and the hub."""
    owners = [(collateral_owner(leg.account), leg) for leg in legs if leg.region == HUB]
    return tuple(Claim(owner, leg.asset, -leg.amount) for owner, leg in owners if owner is not None)
