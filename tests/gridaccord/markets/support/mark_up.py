"""A strategy in a module of its own, because a run stores the source of that module."""


class MarkUp:
    def __init__(self, per_mwh):
        self.per_mwh = per_mwh

    def offer(self, unit):
        return [(power_mw, price + self.per_mwh) for power_mw, price in unit.cost]
