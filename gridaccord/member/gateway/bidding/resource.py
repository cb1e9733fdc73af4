"""The offer of one resource, from its settings, its forecasts, its device and its plan."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from actors.fleet.bidders import as_curve, as_output
from actors.fleet.plan import UNIT
from actors.fleet.store_offers import USUAL_RULES
from coordinator.extensions.day_ahead.books import Models
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.node.services.alerts import Kind
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.costs import cost_micro_per_h
from coordinator.scheduling.model import NO_LIMIT_W, Output
from coordinator.scheduling.pricing.availability import Derate, derated_w
from gridaccord.member.gateway.alerts import Alerts
from gridaccord.member.gateway.bidding.forecasts import Expected, ForecastFile
from gridaccord.member.gateway.bidding.keys import BiddingSettings, OfferSettings
from gridaccord.member.gateway.bidding.market import DAY_S, Market, output_at
from gridaccord.member.gateway.bidding.reports import Reports
from gridaccord.member.gateway.bidding.stores import RealStore
from gridaccord.member.gateway.bidding.strategy import GuardedStrategy
from gridaccord.member.gateway.bidding.units import ROUNDING_W, Bid, PlannedUnit
from gridaccord.member.gateway.store import Failure
from gridaccord.scenario.reading import with_code

_NOTHING = Curve(0, ())
_WEATHER_KINDS = ("wind", "solar", "pv")
_UNCERTAIN_SHARE = 0.5
"""Up to this share of a forecast's peak, the weather alone may keep a unit from delivering."""


def offer_settings(device: BiddingSettings, kind: str) -> OfferSettings:
    """Return the keys of an offer. Sun and wind can be curtailed, so their bare `forecast` is an upper limit."""
    offer = device.offer or OfferSettings()
    is_bare = offer.forecast and not (offer.steps or offer.available or offer.fixed_w)
    if is_bare and any(word in kind.lower() for word in _WEATHER_KINDS):
        return offer.model_copy(update={"forecast": None, "available": offer.forecast})
    return offer


class ResourceBidder:
    """Makes the offers of one resource. Raises ConfigurationError, or FleetError for a strategy."""

    def __init__(
        self, name: str, device: BiddingSettings, kind: str, folder: Path, duration_s: int, alerts: Alerts
    ) -> None:
        self._name = name
        self._device = device
        self._alerts = alerts
        settings = offer_settings(device, kind)
        self._settings = settings
        default_w = settings.fixed_w if "fixed_w" in settings.model_fields_set else None
        self._is_load = kind == "load"
        self._files: dict[str, ForecastFile] = {}
        if settings.forecast:
            self._files["forecast"] = ForecastFile(
                name,
                folder / settings.forecast,
                duration_s,
                default_w,
                is_limit=False,
                form=settings.format,
                is_demand=device.is_demand(kind),
            )
        if settings.available:
            self._files["available"] = ForecastFile(
                name, folder / settings.available, duration_s, None, is_limit=True, form=settings.format
            )
        self._sound: Output | None = None
        """The last registered costs with any power."""
        self._failed_s: int | None = None
        self._derated_in: Interval | None = None
        self.derate: Derate | None = None
        """The available power behind the latest offer, if the chain has yet to learn it."""
        self.reports = Reports(name, device, folder, alerts)
        self.store = RealStore(name, device.store, self.reports.level_wh)
        self.strategy: GuardedStrategy | None = None
        if settings.strategy:
            strategy = with_code(settings.strategy, folder).class_for(name.removeprefix(UNIT))
            self.strategy = GuardedStrategy(name, strategy, duration_s, alerts)

    def observe(self, market: Market) -> None:
        """Take note of the level and of failures."""
        models = market.models(self._name)
        if self._is_store(models):
            self.store.follow(market)
        if self._settings.has_power or self._device.store or models:
            self.reports.judge(market, self._uncertain_w(market))
        if self.reports.has_failed:
            self._failed_s = market.interval.start_s
        if models and (output := output_at(models, market.interval.start_s)) and output.max_w:
            self._sound = output

    @property
    def failure(self) -> Failure | None:
        """The last failure. A restarted gateway needs it to offer the repaired resource again."""
        return None if self._failed_s is None else Failure(self._failed_s, self._sound)

    def recall(self, failure: Failure) -> None:
        """Take up a failure from before a restart."""
        self._failed_s = failure.start_s
        self._sound = failure.sound

    def _uncertain_w(self, market: Market) -> int:
        """Return the largest schedule that the resource may have missed without being out now."""
        forecast = self._files.get("forecast")
        is_fixed = not (self._settings.steps or self._settings.available)
        if forecast and is_fixed and (forecast.expected(market).power_w or 0) < 0:
            # A load that has missed an export still takes its demand, so the market must know that demand.
            return NO_LIMIT_W
        return round(_UNCERTAIN_SHARE * max((file.peak_w for file in self._files.values()), default=0))

    def _is_back_early(self, models: Models) -> bool:
        """Return whether a unit was registered without any power because it had failed at that time."""
        outputs = [*(unit.outputs for unit in models.assets.units), *(bid.outputs for bid in models.bids)]
        has_power = any(output and output.max_w for of_day in outputs for output in of_day)
        return not has_power and self._failed_s is not None and self._failed_s >= models.day.start_s - 2 * DAY_S

    def _registered(self, market: Market, models: Models) -> Output | None:
        """Return the registered costs. A unit's outage does not repeat on other days."""
        if self._is_back_early(models):
            return self._sound
        start_s = market.interval.start_s
        output = output_at(models, start_s)
        if output or models.day.start_s <= start_s < models.day.end_s:
            return output
        return next((output for unit in models.assets.units for output in unit.outputs if output), self._sound)

    def _is_store(self, models: Models | None) -> bool:
        return bool(self._device.store or (models and models.assets.stores and not self._settings.has_power))

    async def offer(self, market: Market, resource: Resource, sealed: Curve | None) -> Curve | None:
        """Return the offer, if the gateway has one to make. Without the data for a new one, the `sealed` one stays."""
        self.derate = None
        if not (self._device.offer or self._device.store) and self._name in market.open_offers:
            return None
        bid = Bid(_NOTHING, _NOTHING) if self.reports.is_out else self._bid(market, resource)
        if bid is None:
            return None if sealed is None else self._limited(sealed, resource)
        cost = self._limited(bid.cost, resource)
        asked = await self.strategy.offer(market, cost) if self.strategy else None
        offer = self._limited(asked if asked and cost.steps else bid.offer, resource)
        self.derate = self._derate(market, resource, cost, offer)
        day = market.day_of(self._name)
        return day.with_planned_price(self._name, market.interval.start_s, offer) if day else offer

    def _derate(self, market: Market, resource: Resource, cost: Curve, offer: Curve) -> Derate | None:
        """Return the declaration that a planned unit owes for its reserve, or for its room as a responder."""
        day = market.day_at(market.interval.start_s)
        needed_w = market.needed_w(self._name)
        if day is None or needed_w is None:
            return None
        # An offer without power says enough, unless the chain replaces it with the band of a plan without prices.
        if not offer.highest_w and (day.planned.priced or not market.day_of(self._name)):
            return None
        models = market.models(self._name) or day.models[self._name]
        expected = {key: file.expected(market) for key, file in self._files.items()}
        output = self._running_output(market, models, self._output(market, models, expected))
        limited = as_output(self._limited(as_curve(output), resource)) if output else None
        available_w = derated_w(needed_w, limited, cost.highest_w, offer.highest_w)
        if available_w is None:
            # The gateway takes back only its own declaration. The owner may know of another derate.
            if self._derated_in != market.interval:
                return None
            available_w = needed_w
        self._derated_in = market.interval
        is_known = market.declared_w.get(self._name, needed_w) == available_w
        return None if is_known else Derate(self._name, market.interval.start_s, available_w)

    def standing_offer(self, market: Market, resource: Resource) -> Curve | None:
        """Return the offer of a resource whose power flows without the gateway, and that has no prices to hide."""
        if self._device.control or self._settings.steps or self.strategy or self.reports.is_out:
            return None
        models = market.models(self._name)
        if self._is_store(models) or (models and models.assets.units):
            return None
        output = self._output(market, models, {key: file.expected(market) for key, file in self._files.items()})
        return None if output is None else self._limited(as_curve(output), resource)

    def _bid(self, market: Market, resource: Resource) -> Bid | None:
        models = market.models(self._name)
        if self._is_store(models):
            curve = self.store.offer(market)
            return None if curve is None else Bid(curve, curve)
        self._check_costs(market, resource, models)
        output = self._output(market, models, self._checked_forecasts(market, resource))
        # The chain itself fits offers to a plan without prices.
        if models and models.assets.units and (market.position(self._name) or not market.day_of(self._name)):
            output = self._running_output(market, models, output)
            self._check_minimum(market, output)
            sold = None if self._is_back_early(models) else market.position(self._name)
            return PlannedUnit(market, models, output, sold).bid(stands_by=self._settings.standby)
        return None if output is None else Bid(as_curve(output), as_curve(output))

    def _checked_forecasts(self, market: Market, resource: Resource) -> dict[str, Expected]:
        expected = {key: file.expected(market) for key, file in self._files.items()}
        low_w, high_w = self._limits(resource)
        for key, (power_w, problem) in expected.items():
            # A park's own use at night, or sun beyond its inverter's rating, is no mistake.
            spare_w = min(high_w, abs(self._files[key].peak_w)) // 2 if key == "available" else 0
            least_w = -spare_w if key == "available" else low_w
            if power_w is not None and not least_w <= power_w <= high_w + spare_w:
                beyond = f"the forecast of {self._name} has {power_w:,} W, so its offer is cut to its limits"
                self._alerts.report(Kind.FORECAST, f"{self._name}.{key}", beyond, "check the sign and the unit")
            elif problem:
                self._alerts.report(
                    Kind.FORECAST, f"{self._name}.{key}", problem, "write a current forecast to the file"
                )
            elif self._is_load and key == "forecast" and self._files[key].never_withdraws:
                doubt = f"the forecast of the load {self._name} is never negative, so it is offered as generation"
                remedy = "give its `format` a `scale` of -1 for demand, or of 1 for an export"
                self._alerts.report(Kind.FORECAST, f"{self._name}.{key}", doubt, remedy)
            else:
                self._alerts.clear(Kind.FORECAST, f"{self._name}.{key}")
        return expected

    def _output(self, market: Market, models: Models | None, expected: dict[str, Expected]) -> Output | None:
        """Return the costs that the settings give, or else the registered ones, within the forecasts."""
        settings = self._settings
        registered = self._registered(market, models) if models else None
        if not settings.has_power:
            return registered if models or not self._device.offer else Output(0)
        fixed_w = expected.get("forecast", Expected(settings.fixed_w)).power_w
        most_w = expected.get("available", Expected(NO_LIMIT_W)).power_w
        if fixed_w is None or most_w is None:
            return None
        output = as_output(Curve(fixed_w, settings.whole_steps))
        if settings.available and not settings.steps:
            output = registered if registered and not (fixed_w or settings.forecast) else output
            output = replace(
                output, steps=(*output.steps[:-1], (NO_LIMIT_W, output.steps[-1][1] if output.steps else 0))
            )
        return within(output, Band(min(output.min_w, max(most_w, 0)), max(most_w, 0)))

    def _running_output(self, market: Market, models: Models, output: Output | None) -> Output | None:
        """Return the part of an output that the registered unit can have, or None if it cannot run."""
        registered = self._registered(market, models)
        if registered is None or output is None or output.max_w < registered.min_w:
            return None
        low_w = max(output.min_w, registered.min_w)
        output = within(output, Band(low_w, output.max_w if self._files else registered.max_w))
        return replace(output, min_cost_micro_per_h=cost_micro_per_h(registered, low_w))

    def _check_costs(self, market: Market, resource: Resource, models: Models | None) -> None:
        """Alert if an offer relies on registered costs, but the day was planned without them."""
        subject = f"{self._name}.costs"
        has_costs = self._settings.has_power or models or not resource.highest_w
        if self._device.offer and not has_costs and market.day_at(market.interval.start_s):
            problem = f"{self._name} offers nothing, because the plan has not registered its costs"
            self._alerts.report(Kind.UNIT, subject, problem, "give its offer `steps`")
        else:
            self._alerts.clear(Kind.UNIT, subject)

    def _check_minimum(self, market: Market, output: Output | None) -> None:
        latest = market.latest(self._name)
        subject = f"{self._name}.minimum"
        if output and latest and ROUNDING_W < latest.power_w < output.min_w - ROUNDING_W and not self._files:
            problem = f"the market needs {latest.power_w:,} W of {self._name}, below its minimum of {output.min_w:,} W"
            self._alerts.report(Kind.UNIT, subject, problem, "if it cannot run so low, give its offer `standby: false`")
        else:
            self._alerts.clear(Kind.UNIT, subject)

    def _limits(self, resource: Resource) -> Band:
        control = self._device.control or resource
        return Band(max(resource.lowest_w, control.lowest_w), min(resource.highest_w, control.highest_w))

    def _limited(self, curve: Curve, resource: Resource) -> Curve:
        """Return the part of an offer that the connection, the control and the market's price limits allow."""
        low_w, high_w = self._limits(resource)
        fixed_w = min(max(curve.fixed_w, min(low_w, 0)), max(high_w, 0))
        output = within(as_output(curve), Band(fixed_w, high_w))
        steps = tuple((width_w, USUAL_RULES.capped(price)) for width_w, price in output.steps)
        return as_curve(replace(output, steps=steps))
