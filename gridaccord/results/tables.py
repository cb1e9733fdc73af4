"""The tables of a run. Units and meanings of the columns go into the files, the report and the documentation."""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import dataclass

import pyarrow as pa

from gridaccord.figures.columns import Column
from gridaccord_base.release import release
from topology.grid import LOAD_SITE

Cell = str | int | float | bool | list[str] | None
Row = Sequence[Cell]

_TEXT, _WHOLE, _REAL, _FLAG = pa.string(), pa.int64(), pa.float64(), pa.bool_()
_TIME, _NAMES = pa.timestamp("ms", tz="UTC"), pa.list_(pa.string())


@dataclass(frozen=True, slots=True)
class Table:
    """A table with its columns in order. `row` says what one row stands for, such as "interval and bus"."""

    name: str
    row: str
    columns: tuple[Column, ...]

    @property
    def fields(self) -> pa.Schema:
        """The columns, with units and meanings as metadata."""
        return pa.schema(
            pa.field(column.name, column.type, metadata={"unit": column.unit, "description": column.meaning})
            for column in self.columns
        )

    @property
    def schema(self) -> pa.Schema:
        """The schema of a file. It names the release, for which a process must read all its source."""
        return self.fields.with_metadata({"description": f"a row for {self.row}", "gridaccord": release()})


_INTERVAL = Column("interval", _TIME, "UTC", "start of the market interval")
_REGION = Column("region", _TEXT, "", "name of the region")
_RESOURCE = Column("resource", _TEXT, "", "unit, load or store as registered on the region's chain")
_KIND = Column(
    "kind", _TEXT, "", "kind of resource, such as load, battery or wind; the case files define the kinds of units"
)
_BUS = Column("bus", _TEXT, "", "bus of the grid")
_OWNER = Column("owner", _TEXT, "", "organization that receives the resource's bills")
_BRANCH = (
    Column("branch", _TEXT, "", "id of the branch"),
    Column("from_bus", _TEXT, "", "bus where positive flow starts"),
    Column("to_bus", _TEXT, "", "bus where positive flow ends"),
)
_FLOW = (
    Column("flow_mw", _REAL, "MW", "DC power flow caused by all schedules; positive towards to_bus"),
    Column("limit_mw", _REAL, "MW", "limit in the direction of the flow; null if there is none"),
    Column("binding", _FLAG, "", "whether a higher limit would lower the cost"),
    Column("shadow_price_eur_per_mwh", _REAL, "EUR/MWh", "saving if the limit were 1 MW higher; never negative"),
)
_LMP = Column("lmp_eur_per_mwh", _REAL, "EUR/MWh", "locational marginal price at the bus; positive: consumers pay")
_MICRO = "micro-units"

PRICES = Table(
    "prices",
    "interval and bus",
    (
        _INTERVAL,
        _REGION,
        _BUS,
        Column("carrier", _TEXT, "", "the carrier of the bus, such as electricity or heat"),
        _LMP,
        Column(
            "energy_eur_per_mwh", _REAL, "EUR/MWh", "energy part of the LMP: the price at the AC component's first bus"
        ),
        Column(
            "congestion_eur_per_mwh",
            _REAL,
            "EUR/MWh",
            "part of the LMP caused by full lines, also after outages: the LMP less the other three parts",
        ),
        Column(
            "loss_eur_per_mwh", _REAL, "EUR/MWh", "part of the LMP that pays for marginal losses; 0 without `losses`"
        ),
        Column("voltage_eur_per_mwh", _REAL, "EUR/MWh", "part of the LMP caused by voltages; 0 without `voltage`"),
    ),
)
REGIONS = Table(
    "regions",
    "interval and region, for electricity",
    (
        _INTERVAL,
        _REGION,
        Column(
            "lmp_weighted_eur_per_mwh",
            _REAL,
            "EUR/MWh",
            "demand-weighted average LMP; null if the region has no scheduled resources for electricity",
        ),
        Column("lmp_min_eur_per_mwh", _REAL, "EUR/MWh", "lowest LMP of its buses"),
        Column("lmp_max_eur_per_mwh", _REAL, "EUR/MWh", "highest LMP of its buses"),
        Column("demand_mw", _REAL, "MW", "demand that is served, without stores that charge to inject later"),
        Column("loss_mw", _REAL, "MW", "produced losses of its lines, and of its halves of tie-lines"),
        Column(
            "loss_refund_eur", _REAL, "EUR", "surplus of loss prices that its consumers got back with the first bill"
        ),
    ),
)
_CARRIER = Column("carrier", _TEXT, "", "form of energy, such as electricity or heat")
CARRIERS = Table(
    "carriers",
    "interval, region and carrier, if the grid has carriers besides electricity",
    (
        _INTERVAL,
        _REGION,
        _CARRIER,
        Column("unit", _TEXT, "", "the carrier's unit of measure: MWh, unless the case sets another, such as m3"),
        Column("mwh_per_unit", _REAL, "MWh", "MWh in one unit of measure; all other tables use MW and MWh"),
        Column(
            "price_eur_per_unit", _REAL, "EUR/unit", "demand-weighted average LMP; the plain mean if there is no demand"
        ),
        Column("demand_per_h", _REAL, "units/h", "demand that is served, excluding converters, batteries and tanks"),
    ),
)
BALANCES = Table(
    "balances",
    "interval, region, carrier and kind of resource, if the grid has carriers besides electricity",
    (
        _INTERVAL,
        _REGION,
        _CARRIER,
        Column("role", _TEXT, "", "supply, demand, conversion or storage"),
        _KIND,
        Column("power_mw", _REAL, "MW", "scheduled injection into the carrier; negative: withdrawal"),
    ),
)
COUPLING = Table(
    "coupling",
    "interval and variant (trade on or off, converters on or off), if the grid has carriers besides electricity."
    " The variants ignore stores and faults",
    (
        _INTERVAL,
        Column("regions_coupled", _FLAG, "", "whether lines, pipes and links between regions carry energy"),
        Column("carriers_coupled", _FLAG, "", "whether converters between carriers run"),
        Column(
            "cost_eur_per_h", _REAL, "EUR/h", "cost without penalties; null if this variant has no feasible dispatch"
        ),
        Column("shed_mw", _REAL, "MW", "demand of all carriers that could not be served"),
    ),
)
OFFERS = Table(
    "offers",
    "interval, resource and step of its offer",
    (
        _INTERVAL,
        _REGION,
        _RESOURCE,
        _BUS,
        _KIND,
        Column("step", _WHOLE, "", "number of the offer step, in order of price; step 0 is the fixed injection"),
        Column("power_mw", _REAL, "MW", "power of the offer step; in step 0, a negative power is a fixed withdrawal"),
        Column("price_eur_per_mwh", _REAL, "EUR/MWh", "price of the offer step; null for the fixed injection"),
    ),
)
DISPATCH = Table(
    "dispatch",
    "interval and scheduled resource",
    (
        _INTERVAL,
        _REGION,
        _RESOURCE,
        _BUS,
        _KIND,
        _OWNER,
        Column("power_mw", _REAL, "MW", "scheduled injection; negative: withdrawal"),
        Column("lowest_mw", _REAL, "MW", "lowest possible injection: 0, or negative if the resource can withdraw"),
        Column("highest_mw", _REAL, "MW", "highest injection within the offer"),
        _LMP,
        Column(
            "profit_eur_per_h",
            _REAL,
            "EUR/h",
            "revenue of a unit at this LMP, less its true cost; null for loads and stores, or if the cost is unknown",
        ),
        Column("alone", _FLAG, "", "whether the region cleared its own market"),
    ),
)
CONNECTION_LIMITS = Table(
    "connection_limits",
    "interval and connection in a feeder, with the key `connection_limits`",
    (
        _INTERVAL,
        _REGION,
        Column("connection", _TEXT, "", "the resources of one owner at one bus, joined with +"),
        _BUS,
        _OWNER,
        Column("power_mw", _REAL, "MW", "scheduled net injection of these resources"),
        Column("export_limit_mw", _REAL, "MW", "most that they may inject together"),
        Column("import_limit_mw", _REAL, "MW", "most that they may withdraw together"),
        Column("beyond_mw", _REAL, "MW", "part of the schedule that the limits do not allow"),
        Column("below_floor", _FLAG, "", "whether a limit is below its floor, because the floor is not safe"),
    ),
)
VOLTAGES = Table(
    "voltages",
    "interval and bus of a feeder, with the key `voltage`; the head of each feeder comes first",
    (
        _INTERVAL,
        _REGION,
        Column("feeder", _TEXT, "", "the feeder's first bus after its head"),
        _BUS,
        Column("voltage_pu", _REAL, "pu", "the voltage that the schedule states"),
        Column("min_voltage_pu", _REAL, "pu", "lower limit; null for the head"),
        Column("max_voltage_pu", _REAL, "pu", "upper limit; null for the head"),
    ),
)
FLOWS = Table(
    "flows",
    "interval and branch",
    (_INTERVAL, *_BRANCH, Column("region", _TEXT, "", "region of the branch; null for a tie-line"), *_FLOW),
)
TIE_LINES = Table(
    "tie_lines",
    "interval and tie-line",
    (
        _INTERVAL,
        *_BRANCH,
        Column("from_region", _TEXT, "", "region of from_bus"),
        Column("to_region", _TEXT, "", "region of to_bus"),
        Column(
            "metered_from_mwh",
            _REAL,
            "MWh",
            "energy that from_region exported on this line, according to its own meter; null if there is no reading",
        ),
        Column("metered_to_mwh", _REAL, "MWh", "energy that to_region imported on this line, by its own meter"),
        Column("disputed", _FLAG, "", "whether the two readings differ by more than the agreed tolerance"),
        Column(
            "disputed_eur",
            _REAL,
            "EUR",
            "difference between the two readings, valued at the agreed price; null: not disputed, or not coupled",
        ),
        Column(
            "suspect", _TEXT, "", "region whose reading contradicts its other meters; null: not disputed, or unclear"
        ),
        *_FLOW,
        Column(
            "rent_micro",
            _WHOLE,
            _MICRO,
            "congestion rent of the interval; null without coupling, or if the tie-line is out of service",
        ),
        Column("rent_eur", _REAL, "EUR", "the same in EUR"),
    ),
)
SETTLEMENTS = Table(
    "settlements",
    "amount that a party receives or pays, by interval, version and reason",
    (
        _INTERVAL,
        Column(
            "reason",
            _TEXT,
            "",
            "why the amount is due: energy, loop_flow, interface_share, links, room_transfer, positions, rounding,"
            " deviation, deviation_rent, losses, uplift, reserve, shipments, exchange, room, bills, day_ahead, or"
            " feeder for both of these to a bidding feeder. If the reason ends in _leg, the row is one payment of a"
            " netting between regions. owed is what the nettings have yet to pay at the end",
        ),
        Column("party", _TEXT, "", "region or owner that receives the amount"),
        Column("region", _TEXT, "", "region or group on whose chain the money moves; hub for the hub's own accounts"),
        Column(
            "counterparty",
            _TEXT,
            "",
            "the other side: interconnection (all regions), netting, or neutral (the region's neutral account)",
        ),
        Column("amount_micro", _WHOLE, _MICRO, "amount that the party receives; negative if it pays"),
        Column("amount_eur", _REAL, "EUR", "the same in EUR"),
        Column(
            "settlement",
            _TEXT,
            "",
            "id of the netting (height/index), after the name of a group if it has one; only in _leg rows",
        ),
        Column("outcome", _TEXT, "", "commit (paid), abort (cancelled) or open (undecided); only in _leg rows"),
        Column(
            "version",
            _WHOLE,
            "",
            "version of the settlement between regions: 0 for the transfer. A later one has only the differences",
        ),
        Column(
            "cause",
            _TEXT,
            "",
            "cause of the version: agreement, bills, correction, tie meters, shared costs, larger group or deadline",
        ),
        Column("declared_by", _TEXT, "", "region or group whose declaration has caused the version"),
        Column("posted_by", _TEXT, "", "hub or group that has numbered the version; null for the transfer"),
        Column("duration_s", _WHOLE, "s", "length of the interval, or of the day whose uplift the version shares"),
        Column("energy_mwh", _REAL, "MWh", "export beyond the schedule that the row pays for; only for deviation"),
    ),
)
BILLS = Table(
    "bills",
    "interval, resource and version of its bill",
    (
        _INTERVAL,
        _REGION,
        _RESOURCE,
        _KIND,
        _OWNER,
        Column("version", _WHOLE, "", "number of the version: 1 for the first bill, one more for each correction"),
        Column("scheduled_mwh", _REAL, "MWh", "scheduled injection; negative: withdrawal"),
        Column("metered_mwh", _REAL, "MWh", "metered injection; negative: withdrawal"),
        Column("substituted", _FLAG, "", "whether an estimate replaces a missing or suspected reading"),
        Column("suspected", _FLAG, "", "whether the region's validators suspected a meter of the resource"),
        _LMP,
        Column("credit_micro", _WHOLE, _MICRO, "amount that the resource receives for the interval in this version"),
        Column("credit_eur", _REAL, "EUR", "the same in EUR"),
        Column("paid_micro", _WHOLE, _MICRO, "amount that this version pays: the change since the previous version"),
        Column("billed_at", _TIME, "UTC", "time of the block with the bill"),
        Column("height", _WHOLE, "", "height of that block on the region's chain"),
    ),
)
CONTRACTS = Table(
    "contracts",
    "contract and each interval in which it made a payment",
    (
        _INTERVAL,
        _REGION,
        Column("contract", _TEXT, "", "name of the contract"),
        Column("payer", _TEXT, "", "participant that pays, unless the amount is negative"),
        Column("payee", _TEXT, "", "participant that is paid, unless the amount is negative"),
        _RESOURCE,
        Column(
            "paid_micro", _WHOLE, _MICRO, "amount that the payer paid for the interval; negative if it received money"
        ),
        Column("paid_eur", _REAL, "EUR", "the same in EUR"),
    ),
)
RESPONSES = Table(
    "responses",
    "interval and customer of a demand response event",
    (
        _INTERVAL,
        _REGION,
        Column("event", _TEXT, "", "name of the event's contract"),
        Column("customer", _TEXT, "", "participant that gets the premium"),
        _RESOURCE,
        Column("baseline_mwh", _REAL, "MWh", "energy that the customer usually withdraws at this time"),
        Column("withdrawn_mwh", _REAL, "MWh", "energy that the customer actually withdrew"),
        Column("saved_eur", _REAL, "EUR", "baseline_mwh less withdrawn_mwh, valued at the customer's LMP"),
        Column("premium_eur", _REAL, "EUR", "premium that the customer received on top of saved_eur"),
    ),
)
CERTIFICATES = Table(
    "certificates_of_origin",
    "interval, renewable unit and certificate holder",
    (
        _INTERVAL,
        _REGION,
        _RESOURCE,
        Column("kind", _TEXT, "", "kind of the unit"),
        Column("owner", _TEXT, "", "participant that holds the certificates"),
        Column("held_mwh", _REAL, "MWh", "certificates that the owner has not yet sold or used"),
    ),
)
MISFITS = Table(
    "misfits",
    "interval and place whose readings are inconsistent with the region's grid",
    (
        _INTERVAL,
        _REGION,
        Column(
            "place",
            _TEXT,
            "",
            "where the readings disagree: a feeder meter, a tie-line, `grid` (a whole island) or `bills` (all bills)",
        ),
        _BUS,
        Column("missing_mwh", _REAL, "MWh", "energy unaccounted for, after losses; negative for a surplus"),
        Column("significance", _REAL, "", "missing_mwh, in standard deviations of normal metering error"),
        Column(
            "blame",
            _TEXT,
            "",
            "likely cause: `feeder meter`, `households`, `silent meters`, `own end` or `other end`; null if unclear",
        ),
    ),
)
SUSPECTS = Table(
    "suspects",
    "meter that shows too little energy over the whole run; a row may also stand for all household meters at a bus",
    (
        _REGION,
        _BUS,
        Column("device", _TEXT, "", "household's meter; null for the sum of all households at the bus"),
        Column("missing_share", _REAL, "", "share of the true energy that the meter failed to count"),
        Column("missing_mwh", _REAL, "MWh", "energy that the meter failed to count"),
        Column("significance", _REAL, "", "missing energy, in standard deviations of normal metering error"),
        Column("missing_eur", _REAL, "EUR", "value of the missing energy at the households' average price"),
        Column(
            "billed_from",
            _TIME,
            "UTC",
            "first interval whose bills treat the meter as suspected; null if there is none",
        ),
    ),
)
SCORES = Table(
    "scores",
    "owner in a region; each resource of the owner also has a row",
    (
        _REGION,
        _OWNER,
        Column("resource", _TEXT, "", "the resource with this score; null if it is the owner's score"),
        Column("score", _WHOLE, "", "share of energy that was delivered, measured and paid as agreed, in thousandths"),
    ),
)
BLOCKS = Table(
    "blocks",
    "final block after genesis",
    (
        Column("chain", _TEXT, "", "name of the chain"),
        Column("height", _WHOLE, "", "height of the block"),
        Column("view", _WHOLE, "", "consensus view of the block; null if it has no certificate of its own"),
        Column("epoch", _WHOLE, "", "epoch of the block"),
        Column("time", _TIME, "UTC", "time in the block's header"),
        Column("transactions", _WHOLE, "", "transactions in the block"),
        Column("rejected", _WHOLE, "", "transactions in the block that were not carried out"),
        Column("payload_bytes", _WHOLE, "bytes", "size of the transactions"),
        Column("signers", _NAMES, "", "signers of the block's certificate; null if it has no certificate of its own"),
        Column("digest", _TEXT, "", "digest of the header, hexadecimal"),
    ),
)
ROUNDS = Table(
    "rounds",
    "message about an interval on the hub's chain",
    (
        _INTERVAL,
        Column("attempt", _WHOLE, "", "attempt to agree, from 0; a restart or a region's exclusion begins a new one"),
        Column("round", _WHOLE, "", "round of the attempt; 0 before the first round"),
        Column("step", _TEXT, "", "commit, submit, result, inject, state, vote, decision, schedule, ties, ..."),
        Column("sender", _TEXT, "", "region or group that sent the message, or hub"),
        Column("size_bytes", _WHOLE, "bytes", "size of the message, without its proof"),
        Column("time", _TIME, "UTC", "time of the hub's block"),
        Column("height", _WHOLE, "", "height of the hub's block"),
    ),
)
FAULTS = Table(
    "faults",
    "fault or recovery event in the run",
    (
        Column("time", _TIME, "UTC", "time of the event"),
        Column("elapsed_s", _REAL, "s", "time since the run was started or resumed"),
        Column(
            "kind",
            _TEXT,
            "",
            "fault, recovered, balanced, refused_readings, refused_dispatch, curve_missing, bills_open,"
            " validators_absent or ledgers_left",
        ),
        Column("fault", _TEXT, "", "kind of the fault in the scenario; null for other events"),
        Column("interval", _TIME, "UTC", "interval of the event; null if the event has no interval"),
        Column("target", _TEXT, "", "organization, region, tie-line, device or resource of the event"),
        Column("detail", _TEXT, "", "all other fields of the event, as JSON"),
    ),
)
PRODUCTION = (
    Column(
        "production_cost_eur_per_h",
        _REAL,
        "EUR/h",
        "cost of the energy that units produced; penalties and the bids of stores do not count",
    ),
    Column(
        "flexed_cost_eur_per_h", _REAL, "EUR/h", "value of the demand that customers gave up because of high prices"
    ),
    Column("stored_value_eur_per_h", _REAL, "EUR/h", "change in the value of stored energy; null if unknown"),
    Column("shed_mw", _REAL, "MW", "demand that was not served"),
    Column("curtailed_mw", _REAL, "MW", "power that the figure `curtailed_mwh` counts"),
)
"""The columns for an interval's costs, shed demand and curtailment. They are null until every region has a schedule."""
PRODUCTION_FIGURES = ("production_cost", "flexed_cost", "stored_value", "shed_mwh", "curtailed_mwh")
"""The figures that these columns have per hour."""
INTERVALS = Table(
    "intervals",
    "interval that the hub has ended",
    (
        _INTERVAL,
        Column(
            "case_time", _TEXT, "", "start in the time zone of the case, with its UTC offset; null without events.jsonl"
        ),
        Column("duration_s", _WHOLE, "s", "length of the interval"),
        Column("coupled", _FLAG, "", "whether regions were cleared together"),
        Column("excluded", _NAMES, "", "excluded regions, which cleared their own markets"),
        Column("attempts", _WHOLE, "", "number of attempts to agree"),
        Column("rounds", _WHOLE, "", "rounds of the last attempt"),
        Column("message_bytes", _WHOLE, "bytes", "size of all messages on the hub's chain"),
        Column("objective_eur_per_h", _REAL, "EUR/h", "sum of accepted bids; null without coupling"),
        Column("gap_eur_per_h", _REAL, "EUR/h", "the objective is proven to be at most this far from the optimum"),
        *PRODUCTION,
        Column("gate_closed_at", _TIME, "UTC", "time of the earliest gate closure in any region"),
        Column("agreed_at", _TIME, "UTC", "time of the hub's decision; null without coupling"),
        Column("ended_at", _TIME, "UTC", "time at which the hub finished its work on the interval"),
        Column("scheduled_at", _TIME, "UTC", "time by which all regions had their schedules; null until then"),
        Column("billed_at", _TIME, "UTC", "time by which all regions had billed the interval; null until then"),
        Column(
            "offers_s", _REAL, "s", "time that the slowest region took to submit its offers; null without events.jsonl"
        ),
        Column(
            "coupling_s",
            _REAL,
            "s",
            "time that the slowest region waited for its schedule after submitting offers; null without events.jsonl",
        ),
        Column(
            "dispatch_s",
            _REAL,
            "s",
            "time that the slowest region's devices took to obey their schedules; null without events.jsonl",
        ),
        Column(
            "readings_s",
            _REAL,
            "s",
            "time that the slowest region took to put its readings on the chain; null without events.jsonl",
        ),
    ),
)
CHAINS = Table(
    "chains",
    "chain of the organization whose ledgers were read",
    (
        Column("chain", _TEXT, "", "name of the chain"),
        Column("role", _TEXT, "", "hub, group, region, or feeder for a region that bids in a parent"),
        Column("chain_id", _TEXT, "", "id of the chain, a hash over its genesis document, hexadecimal"),
        Column("organization", _TEXT, "", "organization whose ledger was read"),
        Column("height", _WHOLE, "", "height of the last block"),
        Column("tip", _TEXT, "", "digest of the last block's header, hexadecimal"),
        Column("valid", _FLAG, "", "whether the audit from genesis passed"),
        Column("finding", _TEXT, "", "first error that the audit found; null if there is none"),
        Column("blocks", _WHOLE, "", "blocks that the audit verified"),
        Column("transactions", _WHOLE, "", "transactions that the audit verified"),
        Column("certificates", _WHOLE, "", "certificates that the audit verified"),
        Column("readings", _WHOLE, "", "readings that the audit verified, with their devices' signatures"),
        Column("agreeing", _NAMES, "", "organizations whose ledgers have the same blocks, as far as they go"),
        Column("common_height", _WHOLE, "", "greatest height that all copies in the folder have reached"),
    ),
)
CHECKS = Table(
    "checks",
    "check of the independent verification",
    (
        Column("check", _TEXT, "", "name of the check"),
        Column("checked", _WHOLE, "", "number of conditions that were checked"),
        Column("failures", _WHOLE, "", "number of conditions that do not hold"),
        Column("worst", _REAL, "as unit says", "largest deviation"),
        Column("tolerance", _REAL, "as unit says", "largest deviation that is accepted"),
        Column("unit", _TEXT, "", "unit of the columns worst and tolerance"),
    ),
)
FAILURES = Table(
    "failures",
    "condition that does not hold",
    (
        Column("check", _TEXT, "", "name of the check"),
        _INTERVAL,
        _REGION,
        Column("element", _TEXT, "", "resource, branch, bus, chain or organization"),
        Column("problem", _TEXT, "", "description of the failure"),
    ),
)
TABLES = (
    INTERVALS,
    REGIONS,
    PRICES,
    CARRIERS,
    BALANCES,
    COUPLING,
    OFFERS,
    DISPATCH,
    CONNECTION_LIMITS,
    VOLTAGES,
    FLOWS,
    TIE_LINES,
    SETTLEMENTS,
    BILLS,
    CONTRACTS,
    RESPONSES,
    CERTIFICATES,
    MISFITS,
    SUSPECTS,
    SCORES,
    BLOCKS,
    ROUNDS,
    FAULTS,
)
"""The tables that follow from a run's ledgers and events."""
ROOM_OF = "room of "
OUTAGES = Table(
    "outages",
    "interval and limit that binds after an outage",
    (
        _INTERVAL,
        Column("outage", _TEXT, "", "id of the branch that fails, `unit-ID`, `link-ID`, or the outage's name"),
        Column("branch", _TEXT, "", "id of the branch that is then full, or `room of unit-ID` for a responder"),
        Column("factor", _REAL, "per unit", "share of the failing branch's flow that moves to the full branch"),
        Column("flow_mw", _REAL, "MW", "flow of the full branch after the outage, or the responder's pick-up"),
        Column("limit_mw", _REAL, "MW", "its emergency rating, or its room"),
        Column("shadow_price_eur_per_mwh", _REAL, "EUR/MWh", "saving per hour if this rating were 1 MW higher"),
        Column(
            "outage_cost_eur",
            _REAL,
            "EUR",
            "saving in the interval if the market ignored this outage alone, with the same offers. Only the outage's"
            " first row has it, and only the 12 outages with the highest shadow prices",
        ),
    ),
)
LIMITS = Table(
    "limits",
    "interval and limit on a sum of flows, a voltage or a current that binds",
    (
        _INTERVAL,
        Column("kind", _TEXT, "", "kind of the limit, such as `interface`, `voltage` or `current`"),
        Column("name", _TEXT, "", "id of the limit"),
        Column("flow_mw", _REAL, "MW", "the weighted sum of flows"),
        Column("limit_mw", _REAL, "MW", "the limit that binds, with its sign"),
        Column("shadow_price_eur_per_mwh", _REAL, "EUR/MWh", "saving per hour if this limit were 1 MW wider"),
        Column("overload_mw", _REAL, "MW", "how far the flow exceeds the limit"),
    ),
)
PROOFS = (CHAINS, CHECKS, FAILURES, OUTAGES, LIMITS)
"""The tables of the verification."""
AC_TABLES = (
    Table(
        "ac_intervals",
        "interval of the AC check",
        (
            _INTERVAL,
            Column("converged", _FLAG, "", "whether the AC power flow found a solution; if not, all numbers are null"),
            Column("problem", _TEXT, "", "why the solver stopped without a solution"),
            Column("loss_mw", _REAL, "MW", "losses of all branches"),
            Column("lowest_voltage_pu", _REAL, "per unit", "lowest voltage of all buses"),
            Column("highest_voltage_pu", _REAL, "per unit", "highest voltage of all buses"),
            Column("highest_loading", _REAL, "per unit", "highest loading of all branches with a rating"),
            Column("violated_buses", _WHOLE, "", "number of buses with a voltage outside their limits"),
            Column("violated_branches", _WHOLE, "", "number of branches above their rating"),
            Column("doubtful_buses", _WHOLE, "", "number of the violated buses that break only a guessed limit"),
        ),
    ),
    Table(
        "ac_buses",
        "converged interval and bus, in islands with branches and power",
        (
            _INTERVAL,
            _BUS,
            Column("voltage_pu", _REAL, "per unit", "magnitude of the voltage"),
            Column("min_voltage_pu", _REAL, "per unit", "lower limit of the voltage"),
            Column("max_voltage_pu", _REAL, "per unit", "upper limit of the voltage"),
            Column("supplied_mvar", _REAL, "Mvar", "reactive power that the units at the bus supply"),
            Column("violated", _FLAG, "", "whether the voltage is more than 0.0001 per unit outside its limits"),
        ),
    ),
    Table(
        "ac_branches",
        "converged interval and branch in service, in islands with power",
        (
            _INTERVAL,
            *_BRANCH,
            Column("flow_mw", _REAL, "MW", "active power that enters at from_bus"),
            Column("flow_mvar", _REAL, "Mvar", "reactive power that enters at from_bus"),
            Column("loss_mw", _REAL, "MW", "active power that the branch loses"),
            Column("apparent_mva", _REAL, "MVA", "apparent power at the end where it is higher"),
            Column("loading", _REAL, "per unit", "highest current over the rated one; null if that is unlimited or 0"),
            Column("violated", _FLAG, "", "whether the current is more than 0.1 % above the rated one"),
        ),
    ),
    Table(
        "ac_assumptions",
        "assumption of the AC check",
        (
            Column("assumption", _TEXT, "", "what was assumed"),
            Column("is_guess", _FLAG, "", "whether it stands in for data that the verdict needs"),
        ),
    ),
)
"""The tables that a run has only after an AC check."""
AC_OUTAGES = Table(
    "ac_outages",
    "interval of the AC check and secured outage",
    (
        _INTERVAL,
        Column("outage", _TEXT, "", "id of the outage"),
        Column("violated", _FLAG, "", "whether a limit is broken after it, or the power flow has no solution"),
        Column("description", _TEXT, "", "the worst branch and the worst bus, in words"),
        Column("lowest_voltage_pu", _REAL, "per unit", "lowest voltage of all buses"),
        Column("highest_voltage_pu", _REAL, "per unit", "highest voltage of all buses"),
        Column("highest_loading", _REAL, "per unit", "highest current of a monitored branch over its emergency rating"),
    ),
)
SECURITY_TABLES = (
    Table(
        "security_intervals",
        "interval of the security check, with the key `security`",
        (
            _INTERVAL,
            Column("outages", _WHOLE, "", "number of outages that were checked"),
            Column("secured", _WHOLE, "", "number of these that the market secures"),
            Column("cutting_off_demand", _WHOLE, "", "number of outages that disconnect demand from the grid"),
            Column("unrated", _WHOLE, "", "number of monitored branches without any rating, apart from bus couplers"),
            Column("unmonitored", _WHOLE, "", "number of branches that are not monitored after an outage"),
            Column("secured_lines", _WHOLE, "", "number of secured outages in which only branches fail"),
            Column("splitting", _WHOLE, "", "number of selected outages that split the grid, and are not secured"),
        ),
    ),
    Table(
        "security_violations",
        "interval, outage and branch that the security check finds overloaded",
        (
            _INTERVAL,
            Column("outage", _TEXT, "", "id of the outage; empty for the intact grid"),
            Column("secured", _FLAG, "", "false if the market leaves this outage out"),
            Column("branch", _TEXT, "", "id of the overloaded branch; empty if the row is about missing power"),
            Column("flow_mw", _REAL, "MW", "flow of the branch after the outage"),
            Column("limit_mw", _REAL, "MW", "its limit in that direction"),
            Column("excess_mw", _REAL, "MW", "the overload, or the power that no running unit can pick up"),
            Column("description", _TEXT, "", "the branch, its buses and the outage, by their names"),
        ),
    ),
)
DAY_AHEAD_TABLES = (
    Table(
        "commitment",
        "planned interval and unit or store",
        (
            _INTERVAL,
            _REGION,
            _RESOURCE,
            _KIND,
            Column("on", _FLAG, "", "whether the plan has the unit running; null for a store"),
            Column("starts", _FLAG, "", "whether the unit starts. With day-ahead prices, the schedules decide this"),
            Column("planned_mw", _REAL, "MW", "injection that the plan expects"),
            Column("reserve_mw", _REAL, "MW", "power that the unit holds back as reserve"),
            Column("lowest_mw", _REAL, "MW", "bottom of the band in which it may offer; null with day-ahead prices"),
            Column("highest_mw", _REAL, "MW", "top of that band"),
            Column("scheduled_mw", _REAL, "MW", "injection that the market scheduled; null without a schedule"),
            Column("switching_cost_eur", _REAL, "EUR", "cost of a start or stop in this interval"),
            Column("released", _FLAG, "", "whether it had been released from the plan"),
        ),
    ),
    Table(
        "side_payments",
        "paid day and planned unit, or paid day and consumer",
        (
            Column("day", _TIME, "UTC", "start of the plan's first interval"),
            _REGION,
            _OWNER,
            Column("resource", _TEXT, "", "the unit; null for a consumer, whose row covers all its resources"),
            Column("cost_eur", _REAL, "EUR", "registered cost of the unit's starts, stops and schedules"),
            Column("revenue_eur", _REAL, "EUR", "value of the unit's schedules, and of its positions and reserves"),
            Column("withdrawn_mwh", _REAL, "MWh", "energy that the consumer withdrew, as first billed"),
            Column("amount_micro", _WHOLE, _MICRO, "what the owner receives; negative for a consumer"),
            Column("amount_eur", _REAL, "EUR", "the same amount in EUR"),
        ),
    ),
)
"""The tables that a run has only with a day-ahead plan."""
WARNINGS = Table(
    "warnings",
    "warning about the results",
    (
        Column("kind", _TEXT, "", "kind of the warning, such as `shed`, `missing`, `ramp`, `price_cap` or `deficit`"),
        Column("first_interval", _TIME, "UTC", "start of the first interval that it covers"),
        Column("last_interval", _TIME, "UTC", "start of the last one"),
        Column("intervals", _WHOLE, "", "number of intervals that it covers"),
        Column("text", _TEXT, "", "the warning, with its cause"),
    ),
)
FIGURE_VALUES = Table(
    "figures",
    "interval, region and figure",
    (
        _INTERVAL,
        Column("region", _TEXT, "", "name of the region; null for a figure that only the whole system has"),
        Column("figure", _TEXT, "", "name of the figure, such as `total_cost`"),
        Column("value", _REAL, "", "its value according to the schedules; null if unknown"),
        Column("unit", _TEXT, "", "its unit, with the market's asset as the currency"),
    ),
)
MEASURED = (
    Column("finality_median_s", _REAL, "s", "median time from building a block to its finality, at its leader"),
    Column("finality_p99_s", _REAL, "s", "99th percentile of the time to finality"),
    Column(
        "payment_median_s", _REAL, "s", "median time from gate closure to the block in which a region pays its bills"
    ),
    Column("payment_p99_s", _REAL, "s", "99th percentile of the time to payment"),
    Column("trading_s", _REAL, "s", "time from the opening of the first interval to the last bill, without pauses"),
    Column("blocks", _WHOLE, "", "blocks that became final during trading_s"),
    Column("transactions", _WHOLE, "", "transactions in those blocks"),
    Column("readings", _WHOLE, "", "meter readings in those blocks"),
    Column("transactions_per_s", _REAL, "1/s", "transactions / trading_s; null on the simulated network"),
    Column("readings_per_s", _REAL, "1/s", "readings / trading_s; null on the simulated network"),
    Column("messages", _WHOLE, "", "messages that nodes sent to each other, once for each recipient"),
    Column("messages_per_block", _REAL, "", "messages / blocks"),
    Column("votes_per_block", _REAL, "", "messages of the kinds proposal, notarize and finalize / blocks"),
    Column("sent_mb", _REAL, "MB", "size of the messages, without frames and TLS"),
    Column("cpu_s", _REAL, "s", "CPU time of the validators' processes; null for a chain, and in one process"),
    Column("memory_mb", _REAL, "MB", "sum of the largest resident memory of each process of validators"),
    Column("disk_mb", _REAL, "MB", "size of the validators' files of chains"),
    Column("network", _TEXT, "", "`real`, or `simulated`: its times are virtual, and computing takes none of them"),
    Column("latency_median_s", _REAL, "s", "median time from submitting a transaction to its finality, at that node"),
    Column("latency_p99_s", _REAL, "s", "99th percentile of the latency of transactions"),
)
"""What a run measures about itself. A sweep with chains has the same columns."""
PERFORMANCE = Table(
    "performance",
    "run, chain and organization; measured, not verified",
    (
        Column("scope", _TEXT, "", "run, chain or organization"),
        Column("name", _TEXT, "", "name of the chain or organization; null for the run"),
        *MEASURED,
        Column("shared_process", _TEXT, "", "Ray actors that nodes shared; each node has a part of their usage"),
    ),
)
MESSAGES = Table(
    "messages",
    "organization, chain and kind of message; measured, not verified",
    (
        Column("organization", _TEXT, "", "organization that sent the messages"),
        Column("chain", _TEXT, "", "name of the chain; null for the kind signature"),
        Column(
            "kind",
            _TEXT,
            "",
            "proposal, payload, the votes notarize, finalize and nullify, repair (greetings, requests and"
            " certificates), transaction, readings, signature (of statements between chains), or with `committee`,"
            " block (for a follower)",
        ),
        Column("messages", _WHOLE, "", "number of messages, once for each recipient that was connected"),
        Column("size_bytes", _WHOLE, "bytes", "their size, without frames and TLS"),
    ),
)
LATENCIES = Table(
    "latencies",
    "transaction that became final while the run traded; measured, not verified",
    (
        Column("chain", _TEXT, "", "name of the chain"),
        Column("height", _WHOLE, "", "height of its block"),
        Column("place", _WHOLE, "", "its place in the block, from 0"),
        Column("kind", _TEXT, "", "kind of the transaction, such as statement or readings"),
        Column("organization", _TEXT, "", "organization whose node got it first"),
        Column("submitted_at", _TIME, "UTC", "time at which that node got it"),
        Column("latency_s", _REAL, "s", "time until that node had it in a final block"),
    ),
)
FEEDER_DETAILS = (
    Table(
        "feeder_curves",
        "interval and step of the curve of a feeder, with the key `bid_in_parent`",
        (
            _INTERVAL,
            _REGION,
            Column("step", _WHOLE, "", "number of the step, in order of price; step 0 is the export at any price"),
            Column("power_mw", _REAL, "MW", "export that the step adds; in step 0, a negative power is an import"),
            Column("price_eur_per_mwh", _REAL, "EUR/MWh", "price of the step at the head; null in step 0"),
        ),
    ),
    Table(
        "feeder_currents",
        "interval and rated branch of a feeder, with the keys `bid_in_parent` and `voltage`",
        (
            _INTERVAL,
            _REGION,
            _BRANCH[0],
            Column("current_mva", _REAL, "MVA", "the higher current of its two ends, as power at nominal voltage"),
            Column("rating_mva", _REAL, "MVA", "the limit of that current"),
        ),
    ),
)
"""The manifest and `report --json` do not count the rows of these tables, so that they keep their released keys."""
OPTIONAL_TABLES = (
    FIGURE_VALUES,
    Table(
        "links",
        "coupled interval and controllable link",
        (
            _INTERVAL,
            Column("link", _TEXT, "", "id of the link; a link with losses has `ID:back` for its reverse direction"),
            Column("from_bus", _TEXT, "", "bus where positive flow starts; null without the ledger of its region"),
            Column("to_bus", _TEXT, "", "bus where positive flow ends; null without the ledger of its region"),
            Column("from_region", _TEXT, "", "region of from_bus"),
            Column("to_region", _TEXT, "", "region of to_bus"),
            Column("flow_mw", _REAL, "MW", "agreed flow, before losses; positive towards to_bus"),
            *_FLOW[1:],
        ),
    ),
    Table(
        "bidding_feeders",
        "interval and feeder that bids in its parent, with the key `bid_in_parent`",
        (
            _INTERVAL,
            _REGION,
            Column("parent", _TEXT, "", "region in which it bids"),
            Column("head", _TEXT, "", "bus of the parent on which it hangs"),
            Column("lowest_mw", _REAL, "MW", "lowest export of its curve; 0 if the parent had no curve"),
            Column("highest_mw", _REAL, "MW", "highest export of its curve"),
            Column("instructed_mw", _REAL, "MW", "export that the parent has scheduled; negative: import"),
            Column("lmp_eur_per_mwh", _REAL, "EUR/MWh", "the parent's LMP at the head"),
            Column("export_mw", _REAL, "MW", "export of its own schedule, after losses; null without that schedule"),
            Column("followed", _FLAG, "", "whether it has divided its instruction; null without its ledger"),
            Column("proven", _FLAG, "", "whether it and all feeders below it have signed the gap of a cleared curve"),
            Column("gap_eur_per_h", _REAL, "EUR/h", "most that it and the feeders below it could have earned more"),
            Column("metered_mwh", _REAL, "MWh", "export by the parent's latest bill; null until then"),
            Column("credit_micro", _WHOLE, _MICRO, "amount that it receives by this bill"),
        ),
    ),
    *FEEDER_DETAILS,
    Table(
        "remittances",
        "interval and payment to a participant of another chain, with the key `bid_in_parent`",
        (
            _INTERVAL,
            Column("payer", _TEXT, "", "participant that pays"),
            Column("payer_address", _TEXT, "", "its region, and then any feeders below that, such as south/village"),
            Column("payee", _TEXT, "", "participant that is paid"),
            Column("payee_address", _TEXT, "", "the same for the payee"),
            Column("contract", _TEXT, "", "name of the contract; null for a plain payment"),
            Column("amount_micro", _WHOLE, _MICRO, "amount; always positive"),
            Column("paid", _FLAG, "", "whether the payer has paid; false while a side of the contract owes money"),
        ),
    ),
    Table(
        "positions",
        "interval and resource in the day-ahead market",
        (
            _INTERVAL,
            _REGION,
            _RESOURCE,
            _BUS,
            _KIND,
            Column("position_mw", _REAL, "MW", "injection that it has sold a day ahead; negative if it has bought"),
            Column("up_mw", _REAL, "MW", "its award of upward reserve"),
            Column("down_mw", _REAL, "MW", "its award of downward reserve"),
            Column("price_eur_per_mwh", _REAL, "EUR/MWh", "day-ahead price at its bus"),
            Column("cost_eur_per_h", _REAL, "EUR/h", "cost of its planned production, starts and demand response"),
            Column(
                "day_ahead_eur", _REAL, "EUR", "what it receives for the position; null until paid, or if it lapsed"
            ),
            Column("bought_back_eur", _REAL, "EUR", "the position at the real-time price, which offsets its bill"),
            Column("reserve_eur", _REAL, "EUR", "what it receives for its awards"),
            Column("reserve_charge_eur", _REAL, "EUR", "its share of the cost of reserves; never positive"),
            Column("amount_micro", _WHOLE, _MICRO, "the sum of these four amounts, which it receives besides its bill"),
        ),
    ),
    Table(
        "reserves",
        "interval, region and product of reserve",
        (
            _INTERVAL,
            _REGION,
            Column("product", _TEXT, "", "name of the requirement"),
            Column("is_down", _FLAG, "", "whether it is downward reserve"),
            Column("required_mw", _REAL, "MW", "the region's part of the requirement"),
            Column("held_mw", _REAL, "MW", "the awards in the region that count for it"),
            Column("price_eur_per_mwh", _REAL, "EUR/MWh", "what a MW earns in an hour"),
        ),
    ),
    Table(
        "forecasts",
        "interval and load or unit with a series, if the run has day-ahead prices",
        (
            _INTERVAL,
            _REGION,
            _RESOURCE,
            _KIND,
            Column("forecast_mw", _REAL, "MW", "demand or available power that the day-ahead market expected"),
            Column("actual_mw", _REAL, "MW", "demand or available power in real time"),
        ),
    ),
    Table(
        "pickup_shares",
        "interval and unit that picks up lost power, if `security` has units or links and the folder has all regions",
        (
            _INTERVAL,
            _REGION,
            _RESOURCE,
            Column("share", _REAL, "", "its share in the pick-up; the shares of an interval sum to 1"),
            Column("max_mw", _REAL, "MW", "the highest power that it may have after an outage"),
        ),
    ),
    Table(
        "taps",
        "interval and tap changer in a feeder, with the key `voltage`",
        (_INTERVAL, _REGION, _BRANCH[0], Column("position", _REAL, "", "the position that the schedule states")),
    ),
    Table(
        "reactive_power",
        "interval and resource in a feeder that varies its reactive power, with the key `voltage`",
        (
            _INTERVAL,
            _REGION,
            _RESOURCE,
            Column("reactive_mvar", _REAL, "Mvar", "the injection that the schedule states"),
            Column("is_set_point", _FLAG, "", "whether the market chose it. Otherwise the resource's own control does"),
        ),
    ),
    Table(
        "emissions",
        "interval and unit that emits",
        (_INTERVAL, _REGION, _RESOURCE, Column("co2_t", _REAL, "t", "CO2 that its schedule emits")),
    ),
    Table(
        "stores",
        "interval and store whose limits the run's folder has",
        (
            _INTERVAL,
            _REGION,
            _RESOURCE,
            _KIND,
            Column("stored_mwh", _REAL, "MWh", "level at the end of the interval, according to the schedules"),
            Column("spilled_mwh", _REAL, "MWh", "energy that did not fit into the store"),
            Column("missing_mwh", _REAL, "MWh", "energy that its owner newly lacked in this interval"),
            Column(
                "energy_value_eur_per_mwh",
                _REAL,
                "EUR/MWh",
                "value of stored energy in the store planner; null without one",
            ),
        ),
    ),
    *SECURITY_TABLES,
    AC_OUTAGES,
    WARNINGS,
    PERFORMANCE,
    MESSAGES,
    LATENCIES,
)
"""A run has each of these tables only if it has rows for it."""


_PLACE_OF_ELEMENT = {
    table.name: [column.name for column in table.columns].index(element)
    for table, element in ((PRICES, "bus"), (VOLTAGES, "bus"), (FLOWS, "branch"))
}


def is_of_added_site(table: str, row: Row, terminals: Container[str]) -> bool:
    """Return whether a row is about the bus or the branch of a load site or a terminal, which tables leave out."""
    element = str(row[_PLACE_OF_ELEMENT[table]]) if table in _PLACE_OF_ELEMENT else ""
    return element.endswith(LOAD_SITE) or element in terminals
