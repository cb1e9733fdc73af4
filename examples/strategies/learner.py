"""A bidder that learns how much more than its cost it can ask for."""

from statistics import fmean

from gridaccord import Result, Unit


class Learner:
    """Tries each mark-up once, then uses the one that earns most, and sometimes any other (epsilon-greedy)."""

    def __init__(self, mark_ups: tuple[float, ...] = (0, 5, 10, 20), epsilon: float = 0.1) -> None:
        self.epsilon = epsilon
        self.profits: dict[float, list[float]] = {mark_up: [] for mark_up in mark_ups}

    def offer(self, unit: Unit) -> list[tuple[float, float]]:
        self.mark_up = max(self.profits, key=lambda mark_up: fmean(self.profits[mark_up] or [float("inf")]))
        if unit.random.random() < self.epsilon:
            self.mark_up = unit.random.choice(list(self.profits))
        return [(power_mw, price + self.mark_up) for power_mw, price in unit.cost]

    def operate(self, result: Result) -> None:
        self.profits[self.mark_up].append(result.profit)
