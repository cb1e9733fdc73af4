"""The market of all regions in one process. Sweeps and the commands `clear` and `couple` use it."""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.interval.party.region_party import message_interval
from coordinator.interval.statements.topics import Interval
from coordinator.market.central import CentralSolution, solve_central
from coordinator.market.clearing import Problem
from coordinator.market.coupling.interval_state import PublicationWindow
from coordinator.market.coupling.session import DEFAULT_ROUND_LIMIT, CouplingSession, Outcome, combined_table
from coordinator.market.offers import MICRO, MarketRules, StepTable
from gridaccord.scenario.cases import price_seed
from topology.regions import RegionCut

DEFAULT_WINDOW_PER_MWH = 3.0


class RegionalMarket:
    """Couples the intervals of all regions one after another. Each interval reuses work from the previous one.

    In the first round, regions publish only the offers within `window_per_mwh` of the last prices. `seed` breaks ties
    between equally good prices.
    """

    def __init__(
        self,
        cut: RegionCut,
        *,
        asset: str = "EUR",
        seed: int = 0,
        window_per_mwh: float = DEFAULT_WINDOW_PER_MWH,
        round_limit: int = DEFAULT_ROUND_LIMIT,
    ) -> None:
        self.cut = cut
        self.rules = MarketRules()
        self._session = CouplingSession(cut, self.rules, asset=asset, seed=seed)
        self._window = PublicationWindow(round(window_per_mwh * MICRO))
        self._round_limit = round_limit
        self._beacon = price_seed(seed)

    @property
    def setup_bytes(self) -> int:
        """The size of the boundary equivalents in bytes. Regions send them once for each topology."""
        return self._session.setup_traffic.total

    def couple(self, interval: Interval, steps: Sequence[StepTable]) -> Outcome:
        """Couple one interval. `steps` has one table of offer steps for each region.

        Raises RoundLimitError, CertificateError, SolverError.
        """
        return self._session.couple(
            message_interval(interval), steps, window=self._window, round_limit=self._round_limit, beacon=self._beacon
        )

    def central(self, steps: Sequence[StepTable]) -> CentralSolution:
        """Solve one interval centrally, as one optimization with the data of all regions. Raises SolverError."""
        return solve_central(Problem(self.cut.network, combined_table(self.cut, steps), self.rules))
