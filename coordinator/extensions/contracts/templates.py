"""Formulas for common contracts. `gridaccord contract new NAME --pays` writes draft terms for you to fill in.

Each formula is what the payer pays for one interval, on top of the bills of the market.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from coordinator.extensions.contracts.pays import compile_pays
from coordinator.extensions.contracts.terms import RENT, RIGHT


@dataclass(frozen=True, slots=True)
class Template:
    """A common contract: what it is for, who pays, its formula, and sample values for the formula's constants.

    `pays` and `quantities` have units. `formula` and `values` are the same terms in integers, as stored contracts and
    the communities and events of runs have them. `keys` are examples of further terms, as written in a contract file.
    """

    purpose: str
    payer: str
    payee: str
    formula: str
    values: Mapping[str, int] = field(default_factory=dict)
    covers_ppm: int = 0
    baseline_days: int = 0
    keys: Mapping[str, str] = field(default_factory=dict)
    pays: str = ""
    quantities: Mapping[str, str] = field(default_factory=dict)

    @property
    def formulas(self) -> tuple[str, str]:
        """The formulas by which a contract on a chain is known to follow this template."""
        return self.formula, compile_pays(self.pays, tuple(self.quantities.items()), "EUR").formula


def _daily(charge: str) -> str:
    """Return an interval's part of a daily charge. The parts add up to exactly the charge, on a day of any length."""
    return f"{charge} * (day_elapsed_s + duration_s) / day_s - {charge} * day_elapsed_s / day_s"


TEMPLATES: Mapping[str, Template] = {
    "tariff": Template(
        "A customer pays fixed time-of-day energy prices plus a standing charge, instead of the market's prices.",
        "the customer",
        "the supplier",
        "billed + withdrawn_wh * (hour >= day_begins && hour < day_ends ? day_price : night_price) / 1000000"
        f" - injected_wh * feed_in_price / 1000000 + {_daily('standing_charge_per_day')}",
        {
            "day_begins": 7,
            "day_ends": 22,
            "day_price": 120_000_000,
            "feed_in_price": 60_000_000,
            "night_price": 80_000_000,
            "standing_charge_per_day": 250_000,
        },
        covers_ppm=1_000_000,
        pays="billed + withdrawn_wh * (hour >= day_begins && hour < day_ends ? day_price : night_price)"
        " - injected_wh * feed_in_price + standing_charge_per_day * duration_s / day_s",
        quantities={
            "day_begins": "7",
            "day_ends": "22",
            "day_price": "0.12 EUR/kWh",
            "night_price": "0.08 EUR/kWh",
            "feed_in_price": "0.06 EUR/kWh",
            "standing_charge_per_day": "0.25 EUR",
        },
    ),
    "block_tariff": Template(
        "A customer pays one price for the first block of energy each month and another for the rest. The customer"
        " keeps any earnings from injection.",
        "the customer",
        "the supplier",
        "(injected_wh > 0 ? -withdrawn_wh * price / 1000000 : billed)"
        " + (month_withdrawn_wh >= first_wh ? withdrawn_wh * further_price"
        " : month_withdrawn_wh + withdrawn_wh <= first_wh ? withdrawn_wh * first_price"
        " : (first_wh - month_withdrawn_wh) * first_price"
        " + (month_withdrawn_wh + withdrawn_wh - first_wh) * further_price) / 1000000",
        {"first_price": 80_000_000, "first_wh": 200_000, "further_price": 140_000_000},
        covers_ppm=1_000_000,
        pays="(injected_wh > 0 ? -withdrawn_wh * price : billed) + withdrawn_wh * further_price"
        " + min(withdrawn_wh, max(first_wh - month_withdrawn_wh, 0)) * (first_price - further_price)",
        quantities={"first_wh": "200 kWh", "first_price": "0.08 EUR/kWh", "further_price": "0.14 EUR/kWh"},
    ),
    "network_fee": Template(
        "Whoever uses the network pays its operator for each unit of energy, in either direction.",
        "the user of the network",
        "the operator of the grid",
        "(withdrawn_wh + injected_wh) * fee / 1000000",
        {"fee": 15_000_000},
        pays="(withdrawn_wh + injected_wh) * fee",
        quantities={"fee": "15 EUR/MWh"},
    ),
    "purchase_as_produced": Template(
        "A power purchase agreement: the buyer pays a fixed price for whatever a unit produces.",
        "the buyer",
        "the producer",
        "injected_wh * (strike - bus_price) / 1000000",
        {"strike": 45_000_000},
        covers_ppm=1_000_000,
        pays="injected_wh * (strike - bus_price)",
        quantities={"strike": "45 EUR/MWh"},
    ),
    "purchase_baseload": Template(
        "A baseload power purchase agreement: the buyer pays a fixed price for the same power in every interval.",
        "the buyer",
        "the seller",
        "power_w * duration_s / 3600 * (strike - bus_price) / 1000000",
        {"power_w": 1_000_000, "strike": 45_000_000},
        pays="power_w * duration_s * (strike - bus_price)",
        quantities={"power_w": "1 MW", "strike": "45 EUR/MWh"},
    ),
    "forward": Template(
        "A buyer takes constant power at a fixed price during the last `delivery_s` seconds of the contract. The"
        " contract is revalued each day, and the side that has lost value pays that loss to the other side.",
        "the buyer",
        "the seller",
        "(remaining_s < delivery_s ? power_w * duration_s * (strike - mean_price) / 3600000000 : 0)"
        " + power_w * (remaining_s < delivery_s ? remaining_s : delivery_s) * (strike - mark_price) / 3600000000"
        " - power_w * (earlier_remaining_s < delivery_s ? earlier_remaining_s : delivery_s)"
        " * (strike - earlier_mark_price) / 3600000000",
        {"delivery_s": 31 * 86_400, "power_w": 1_000_000, "strike": 45_000_000},
        keys={"notice_days": "365  # no side can leave before the end"},
        pays="(remaining_s < delivery_s ? power_w * duration_s * (strike - mean_price) : 0)"
        " + power_w * min(remaining_s, delivery_s) * (strike - mark_price)"
        " - power_w * min(earlier_remaining_s, delivery_s) * (strike - earlier_mark_price)",
        quantities={"delivery_s": "31 days", "power_w": "1 MW", "strike": "45 EUR/MWh"},
    ),
    "peer_to_peer": Template(
        "A neighbour buys the surplus of a prosumer, up to the neighbour's own consumption in the same interval.",
        "the buyer",
        "the seller",
        "(injected_wh < group_withdrawn_wh - withdrawn_wh ? injected_wh : group_withdrawn_wh - withdrawn_wh)"
        " * (strike - bus_price) / 1000000",
        {"strike": 70_000_000},
        covers_ppm=1_000_000,
        keys={"resources": "[roof-7, load-101]  # the meters of the seller and of the buyer"},
        pays="min(injected_wh, group_withdrawn_wh - withdrawn_wh) * (strike - bus_price)",
        quantities={"strike": "70 EUR/MWh"},
    ),
    "transmission_right": Template(
        "Pays the price difference between two buses out of the congestion rent. The grid's operator must agree.",
        "the region's congestion rent",
        "the holder",
        RIGHT,
        {"power_w": 1_000_000},
        keys={"payer": f"{RENT}  # the account with the congestion rent", "from_bus": '"102"', "bus": '"101"'},
        pays="power_w * duration_s * (bus_price - from_bus_price)",
        quantities={"power_w": "1 MW"},
    ),
    "difference": Template(
        "A two-way contract for difference. It pays for available energy, not for produced energy, and pays nothing at"
        " negative prices. The meter corrects the offer: energy beyond it counts, and undelivered energy does not.",
        "the public fund",
        "the producer",
        "mean_price < 0 ? 0 : (injected_wh < scheduled_wh ? available_wh - scheduled_wh + injected_wh"
        " : injected_wh > available_wh ? injected_wh : available_wh) * (strike - mean_price) / 1000000",
        {"strike": 50_000_000},
        pays="mean_price < 0 ? 0 : (injected_wh < scheduled_wh ? available_wh - scheduled_wh + injected_wh"
        " : max(injected_wh, available_wh)) * (strike - mean_price)",
        quantities={"strike": "50 EUR/MWh"},
    ),
    "capacity": Template(
        "A payment for being available, with a penalty for any shortfall when the price is high.",
        "the buyer of capacity",
        "the provider",
        f"{_daily('capacity_w * fee_per_mw_day / 1000000')} - (mean_price >= scarcity_price"
        " && injected_wh < capacity_w * duration_s / 3600"
        " ? (capacity_w * duration_s / 3600 - injected_wh) * penalty / 1000000 : 0)",
        {"capacity_w": 1_000_000, "fee_per_mw_day": 150_000_000, "penalty": 500_000_000, "scarcity_price": 200_000_000},
        pays="capacity_w * fee_per_mw_day * duration_s / day_s"
        " - (mean_price >= scarcity_price ? max(capacity_w * duration_s - injected_wh, 0) * penalty : 0)",
        quantities={
            "capacity_w": "1 MW",
            "fee_per_mw_day": "150 EUR/MW",
            "penalty": "500 EUR/MWh",
            "scarcity_price": "200 EUR/MWh",
        },
    ),
    "community": Template(
        "Neighbours share their community's generation in proportion to consumption, at an agreed price. Each"
        " member's terms list that member's meter first, then the meters of all other members.",
        "the member",
        "the community",
        "group_withdrawn_wh == 0 || group_injected_wh == 0 ? 0 : "
        "(withdrawn_wh * (group_injected_wh < group_withdrawn_wh ? group_injected_wh : group_withdrawn_wh)"
        " / group_withdrawn_wh - injected_wh * (group_injected_wh < group_withdrawn_wh ? group_injected_wh"
        " : group_withdrawn_wh) / group_injected_wh) * (shared_price - price) / 1000000",
        {"shared_price": 70_000_000},
        covers_ppm=1_000_000,
        pays="group_withdrawn_wh == 0 || group_injected_wh == 0 ? 0 : min(group_injected_wh, group_withdrawn_wh)"
        " * (withdrawn_wh / group_withdrawn_wh - injected_wh / group_injected_wh) * (shared_price - price)",
        quantities={"shared_price": "70 EUR/MWh"},
    ),
    "community_fixed": Template(
        "A member gets a fixed share of a common plant's generation, up to the member's consumption in each interval.",
        "the member",
        "the owner of the plant",
        "(withdrawn_wh < group_injected_wh * share_ppm / 1000000 ? withdrawn_wh"
        " : group_injected_wh * share_ppm / 1000000) * (shared_price - bus_price) / 1000000",
        {"share_ppm": 250_000, "shared_price": 70_000_000},
        covers_ppm=1_000_000,
        keys={"resources": "[load-101, roof-7]  # the meters of the member and of the plant"},
        pays="min(withdrawn_wh, group_injected_wh * share_ppm) * (shared_price - bus_price)",
        quantities={"share_ppm": "25 %", "shared_price": "70 EUR/MWh"},
    ),
    "community_ranked": Template(
        "Members share a common plant in order of rank. Each gets the generation left over by higher-ranked members.",
        "the member",
        "the owner of the plant",
        "(group_injected_wh >= group_withdrawn_wh ? withdrawn_wh"
        " : group_withdrawn_wh - group_injected_wh >= withdrawn_wh ? 0"
        " : withdrawn_wh + group_injected_wh - group_withdrawn_wh) * (shared_price - bus_price) / 1000000",
        {"shared_price": 70_000_000},
        covers_ppm=1_000_000,
        keys={"resources": "[load-101, roof-7, load-102]  # the member, the plant, and the members that come first"},
        pays="min(withdrawn_wh, max(withdrawn_wh + group_injected_wh - group_withdrawn_wh, 0))"
        " * (shared_price - bus_price)",
        quantities={"shared_price": "70 EUR/MWh"},
    ),
    "demand_response": Template(
        "An event: a premium for each unit of energy that a customer saves compared with earlier days, up to the"
        " requested power. The customer also avoids paying the market price for that energy.",
        "whoever calls the event",
        "the customer",
        "withdrawn_wh >= baseline_wh ? 0 : (baseline_wh - withdrawn_wh < wanted_w * duration_s / 3600"
        " ? baseline_wh - withdrawn_wh : wanted_w * duration_s / 3600) * premium / 1000000",
        {"premium": 100_000_000, "wanted_w": 2_000},
        baseline_days=5,
        keys={
            "ends": "2030-01-01T03:00:00+00:00",
            "noticed": "2030-01-01T00:00:00+00:00  # when the customer hears of the event",
        },
        pays="min(max(baseline_wh - withdrawn_wh, 0), wanted_w * duration_s) * premium",
        quantities={"premium": "100 EUR/MWh", "wanted_w": "2 kW"},
    ),
}
