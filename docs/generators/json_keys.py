"""The keys that commands print with `--json`. `tests/docs/test_reference.py` compares them with real output."""

from __future__ import annotations

from docs.generators.text import code_list, table

_DIAGNOSTICS = {"diagnostics warnings": "All [diagnostics](diagnostics.md), and their texts."}
KEYS = {
    "clear": {
        "version seed asset case time convention relaxed_minimum": "The input. `time` is null without series.",
        "objective production_cost gap gap_relative co2_t_per_h": "The costs and the emission per hour.",
        "rounds regions bytes bytes_setup bytes_by_sender seconds gate_closure_seconds": "The effort of the coupling. "
        "`bytes_setup` has the boundary equivalents, and `seconds` counts the slowest region of each step.",
        "disclosed_share": "The share of offers that were published.",
        "lmp_min lmp_weighted lmp_max lmp_mean": "The prices over all buses.",
        "by_region": "These four, with `name`, `carrier`, `buses`, `bytes_sent`, `supply_mw`, `demand_mw`, "
        "`net_position_mw`, `loss_mw` and `priced_mw`, which is the weight of the region's price.",
        "totals": "The [figures](#figures) of the whole interval.",
        "congested limits": "The binding branches, dearest first, and the binding interfaces. Each has `name`, "
        "`shadow_price`, `flow_mw` and `limit_mw`.",
        "loss_mw loss_surplus": "The produced losses, and what their prices collect beyond their cost.",
        "links shed curtailed violations": "Lists of `name` and `mw`. Links have `flow_mw` instead.",
        "overloads": "The overloaded branches, largest first: `branch`, `from_bus`, `to_bus`, `outage`, `flow_mw`, "
        "`limit_mw` and `excess_mw`.",
        "penalties": "The money per hour for `shed`, `curtailed` and `violated` power.",
        "dispatch flows outages": "Lists with the columns of [the files of `couple`](#the-folder-of-couple).",
        "prices plan": "The same, with `--prices` and with `--commitment`.",
        "security": "With `--security`: the `verdict`, `statement`, `is_secure`, `findings`, `reasons` and "
        "`violations`. It also counts `outages`, `secured`, `secured_lines`, `splitting`, `cutting_off_demand`, "
        "`unrated` and `unmonitored`.",
        "own_lmp pickup_shares": "With secured units or links: their own prices, and the shares in lost power.",
        "ac ac_buses ac_branches": "With `--ac`: the verdict as for `report`, and the rows of these two tables.",
        "central": "With `--check`: the central `objective`, its `seconds`, and the `relative_difference`, which is "
        "positive if coupling costs more.",
        "saved": "With a saved dispatch: its `flows`, `overloads`, `security` and `ac`. `left_out` has the outages "
        "that split the grid. `redispatch` has each unit's `saved_mw` and `change_mw`, and `by_region` has `up_mw` "
        "and `down_mw`.",
        **_DIAGNOSTICS,
    },
    "couple": {
        "folder case convention intervals hours": "The input.",
        "objective production_cost penalties co2_t loss_mwh loss_surplus missing_mwh spilled_mwh": "The sums.",
        "totals": "The [figures](#figures), as a study has them.",
        "bytes bytes_setup seconds rounds_mean rounds_max one_round_share disclosed_share": "The effort.",
        "gap_max gap_relative_max lmp_min lmp_max": "The extremes of all intervals.",
        "region_lmp_weighted region_lmp_mean": "The mean prices by region.",
        "tie_bound_hours": "The hours in which any tie-line binds.",
        "tie_hours outage_hours limit_hours": "The hours at a limit, by tie-line, by outage and by interface.",
        "curtailed_mwh shed_mwh violation_mwh": "The energy by unit, by bus and by limit.",
        "commitment": "The limits that relaxed minimums break: `below_minimum_unit_hours` out of "
        "`running_unit_hours`, and `ramp_breaches`, with a `note`.",
        "day_ahead": "With `--commitment`: `days`, `starts`, `switching_cost`, `side_payments`, `broken_limits`, "
        "`bytes` and `real_time`. Each of the `plans` has `time`, `hours`, `cost` and its lower `bound`.",
        "interval_results": "For each interval: `time`, `duration_s`, `weight_h`, `stores`, and the results as in "
        "`clear`. Grids with controls add `taps`, `reactive_power` and `phase_shifts`.",
        **_DIAGNOSTICS,
    },
    "report": {
        "report tables": "The path of the page, and the number of rows in each table.",
        "currency totals regions": "The [figures](#figures), in total and by region.",
        "verified checks failures": "The verdict, the result of each [check](#checks), and the failed conditions.",
        "unchecked unseen_regions on_trust": "What was not checked, the regions without a ledger here, and the files "
        "that no ledger binds.",
        "tolerated_faults": "The number of faulty validators that every chain tolerates.",
        "joint_optimum": "The proof from the hubs' ledgers: its `claim`, `failures`, `proven_intervals`, "
        "`gap_micro_per_h` and `unchecked_hubs`. `audit` has it too. With `committee`, `run` has it as `member_proof`.",
        "security": "Null, or the security check as in `clear`.",
        "ac": "Null, or the AC check: `verdict`, `statement`, `within_limits`, `intact_fails`, `converged`, "
        "`not_converged`, `loss_mwh`, `lowest_voltage_pu`, `highest_voltage_pu`, `highest_loading`, `solved_outages`, "
        "`failed_outages`, `findings`, `reasons`, `assumptions` and `guesses`.",
        "notes": "The texts of the diagnostics that only state a default or a method.",
        **_DIAGNOSTICS,
    },
    "benefit": {
        "study currency start hours": "The name, and the studied period.",
        "folder page": "The output folder, and its page.",
        "benefit benefit_error errors": "The fall of the total cost, [its error](#the-error-of-a-saving), and that "
        "error by source.",
        "doubt": "A sentence if the benefit is within its error, and otherwise null.",
        "take_out": "True if the case has the project, and the `changes` take it out.",
        "sampled_hours is_scaled": "The real length of typical days, and whether less than a year was simulated.",
        "regions": "The gains of `consumers`, `producers`, `stores` and `congestion_rent` in each region.",
        "assets": "For each entry of `changes`: `energy_mwh`, `utilization`, the `full_hours` at a limit, and "
        "`earnings`. A changed element counts with its whole size.",
        "effects": "Figures such as `co2_t`, each with `without`, `with` and `change`.",
        "years regions_by_year weights": "The benefit, the gains and the probability of each weather year.",
        "sizing": "With candidates: the content of `sizing.json`.",
        "appraisal": "With `--investment`: the costs, `yearly_benefit`, `net_present_value` and `benefit_cost_ratio`, "
        "with their errors.",
        "diagnostics notes warnings": "All diagnostics, the assumptions, and the warnings of `both` studies or of "
        "only the one `without` or `with` the project.",
    },
    "adequacy": {
        "name seed samples hours weather_years": "The input. `hours` is the mean length of the weather years.",
        "lole_h eens_mwh": "The mean hours with a shortage in any region, and the mean unserved energy.",
        "alone_lole_h alone_eens_mwh": "The same without lines and links between regions.",
        "lole_h_error eens_mwh_error alone_lole_h_error alone_eens_mwh_error": "Their standard errors.",
        "samples_with_shortage": "The number of samples on which these figures rest.",
        "lole_h_by_month lole_h_by_hour": "`lole_h` in 12 months and in 24 hours of the day, on the case's clock.",
        "regions": "The figures above by region.",
        "cleared_intervals": "The intervals of a sample that the screen could not rule out.",
        **_DIAGNOSTICS,
    },
    "invoice": {
        "month currency ledger": "The period, the currency, and the ledger's file.",
        "final": "False with `--preview`, or if a strict run has written only drafts.",
        "invoices": "The period's valid invoices, old and new, with the keys of the next table.",
        "credit_notes": "Its credit notes. They have the same keys, with negative quantities and amounts.",
        "outdated": "The other periods that need a run, each with `month`, `problem` and the `changes` to accounts.",
        **_DIAGNOSTICS,
    },
    "invoice-entry": {
        "customer number file draft": "The customer's id, the invoice's number, its page, and the page of a draft.",
        "total vat vat_by_rate": "The amount, the VAT in it, and each rate's `percent`, `net` and `vat`.",
        "paid due customer_owes": "The deducted payments, the rest of the total, and the account over all periods.",
        "new estimated": "Whether this run has issued it, and whether it has estimates.",
        "cancels replaces": "The number of the invoice that it cancels or replaces.",
        "from_grid_kwh from_community_kwh from_contract_kwh to_grid_kwh to_community_kwh to_contract_kwh": "The "
        "energy by its origin and destination.",
        "saved": "Only with sales or contracts: what they have saved against the tariff, with VAT.",
        "lines": "Each has `item`, `name`, `meter`, `terms`, `when`, `from`, `until`, `price`, `amount` and "
        "`vat_percent`. Its quantity is `days`, `months`, `kw`, or `kwh` with `estimated_kwh`. It may have a "
        "`formula`.",
    },
    "send": {
        "batch": "The folder of the batch, or null if nothing is new.",
        "emails to_print bank_files": "The paths of its files.",
        "orders pending cancelled": "The new, waiting and cancelled bank orders. Each has `customer`, `date`, "
        "`reference`, `file`, `invoices` and `amount`, which is negative for a transfer.",
        **_DIAGNOSTICS,
    },
}
"""For each kind of object: groups of keys with their meaning, as Markdown."""


def json_tables() -> dict[str, str]:
    """Return the table of each kind of object."""
    return {
        f"json-{name}": table(["Key", "Meaning"], ([code_list(keys.split()), text] for keys, text in rows.items()))
        for name, rows in KEYS.items()
    }
