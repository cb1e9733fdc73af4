"""The upkeep of money, meters, forecasts and the grid, with the commands of the guides."""

from __future__ import annotations

import json
from functools import partial

from benchmarks.week.commands import edited, gridaccord, write_yaml
from benchmarks.week.founding import TERMS, prepare_parts, write_lines
from benchmarks.week.noon_grid import REGISTER_END_WH
from benchmarks.week.operators import Operators
from coordinator.market.offers import MICRO
from examples.unattended.files import ORGANIZATIONS, REGIONS, iso_time, write_forecasts
from examples.unattended.physics import DAY_S, HARBOUR, HYDRO, SQUARE

FORECAST_DAYS = 45
_PAYOUT_MICRO = 100 * MICRO
_NEW_REGISTER_WH = 3000
_TYPING_ERROR_WH = 100_000


def renew_forecasts(operators: Operators) -> None:
    write_forecasts(operators.folder, range(operators.today_s, operators.today_s + FORECAST_DAYS * DAY_S, DAY_S))


def settle_at_bank(operators: Operators) -> None:
    """Let each region record the payments that it gets, as a region or as an owner."""
    transfers = []
    for region in REGIONS:
        for statement in json.loads(operators.command("bank statement", region, "--json"))["statements"]:
            transfers += [
                (region, due) for due in statement["to_pay"] if due["payee"] in (region, f"{region}:{region}")
            ]
    for region, due in transfers:
        parties = ("--from", due["payer"], "--to", due["payee"])
        amount = f"{due['amount_micro'] / MICRO:.2f}"
        operators.command("bank record", region, *parties, "--amount", amount, "--reference", due["reference"])
        operators.credited_micro[due["payer"]] += due["amount_micro"]
        operators.credited_micro[due["payee"]] -= due["amount_micro"]


def pay_out_surplus(operators: Operators) -> None:
    operators.signal("town", "surplus", {"amount": _PAYOUT_MICRO})
    operators.credited_micro["town:town"] += _PAYOUT_MICRO


def raise_limit(operators: Operators) -> None:
    limit = "150000 EUR"
    operators.signal("hub", "region", {"name": "town", "limits": {"EUR": limit}, "openers": ["town"]})
    operators.signal("town", "credit_limit", {"owner": "neutral", "asset": "EUR", "limit": limit})


def change_rules(operators: Operators) -> None:
    operators.signal("hub", "coupling_rules", {"round_limit": 30})
    operators.signal("town", "interval_rules", {"billing_delay_s": 3600})


def announce_grid_work(operators: Operators) -> None:
    """Derate a tie-line for a day. It still carries all that the market wants."""
    file = operators.folder / "repair.yaml"
    write_yaml(file, {"name": "repair", "branches": [{"id": "north", "rating_a_mw": 4}]})
    operators.command("grid change", "upland", file)
    operators.tomorrow.append(partial(operators.command, "grid withdraw", "upland", "repair"))


def connect_resource(operators: Operators) -> None:
    connection = ("--bus", "square", "--kind", "solar", "--injects-mw", 0.1, "--chain", "town")
    operators.command("contract connect", "town", "unit-roof", *connection)


def agree_on_new_terms(operators: Operators) -> None:
    """Rebuild a tie-line that is never full."""
    write_lines(operators.folder, north_mw=6)
    with edited(operators.folder / TERMS) as terms:
        terms["intervals"]["opens"] = iso_time(operators.today_s + DAY_S)
    parts = prepare_parts(operators.folder)
    for organization in ORGANIZATIONS:
        operators.command("amend", organization, *parts)


def state_rollover(operators: Operators) -> None:
    file = operators.folder / "town.yaml"
    with edited(file) as settings:
        settings["devices"][SQUARE]["meters"]["withdrawn"]["rollover_wh"] = REGISTER_END_WH
    gridaccord("gateway", file, "--check")
    with operators.gateway_restarted("town"):
        operators.grid.rolls_over = True


def restart_gateway(operators: Operators) -> None:
    with operators.gateway_restarted("coast"):
        operators.sleep(2)


def replace_meter_keys(operators: Operators) -> None:
    with operators.gateway_restarted("upland", has_new_keys=True):
        operators.sleep(1)


def exchange_meter(operators: Operators) -> None:
    """Exchange a meter, and record that a day late. Meanwhile, the node holds its reading back."""
    grid = operators.grid
    grid.advance(operators.clock.now_s())
    registers = ("--old", f"{round(grid.withdrawn_wh[HARBOUR])}Wh", "--new", f"{_NEW_REGISTER_WH}Wh")
    grid.withdrawn_wh[HARBOUR] = _NEW_REGISTER_WH
    event = (f"{HARBOUR}.withdrawn", "--at", iso_time(grid.now_s), *registers, "--reason", "calibration")
    operators.tomorrow.append(partial(operators.command, "readings exchange", "coast", *event))


def correct_reading(operators: Operators) -> None:
    """Enter a wrong register for the end of the last interval, and then the right register."""
    grid = operators.grid
    true_wh = round(grid.injected_wh[HYDRO] - grid.powers_w()[HYDRO] * (grid.now_s - operators.today_s) / 3600)
    for register_wh in (true_wh - _TYPING_ERROR_WH, true_wh):
        reading = ("--at", iso_time(operators.today_s), "--register", f"{register_wh}Wh", "--reason", "photo")
        operators.command("readings correct", "upland", f"{HYDRO}.injected", *reading)
        operators.watch()
