"""The two public files with which a community joins a running region as a bidding feeder.

`party card --bus` writes the region's `ParentCard`. From it, `init` founds the community's chain, and writes the
`FeederRequest`, which `member admit` takes. Neither file has a secret, or anything of a grid but one bus.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Self

from cryptography import x509
from pydantic import Field, NonNegativeInt, PositiveInt, field_validator, model_validator

from coordinator.consensus.validators import MAX_VALIDATORS
from coordinator.interval.statements.letters import NewFeeder
from coordinator.interval.statements.schedules import RESOURCE_MAX_W
from coordinator.node.setup.home import ChainName, Key, PeerSettings, without_unused
from coordinator.settings.amounts import micro_units
from coordinator.settings.chains import Micro
from coordinator.settings.security import Penalty
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import Strict, read_settings

if TYPE_CHECKING:
    from coordinator.node.setup.interval_settings import IntervalSettings

REQUEST = "feeder.yaml"
"""The name of the request in the folder that `init` writes."""
_REQUEST_BYTES_MAX = 2**20
_Keys = Annotated[tuple[Key, ...], Field(min_length=1, max_length=MAX_VALIDATORS)]
_Power = Annotated[int, Field(ge=0, le=RESOURCE_MAX_W)]


class MarketTerms(Strict):
    """The terms that a feeder must share with its parent. The keys are those of `intervals`."""

    asset: str
    opens_s: Annotated[int, Field(ge=0, le=2**36)]
    duration_s: PositiveInt
    gate_closure_s: NonNegativeInt
    """The parent's gate closure. The feeder's own gate closes earlier."""
    has_stepper: bool
    value_of_lost_load: Penalty | None = None
    violation_price: Penalty | None = None

    def misfits(self, settings: IntervalSettings, chain: str) -> Iterator[tuple[str, str]]:
        """Yield each key of a feeder's `intervals` that differs from these terms, with the remedy."""
        for key in ("asset", "duration_s", "gate_closure_s", "value_of_lost_load", "violation_price"):
            if getattr(settings, key) != (wanted := getattr(self, key)):
                yield key, "remove it" if wanted is None else f"write {wanted}"
        if (int(settings.opens.timestamp()) - self.opens_s) % self.duration_s:
            yield (
                "opens",
                f"give the start of an interval, such as {datetime.fromtimestamp(self.opens_s, UTC).isoformat()}",
            )
        stepper = settings.stepper.get(chain) if isinstance(settings.stepper, dict) else settings.stepper
        if bool(stepper) != self.has_stepper:
            yield "stepper", "name who closes your gates" if self.has_stepper else "remove it, and go by the clock"


class ParentCard(Strict):
    """All that a community must know of the region in which it wants to bid."""

    format: Annotated[int, Field(ge=1, le=1)] = 1
    chain: ChainName
    chain_id: Key
    bus: str
    epoch_length: PositiveInt
    epoch: NonNegativeInt
    validators: _Keys
    """The keys of the validators in `epoch`. The feeder's light client begins with them."""
    terms: MarketTerms
    market_closure_s: NonNegativeInt
    """The gate closure of the hub's region. It differs from that in `terms` if the parent is a feeder itself."""
    is_feeder: bool
    nodes: Annotated[tuple[PeerSettings, ...], Field(min_length=1)]
    authority: str
    """The certificates, in PEM, of the authorities that certify these nodes."""
    takes_units: bool = False
    """True if a feeder can register its units in the region's plans."""

    _dump = without_unused("takes_units")

    @field_validator("authority")
    @classmethod
    def _check_authority(cls, authority: str) -> str:
        try:
            x509.load_pem_x509_certificates(authority.encode())
        except ValueError:
            raise ValueError("the certificate is damaged; ask for the card again") from None
        return authority


class FeederRequest(Strict):
    """All that a region learns of a community before it admits it."""

    feeder: ChainName
    parent: ChainName
    parent_chain_id: Key
    head: str
    epoch_length: PositiveInt
    validators: _Keys
    terms: MarketTerms
    collateral: Micro
    """How much the feeder may owe its parent."""
    withdraws_w: _Power = RESOURCE_MAX_W
    injects_w: _Power = RESOURCE_MAX_W
    lost_w: tuple[Annotated[int, Field(ge=-RESOURCE_MAX_W, le=0)], _Power] | None = None
    """The least and the most that the outages in its `security` can take from the region. A surplus is negative."""

    _dump = without_unused("lost_w")

    @model_validator(mode="before")
    @classmethod
    def _convert_collateral(cls, given: object) -> object:
        if isinstance(given, dict) and isinstance(terms := given.get("terms"), dict) and "collateral" in given:
            return given | {"collateral": micro_units(given["collateral"], terms.get("asset"))}
        return given

    @model_validator(mode="after")
    def _check_keys(self) -> Self:
        if len({*self.validators}) < len(self.validators):
            raise ValueError("two validators have the same key; ask for the file again")
        return self

    @property
    def change(self) -> NewFeeder:
        """The change that the parent's validators signal."""
        keys = tuple(map(bytes.fromhex, self.validators))
        limits = self.collateral, self.withdraws_w, self.injects_w
        return NewFeeder(self.feeder, self.head, self.epoch_length, keys, *limits, self.lost_w)


def is_request(path: Path) -> bool:
    """Return whether a file is a community's request, and not that of a member."""
    if not path.is_file():
        return False
    with path.open("rb") as stream:
        # UTF-16 adds a zero byte to each letter.
        return b"parent_chain_id:" in stream.read(_REQUEST_BYTES_MAX).replace(b"\0", b"")


def read_cards(paths: Sequence[Path]) -> ParentCard:
    """Return one card with the nodes of all. Raises ConfigurationError unless the cards agree."""
    first, *others = (read_settings(path, ParentCard, refuse_repeats=True) for path in paths)
    own_keys = {"epoch", "nodes", "authority"}
    for path, card in zip(paths[1:], others, strict=True):
        for key in (key for key in ParentCard.model_fields if key not in own_keys):
            if getattr(card, key) != getattr(first, key):
                raise ConfigurationError(f"{path}: `{key}` differs from {paths[0]}; ask both validators for new cards")
    cards = first, *others
    nodes = {node.public_key: node for card in cards for node in card.nodes}
    authority = "".join(dict.fromkeys(card.authority for card in cards))
    return first.model_copy(update={"nodes": tuple(nodes.values()), "authority": authority})
