"""The market's errors. Each class says what failed: an offer, a solver, a certificate or the coupling."""

from __future__ import annotations

from gridaccord_base.errors import GridAccordError


class RoundingError(GridAccordError, ValueError):
    """The quantities of a group cannot be rounded to their target sum.

    `missing_w` is the shortfall in watts, and is negative for a surplus.
    """

    def __init__(self, group: int, missing_w: int) -> None:
        self.group = group
        self.missing_w = missing_w
        super().__init__(
            f"the quantities of component {group} cannot balance in whole watts: {missing_w} W are missing"
        )


class FixedPointRangeError(GridAccordError, ArithmeticError):
    """A value is too large for the agreed integer format; the message names the value and the bound."""


class OfferError(GridAccordError, ValueError):
    """An offer that cannot enter the market. The message names the offer, the problem and the remedy in one line."""


class CertificateError(GridAccordError, ValueError):
    """A clearing that fails a check.

    `condition` is the name of the check, such as "balance" (see `coordinator.market.certificate`). `element` is the
    bus, line or offer step that fails the check. `region` is the number of the region whose message caused the failure,
    or -1.
    """

    def __init__(self, condition: str, element: str, problem: str, region: int = -1) -> None:
        self.condition = condition
        self.element = element
        self.region = region
        super().__init__(f"certificate refused ({condition}): {element}: {problem}")


class SolverError(GridAccordError, RuntimeError):
    """The solver found no optimum, or its result cannot be used. The message says why."""


class InfeasibleError(SolverError):
    """The solver found that no solution satisfies all rows and bounds."""


class ProtocolError(GridAccordError, ValueError):
    """A message that breaks the protocol. The text names the region that sent it (or the hub) and what is wrong."""

    def __init__(self, region: int, problem: str) -> None:
        self.region, self.problem = region, problem
        super().__init__(f"{'hub' if region < 0 else f'region {region}'}: {problem}")


class TreeMessageError(GridAccordError, ValueError):
    """A message in a tree that breaks the protocol. `sender` is the name of a region or a group."""

    def __init__(self, sender: str, receiver: str, problem: str) -> None:
        self.sender = sender
        super().__init__(f"{receiver} refuses a message from {sender}: {problem}")


class RoundLimitError(GridAccordError, RuntimeError):
    """The regions did not agree within the allowed rounds, so the consortium's fallback rule applies.

    The message names the regions that still object.
    """
