"""Reads the disclosures of all regions, and names the region whose message is not valid."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from coordinator.consensus.errors import DecodeError
from coordinator.market.offers import MarketRules
from coordinator.scheduling.check import check_assets
from coordinator.scheduling.disclosure import Disclosure
from coordinator.scheduling.model import (
    CommitmentError,
)
from coordinator.scheduling.reserves import check_reserves


class Checks:
    """Reads and checks messages. Regions in one process hear the same in a round, so their checks `are_shared`."""

    def __init__(self, *, are_shared: bool) -> None:
        self.are_shared = are_shared
        self._results: dict[object, Any] = {}

    def begin_round(self) -> None:
        self._results.clear()

    def run[*Arguments, Result](self, check: Callable[[*Arguments], Result], *arguments: *Arguments) -> Result:
        """Return the result of a check that each region makes once in this round."""
        result: Result = self._results[check] if check in self._results else check(*arguments)
        if self.are_shared:
            self._results[check] = result
        return result


OWN_CHECKS = Checks(are_shared=False)


class MessageError(CommitmentError):
    """The message of `region` is not valid."""

    def __init__(self, region: str, problem: str) -> None:
        self.region = region
        super().__init__(f"the day-ahead message of region {region} is not valid: {problem}")


@contextmanager
def blaming(region: str) -> Iterator[None]:
    """Turn a failure to decode or check a region's message into a MessageError."""
    try:
        yield
    except (DecodeError, CommitmentError) as error:
        raise MessageError(region, str(error)) from None


def read_disclosures(messages: Mapping[str, bytes], own: str, rules: MarketRules) -> list[Disclosure]:
    """Return the disclosures, sorted by region. Raises MessageError unless they fit that of the region `own`."""
    found = {}
    for region in sorted(messages, key=lambda region: region != own):
        with blaming(region):
            found[region] = one = Disclosure.decode(messages[region])
            for span in one.spans:
                check_assets(span.assets, rules)
            if one.reserves:
                holders = {*map(str, range(len(one.sites) + one.site_count))}
                check_reserves(one.reserves, holders, one.assets.count, rules)
        if (one.reserves is None) != (found[own].reserves is None):
            raise MessageError(region, f"of this region and {own}, only one wants day-ahead prices")
        if one.region != region or _shared(one) != _shared(found[own]):
            raise MessageError(region, f"its name, intervals or limits differ from those that region {own} knows")
    return [found[region] for region in sorted(found)]


def _shared(disclosure: Disclosure) -> object:
    networks = [(one.balances, one.rows, one.links) for one in disclosure.networks]
    used = [[(period.network, period.weight_ppm) for period in span.periods] for span in disclosure.spans]
    return disclosure.assets.duration_s, networks, used
