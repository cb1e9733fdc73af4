"""The settings of a simulated chain. They are drawn from the seed and logged with it.

Some bugs appear only when one or two kinds of fault dominate a run. A mix of many mild faults would miss these
bugs. Each seed therefore turns most faults off. The behaviour of Byzantine nodes also varies between seeds. If these
nodes were always silent, the simulator would miss safety bugs. If they always helped the honest nodes make progress, it
would miss liveness bugs.
"""

from __future__ import annotations

import random
from dataclasses import asdict, dataclass, replace
from enum import StrEnum

DELTA_NS = 100_000_000
"""The assumed network delay, which sets the initial timeouts. No message takes longer once the network is healed."""


class Fault(StrEnum):
    """A family of faults."""

    NETWORK = "network"
    CRASH = "crash"
    DISK = "disk"
    BYZANTINE = "byzantine"


ALL_FAULTS = tuple(Fault)


class Style(StrEnum):
    """A way in which a Byzantine node deviates.

    The node runs the honest core but alters the messages that the core sends.
    """

    SILENT = "silent"  # sends nothing
    EQUIVOCATE = "equivocate"  # sends different proposals to different peers
    AMPLIFY = "amplify"  # votes for every block that it has seen in a view
    STALE = "stale-parent"  # builds its block on a parent that is too old
    LATE = "late"  # delays its messages
    MINORITY = "to-a-minority"  # sends to at most `max_faulty` peers
    GARBAGE = "garbage"  # also sends damaged messages
    REPLAY = "replay"  # also resends other nodes' messages
    INVALID = "invalid-block"  # builds blocks that every honest node rejects
    WITHHOLD = "withhold"  # withholds payloads and other messages, except votes and proposals
    USURP = "usurp"  # proposes in views that other nodes lead
    FLOOD = "flood"  # floods peers with requests and with votes for views far ahead


def parse_faults(text: str) -> tuple[Fault, ...]:
    """Parse `all`, `none`, or names separated by commas. Raise ValueError for an unknown name."""
    if text == "all":
        return ALL_FAULTS
    if text == "none":
        return ()
    names = [name.strip() for name in text.split(",")]
    unknown = [name for name in names if name not in [fault.value for fault in Fault]]
    if unknown:
        known = ", ".join(fault.value for fault in Fault)
        raise ValueError(f"there is no fault {unknown[0]!r}; choose from {known}, or write all or none")
    return tuple(fault for fault in Fault if fault.value in names)


@dataclass(frozen=True, slots=True)
class Options:
    """The settings of one chain. Rates are probabilities.

    `slow_ns` is the median delay of messages until the network heals. Healing ends all random faults.
    """

    validators: int
    spares: int = 0
    byzantine: tuple[tuple[Style, ...], ...] = ()
    """The styles of each Byzantine node."""
    epoch_length: int = 1_000_000
    heartbeat_ns: int = 0
    minimum_interval_ns: int = 0
    delta_cap_ns: int = 8 * DELTA_NS
    slow_ns: int = DELTA_NS // 10
    loss: float = 0.0
    duplication: float = 0.0
    partition: float = 0.0
    asymmetric: bool = False
    clog: float = 0.0
    crash: float = 0.0
    """Probability that a node crashes while it handles an event, for example between writing and sending."""
    crash_all: float = 0.0
    """Probability per DELTA_NS that all honest nodes crash."""
    torn: float = 0.0
    """Share of crashes after which the last record of the journal is incomplete."""
    ledger_ahead: float = 0.0
    """Share of crashes in which the newest final blocks survive, but unsynchronised journal records are lost."""
    lost_sync: float = 0.0
    bit_flip: float = 0.0
    lost_disk: float = 0.0
    full_disk: float = 0.0
    compact: int = 64
    """Number of journal records after which the node compacts its journal."""
    membership: float = 0.0
    """Probability that a block replaces a validator's key or gives the seat of a validator to a spare node."""
    slow_application: bool = False
    build_fails: float = 0.0
    skew_ns: int = 0
    core_only: bool = True
    """If true, `max_faulty` nodes stop when the network heals, and a bare quorum must make progress.

    If false, no node stops, and Byzantine nodes keep attacking.
    """
    real_signatures: bool = False

    @property
    def max_faulty(self) -> int:
        """The largest number of nodes that may be Byzantine or damaged at once: less than a third."""
        return -(-self.validators // 3) - 1

    def line(self) -> str:
        """Return one line with the number of validators and all settings that differ from their defaults."""
        plain = asdict(Options(self.validators))
        parts = [f"validators={self.validators}"]
        for name, value in asdict(self).items():
            if value == plain[name] or name == "validators":
                continue
            if name == "byzantine":
                value = "/".join("+".join(styles) for styles in self.byzantine)
            parts.append(f"{name}={value}")
        return " ".join(parts)


def draw(rng: random.Random, faults: tuple[Fault, ...], validators: int | None = None) -> Options:
    """Draw the settings of one chain."""
    drawn = _draw(rng, faults, validators)
    # This rate is derived, not drawn, because an extra random draw would change the run that each seed produces.
    return replace(drawn, ledger_ahead=drawn.torn / 2)


def _draw(rng: random.Random, faults: tuple[Fault, ...], validators: int | None) -> Options:
    size = validators if validators is not None else rng.choice((4, 4, 4, 5, 7))
    spares = rng.choice((0, 0, 1, 2))
    max_faulty = -(-size // 3) - 1
    network, crash, disk, byzantine = (fault in faults for fault in Fault)
    byzantine_nodes = rng.choice((0, max_faulty, rng.randint(0, max_faulty))) if byzantine else 0
    return Options(
        validators=size,
        spares=spares,
        byzantine=tuple(_styles(rng) for _ in range(byzantine_nodes)),
        epoch_length=rng.choice((3, 5, 10, 30, 1000)),
        heartbeat_ns=rng.choice((0, 0, 2)) * DELTA_NS,
        minimum_interval_ns=rng.choice((0, 0, 0, 1)) * DELTA_NS,
        delta_cap_ns=rng.choice((4, 8, 16)) * DELTA_NS,
        slow_ns=int((rng.choice((0.1, 0.3, 1.0, 3.0)) if network else 0.1) * DELTA_NS),
        loss=rng.choice((0.0, 0.02, 0.1, 0.3)) if network else 0.0,
        duplication=rng.choice((0.0, 0.1, 0.3)) if network else 0.0,
        partition=rng.choice((0.0, 0.05, 0.2)) if network else 0.0,
        asymmetric=rng.random() < 0.5 if network else False,
        clog=rng.choice((0.0, 0.0, 0.05)) if network else 0.0,
        crash=rng.choice((0.0, 0.001, 0.005)) if crash else 0.0,
        crash_all=rng.choice((0.0, 0.0, 0.02)) if crash else 0.0,
        torn=rng.choice((0.0, 0.5)) if disk else 0.0,
        lost_sync=rng.choice((0.0, 0.0, 0.3)) if disk else 0.0,
        bit_flip=rng.choice((0.0, 0.0, 0.3)) if disk else 0.0,
        lost_disk=rng.choice((0.0, 0.0, 0.2)) if disk else 0.0,
        full_disk=rng.choice((0.0, 0.0, 0.0005)) if disk else 0.0,
        compact=rng.choice((16, 64, 100_000)),
        membership=rng.choice((0.0, 0.05, 0.3)),
        slow_application=rng.random() < 0.3,
        build_fails=rng.choice((0.0, 0.0, 0.05)),
        skew_ns=rng.choice((0, 0, 1)) * DELTA_NS,
        core_only=rng.random() < 0.5,
    )


def _styles(rng: random.Random) -> tuple[Style, ...]:
    if rng.random() < 0.2:
        return (Style.SILENT,)
    others = [style for style in Style if style is not Style.SILENT]
    return tuple(sorted(rng.sample(others, rng.randint(1, 4))))
