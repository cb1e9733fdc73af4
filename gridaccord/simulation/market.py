"""The market of all regions in one process."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from coordinator.interval.statements.topics import Interval, message_interval
from coordinator.market.central import solve_central
from coordinator.market.central_solution import CentralSolution
from coordinator.market.clearing import Problem
from coordinator.market.coupling.interval_state import PublicationWindow
from coordinator.market.coupling.session import (
    DEFAULT_ROUND_LIMIT,
    CouplingSession,
    Outcome,
    combined_losses,
    combined_table,
    combined_voltages,
)
from coordinator.market.limits import Limits
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO, MarketRules, StepTable
from coordinator.market.tree.layout import Tree
from gridaccord.scenario.sections import DEFAULT_WINDOW_PER_MWH
from gridaccord.simulation import money
from topology.grid import Grid
from topology.pickup import NO_LOSSES_AT_HEADS, LossesAtHeads, Responder
from topology.regions import RegionCut
from topology.varying import Values, of_network, varied_grid

if TYPE_CHECKING:
    from coordinator.market.tree.session import TreeSession


class RegionalMarket:
    """Couples the intervals of all regions one after another. Each interval reuses work from the previous one.

    In the first round, regions publish only the offers within `window_per_mwh` of the last prices. The secrets of
    regions follow `seed`. With `groups`, the regions couple in a tree (see `TreeSession`).
    """

    def __init__(
        self,
        cut: RegionCut,
        *,
        asset: str = "EUR",
        seed: int = 0,
        window_per_mwh: float = DEFAULT_WINDOW_PER_MWH,
        round_limit: int = DEFAULT_ROUND_LIMIT,
        rules: MarketRules | None = None,
        groups: int | Tree | None = None,
    ) -> None:
        self.cut = cut
        self.rules = rules or MarketRules()
        self._unit = money.LARGER_UNIT if money.needs_larger_unit(self.rules) else 1
        in_rounds = self.rules if self._unit == 1 else money.rules_in_larger_unit(self.rules)
        self._session: CouplingSession | TreeSession
        if groups is None:
            self._session = CouplingSession(cut, in_rounds, asset=asset, seed=seed)
        else:
            from coordinator.market.tree import session

            self._session = session.TreeSession(cut, in_rounds, groups, asset=asset, seed=seed)
        self._window = PublicationWindow(round(window_per_mwh * MICRO / self._unit))
        self._round_limit = round_limit
        self.network = cut.network
        """The network with the responders of the last interval."""
        self.losses: Losses | None = None
        """The agreed losses of the last interval. A central optimum is comparable only if it has the same rows."""
        self.given: tuple[Limits, ...] = ()
        """The agreed rows for voltages, for the same purpose."""

    @property
    def setup_bytes(self) -> int:
        """The size of the boundary equivalents in bytes. Regions send them once for each topology."""
        return self._session.setup_traffic.total

    def couple(
        self,
        interval: Interval,
        steps: Sequence[StepTable],
        responders: Sequence[Responder] = (),
        lost_w: LossesAtHeads = NO_LOSSES_AT_HEADS,
    ) -> Outcome:
        """Couple one interval. `steps` has one table of offer steps for each region.

        Raises RoundLimitError, CertificateError, SolverError.
        """
        session = self._session
        has_pickup = bool(self.cut.network.terminals)
        if has_pickup and isinstance(session, CouplingSession):
            session.use_responders(responders, lost_w)
        if self._unit == 1:
            outcome = self._couple(interval, steps)
        else:
            outcome = self._couple(interval, [*map(money.steps_in_larger_unit, steps)])
            outcome = money.outcome_in_usual_unit(outcome, steps)
        if has_pickup and isinstance(session, CouplingSession):
            self.network = session.network_of(outcome)
        self.losses, self.given = combined_losses(self.cut, outcome), combined_voltages(self.cut, outcome)
        return outcome

    def _couple(self, interval: Interval, steps: Sequence[StepTable]) -> Outcome:
        return self._session.couple(
            message_interval(interval), steps, window=self._window, round_limit=self._round_limit
        )

    def central(self, steps: Sequence[StepTable]) -> CentralSolution:
        """Solve one interval centrally, as one optimization with the data of all regions. Raises SolverError."""
        table = combined_table(self.cut, steps)
        return solve_central(Problem(self.network, table, self.rules, self.losses, self.given))


class ChangingMarket:
    """The market of a network that changes over time. Regions start anew at each change, as after an outage.

    `market_on` creates the market of a grid whose tap changers begin at some positions. `setup_bytes` counts the
    boundary equivalents of all networks so far.
    """

    def __init__(self, grid: Grid, market_on: Callable[[Grid, Mapping[str, float]], RegionalMarket]) -> None:
        self._grid, self._market_on = grid, market_on
        self._values: Values = {}
        self._tap_positions: Mapping[str, float] = {}
        self.latest = market_on(grid, {})
        self.setup_bytes = self.latest.setup_bytes

    def at(self, values: Values, tap_positions: Mapping[str, float] | None = None) -> RegionalMarket:
        """Return the market of an interval, given the values of its series. Raises GridError."""
        changed = of_network(values)
        tap_positions = tap_positions or {}
        if (changed, tap_positions) != (self._values, self._tap_positions):
            self.latest = self._market_on(varied_grid(self._grid, changed), tap_positions)
            self._tap_positions = tap_positions
        if changed != self._values:
            self.setup_bytes = self.latest.setup_bytes + (self.setup_bytes if self._values else 0)
            self._values = changed
        return self.latest
