"""The section `intervals` of a consortium file.

intervals:
  grid: ../rts_gmlc/2020-01-27       # a MATPOWER file or a folder of CSV files, relative to this file
  regions: area                      # how to divide the grid: `area`, a number of regions, or a CSV file.
                                     # Each region needs a chain of the same name
  asset: EUR
  opens: 2020-01-27T00:00:00+00:00   # start of the first interval
  duration_s: 3600
  timing: auto                       # derive the omitted deadlines from `duration_s`
  gate_closure_s: 900                # gates close this many seconds before an interval (but see `stepper`)
  billing_delay_s: 3600              # the bill waits this long for missing meter readings
  opening_s: 30                      # owners must reveal their sealed offers within this time after gate closure
  unopened_penalty: 1000000000       # paid by an owner that does not reveal its offers, in micro-units
  stepper: alpha                     # a participant that closes the gates by hand, or one per region: {"1": alpha}
  owners: {"1": alpha, "2": beta}    # owner of each region's resources; default: the first organization
  grace_s: 1209600                   # a contract ends if one side does not pay for this many seconds
  collateral: 1000000000000          # each region must set this aside to trade with others, in micro-units
  resources:                         # additional resources, such as storage
    - {name: battery-101, bus: "101", kind: battery}
  connections:                       # limits of offers and readings; default: a unit's rating, none for the others
    load-101: {withdraws_mw: 120, injects_mw: 0}
  renewable_kinds: [wind, solar]     # kinds of units that get certificates of origin; default: `RENEWABLE_KINDS`
  contracts: []                      # initial contracts, in the file format of `gridaccord contract propose`
  fallback: zero_exchange            # an excluded region stops importing and exporting; by default, it is `held`
  suspension_price: 80000000         # micro-units per MWh while a region is not coupled; default: its usual price
  tie_meters:                        # meters decide what has flowed between regions; by default, their bills do
    tolerance_wh: 1000               # the mean of two readings counts if they differ by at most this,
    tolerance_per_mille: 10          # plus this share of the larger one
    disagreement: schedule           # if they differ more, the bills decide; or mean, smaller, larger, from_end, to_end
    patience_s: 600                  # a region waits this long for its own missing readings
    collateral: 100000000000         # additional free collateral that a region needs to be coupled
  suspects:                          # rules for meters that seem to under-report, judging by the feeder meter
    substitute: feeder               # suspects pay for the unaccounted energy; alternatives: schedule, reading
    unaccounted: everyone            # without a suspect, all customers of the feeder pay; alternative: operator
    accredited: [delta]              # participants whose check meters override suspected meters
  least_score: 200                   # owners with a lower score cannot sell energy

"""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import (
    AliasChoices,
    AwareDatetime,
    Field,
    ValidationInfo,
    field_validator,
    model_validator,
)

from coordinator.interval.chain.region import sealing
from coordinator.interval.statements.changes import (
    BILLING_DELAY_MAX_S,
    GATE_CLOSURE_MAX_S,
    SUSPENSION_PRICE_MAX,
)
from coordinator.node.setup.timing import DEFAULT_DURATION_S, with_derived_times
from coordinator.settings.amounts import micro_units, with_agreed_prices
from coordinator.settings.chains import (
    Blocks,
    Micro,
    OptionalLimits,
    OutageList,
    Seconds,
    SuspectSettings,
    TieTolerance,
)
from coordinator.settings.contract_file import ContractTerms
from coordinator.settings.security import BranchList, EmergencyFactor, Kilovolts, Penalty
from gridaccord_base.settings import File, Name, Strict
from topology.grid import Convention

RENEWABLE_KINDS = ("wind", "solar", "pv", "rtpv", "csp", "hydro", "biomass", "geothermal")


class ExtraResource(Strict):
    """A resource that the grid files do not contain."""

    name: str
    bus: str
    kind: Annotated[str, Field(min_length=1)] = "generator"
    """Groups resources in the report: wind, battery, load, ..."""
    owner: Name | None = None
    """Default: the owner of the region's resources."""
    agent: Name | None = None
    """A participant that makes the offers for the owner."""


class Connection(Strict):
    """The most power that a resource's connection to the grid can carry."""

    withdraws_mw: Annotated[float, Field(ge=0)] | None = None
    """The most power that the resource can take from the grid."""
    injects_mw: Annotated[float, Field(ge=0)] | None = None
    """The most power that the resource can feed into the grid."""
    is_demand: bool | None = None
    """False if its withdrawals share no uplift, reserve or losses. Default: false for battery, storage and tank."""


class TieMeters(TieTolerance):
    """How metered exchange over tie-lines is settled between regions."""

    disagreement: Literal["mean", "smaller", "larger", "from_end", "to_end", "schedule"] = "schedule"
    """The energy that counts if the readings differ by more than the tolerance. With `schedule`, neither reading
    counts, and the regions' bills decide."""
    patience_s: Seconds = Field(default=600, validation_alias=AliasChoices("patience_s", "blocks"))
    """Seconds that a region waits for its own missing readings before it declares the others. A lone reading counts at
    once, and readings can be corrected until `late_limit_s`."""
    collateral: Micro = 0
    """Free collateral that a region needs to be coupled, beyond `intervals.collateral`. It is not locked."""
    unbilled_per_mille: Annotated[int, Field(ge=0, le=1000)] = 80
    """The allowance for grid losses, in thousandths of the energy that passes through a region. The hub compares the
    region's billed energy with its tie-line readings, and reports any difference that exceeds the allowance."""

    def section(self) -> dict[str, object]:
        """Return the section for the hub. It omits the default share, and so equals one from before version 10."""
        is_default = self.tolerance_per_mille == TieTolerance().tolerance_per_mille
        return self.model_dump(exclude={"tolerance_per_mille"} if is_default else None)


class IntervalSettings(Strict):
    """The section `intervals` of a consortium file."""

    grid: File | None = None
    """The grid of all regions, for `init`. Leave it out if each region prepares its own part."""
    regions: str = "area"
    asset: str = "EUR"
    opens: AwareDatetime
    """The start of the first interval, with its offset from UTC. For `amend`, this is the first under the new terms."""
    duration_s: Seconds = DEFAULT_DURATION_S
    timing: Literal["fixed", "auto"] = "fixed"
    """With `auto`, the deadlines that you omit follow from `duration_s`, for a market by the clock. With `fixed`, they
    have their defaults."""
    gate_closure_s: Annotated[int, Field(ge=0, le=GATE_CLOSURE_MAX_S)] = 0
    billing_delay_s: Annotated[int, Field(ge=0, le=BILLING_DELAY_MAX_S)] = 3600
    """How long a bill waits for missing meter readings after its interval ends. Later readings correct the bill."""
    opening_s: Seconds = 30
    """Owners must reveal their sealed offers within this many seconds after gate closure."""
    unopened_penalty: Micro = sealing.DEFAULT_PENALTY
    """Penalty for an owner that does not reveal its sealed offers for an interval, such as `500 EUR`. If the key is
    left out, the penalty is 10 units per MW of the owner's resources and hour, and the default is only its cap."""
    stepper: Name | dict[str, Name] | None = None
    owners: dict[str, Name] = Field(default_factory=dict)
    resources: tuple[ExtraResource, ...] = ()
    renewable_kinds: tuple[str, ...] = RENEWABLE_KINDS
    """Kinds of units that get certificates of origin for their energy."""
    storage_loss_percent: Annotated[int, Field(ge=0, le=100)] = 15
    """A store loses this share of its certificates of origin between charging and discharging."""
    contracts: tuple[ContractTerms, ...] = ()
    """Contracts that are in force from the beginning."""
    fallback: Literal["zero_exchange", "held"] | None = None
    """The exchange of an excluded region. With `held`, it keeps its day-ahead schedule, or else the last exchange that
    it agreed to. The default is `held`, except in a `tree`."""
    suspension_price: Annotated[int, Field(ge=0, le=SUSPENSION_PRICE_MAX)] = 0
    """The price of electricity while a region is not coupled, in micro-units per MWh. Give
    `suspension_price_per_mwh` instead, such as 80. With 0, it is the region's median price of the day before."""
    tie_meters: TieMeters | None = None
    collateral: Micro = 10**12
    step_s: Seconds = Field(default=60, validation_alias=AliasChoices("step_s", "step_blocks"))
    absent_s: Seconds = Field(default=20, validation_alias=AliasChoices("absent_s", "absent_blocks"))
    round_limit: Blocks = 20
    session_intervals: Blocks = 96
    imbalance_spread: Annotated[int, Field(ge=0)] = 0
    grace_s: Annotated[int, Field(ge=0, le=31_536_000)] = 14 * 86_400
    """Seconds after which a contract ends if one side does not pay."""
    recovery_threshold: Micro = 10**6
    """If a region's neutral account is short by more than this amount, the region's resources share the deficit."""
    suspects: SuspectSettings | None = SuspectSettings()
    least_score: Annotated[int, Field(ge=0, le=1000)] = 200
    """Owners with a lower score cannot sell energy."""
    price_seed: Annotated[str, Field(pattern="^[0-9a-f]{64}$")] | None = None
    """New chains ignore this key."""
    connections: dict[str, Connection] = Field(default_factory=dict)
    """Limits by resource. By default, a unit of the grid has its rating in both directions; others have no limit."""
    convention: Convention | None = None
    """The DC model: `matpower` or `pglib`. Without this key, the case has its own."""
    security: OutageList = ()
    """The outages that every dispatch survives: `n-1` for each electric branch, or a list of branch ids.

    The list may also have `units`, `links`, `unit-ID` and `link-ID`. Units must then state their `pickup_share`.
    """
    monitored: BranchList = ()
    """With `security`, only these branches have limits after an outage. By default, all have."""
    monitored_from_kv: Kilovolts | None = None
    """With `security`, monitors only the branches with at least this voltage at both ends, and those in `monitored`."""
    emergency_factor: EmergencyFactor | None = None
    """With `security`, a branch without an emergency rating may carry its normal rating times this after an outage."""
    value_of_lost_load: Penalty | None = None
    """The penalty for each MWh of shed demand or curtailed fixed power. Without this key, it is 10,000."""
    violation_price: Penalty | None = None
    """The penalty for each MWh beyond a limit. It may be the lower of the two. Without this key, it is 100,000."""
    allow_unread: bool = False
    """Whether the grid is read even if a part of it that changes active power cannot be."""
    losses: bool = False
    """Whether the market produces the losses of lines, and includes them in prices."""
    voltage: bool = False
    """Whether the market keeps the voltages and currents of feeders within their limits."""
    connection_limits: OptionalLimits = None
    """Gives each connection in a feeder an export and an import limit with its schedule. It needs `voltage`."""
    split_loads: bool = False
    """Whether a fixed battery or roof beside a load is a resource of its own, with its own reactive power."""

    @model_validator(mode="before")
    @classmethod
    def _derive_times(cls, given: object) -> object:
        return with_derived_times(given) if isinstance(given, dict) and given.get("timing") == "auto" else given

    @model_validator(mode="before")
    @classmethod
    def _convert_prices(cls, given: object) -> object:
        """Turn prices per MWh into the agreed integers, so that both forms give the same terms."""
        return with_agreed_prices(given) if isinstance(given, dict) else given

    @field_validator("tie_meters", mode="before")
    @classmethod
    def _convert_collateral(cls, given: object, info: ValidationInfo) -> object:
        if not isinstance(given, dict) or "collateral" not in given:
            return given
        return given | {"collateral": micro_units(given["collateral"], info.data.get("asset"))}
