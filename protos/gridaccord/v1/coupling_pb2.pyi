from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class MarketRun(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MARKET_RUN_UNSPECIFIED: _ClassVar[MarketRun]
    MARKET_RUN_DAY_AHEAD: _ClassVar[MarketRun]
    MARKET_RUN_INTRADAY: _ClassVar[MarketRun]
    MARKET_RUN_REAL_TIME: _ClassVar[MarketRun]
MARKET_RUN_UNSPECIFIED: MarketRun
MARKET_RUN_DAY_AHEAD: MarketRun
MARKET_RUN_INTRADAY: MarketRun
MARKET_RUN_REAL_TIME: MarketRun

class Interval(_message.Message):
    __slots__ = ("start_s", "duration_s", "run")
    START_S_FIELD_NUMBER: _ClassVar[int]
    DURATION_S_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    start_s: int
    duration_s: int
    run: MarketRun
    def __init__(self, start_s: _Optional[int] = ..., duration_s: _Optional[int] = ..., run: _Optional[_Union[MarketRun, str]] = ...) -> None: ...

class Scope(_message.Message):
    __slots__ = ("carrier", "asset", "topology_id", "region")
    CARRIER_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    TOPOLOGY_ID_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    carrier: str
    asset: str
    topology_id: bytes
    region: int
    def __init__(self, carrier: _Optional[str] = ..., asset: _Optional[str] = ..., topology_id: _Optional[bytes] = ..., region: _Optional[int] = ...) -> None: ...

class BoundaryEquivalent(_message.Message):
    __slots__ = ("scope", "boundary_bus", "internal_component", "laplacian_fine", "topology_root", "topology_size", "link_end", "loss_bus", "sum_row_fine", "states_rows", "mean_demand_w", "has_plant")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    BOUNDARY_BUS_FIELD_NUMBER: _ClassVar[int]
    INTERNAL_COMPONENT_FIELD_NUMBER: _ClassVar[int]
    LAPLACIAN_FINE_FIELD_NUMBER: _ClassVar[int]
    TOPOLOGY_ROOT_FIELD_NUMBER: _ClassVar[int]
    TOPOLOGY_SIZE_FIELD_NUMBER: _ClassVar[int]
    LINK_END_FIELD_NUMBER: _ClassVar[int]
    LOSS_BUS_FIELD_NUMBER: _ClassVar[int]
    SUM_ROW_FINE_FIELD_NUMBER: _ClassVar[int]
    STATES_ROWS_FIELD_NUMBER: _ClassVar[int]
    MEAN_DEMAND_W_FIELD_NUMBER: _ClassVar[int]
    HAS_PLANT_FIELD_NUMBER: _ClassVar[int]
    scope: Scope
    boundary_bus: _containers.RepeatedScalarFieldContainer[str]
    internal_component: _containers.RepeatedScalarFieldContainer[int]
    laplacian_fine: _containers.RepeatedScalarFieldContainer[int]
    topology_root: bytes
    topology_size: int
    link_end: _containers.RepeatedCompositeFieldContainer[LinkEnd]
    loss_bus: _containers.RepeatedScalarFieldContainer[int]
    sum_row_fine: _containers.RepeatedScalarFieldContainer[int]
    states_rows: bool
    mean_demand_w: _containers.RepeatedScalarFieldContainer[int]
    has_plant: _containers.RepeatedScalarFieldContainer[bool]
    def __init__(self, scope: _Optional[_Union[Scope, _Mapping]] = ..., boundary_bus: _Optional[_Iterable[str]] = ..., internal_component: _Optional[_Iterable[int]] = ..., laplacian_fine: _Optional[_Iterable[int]] = ..., topology_root: _Optional[bytes] = ..., topology_size: _Optional[int] = ..., link_end: _Optional[_Iterable[_Union[LinkEnd, _Mapping]]] = ..., loss_bus: _Optional[_Iterable[int]] = ..., sum_row_fine: _Optional[_Iterable[int]] = ..., states_rows: _Optional[bool] = ..., mean_demand_w: _Optional[_Iterable[int]] = ..., has_plant: _Optional[_Iterable[bool]] = ...) -> None: ...

class LinkEnd(_message.Message):
    __slots__ = ("link", "bus", "internal_component", "delivers")
    LINK_FIELD_NUMBER: _ClassVar[int]
    BUS_FIELD_NUMBER: _ClassVar[int]
    INTERNAL_COMPONENT_FIELD_NUMBER: _ClassVar[int]
    DELIVERS_FIELD_NUMBER: _ClassVar[int]
    link: int
    bus: int
    internal_component: int
    delivers: bool
    def __init__(self, link: _Optional[int] = ..., bus: _Optional[int] = ..., internal_component: _Optional[int] = ..., delivers: _Optional[bool] = ...) -> None: ...

class OfferCommitment(_message.Message):
    __slots__ = ("scope", "intervals", "silent_supply_w", "silent_demand_w", "reserve_refunds_micro", "rehearses")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    INTERVALS_FIELD_NUMBER: _ClassVar[int]
    SILENT_SUPPLY_W_FIELD_NUMBER: _ClassVar[int]
    SILENT_DEMAND_W_FIELD_NUMBER: _ClassVar[int]
    RESERVE_REFUNDS_MICRO_FIELD_NUMBER: _ClassVar[int]
    REHEARSES_FIELD_NUMBER: _ClassVar[int]
    scope: Scope
    intervals: _containers.RepeatedCompositeFieldContainer[IntervalCommitment]
    silent_supply_w: int
    silent_demand_w: int
    reserve_refunds_micro: _containers.RepeatedScalarFieldContainer[int]
    rehearses: bool
    def __init__(self, scope: _Optional[_Union[Scope, _Mapping]] = ..., intervals: _Optional[_Iterable[_Union[IntervalCommitment, _Mapping]]] = ..., silent_supply_w: _Optional[int] = ..., silent_demand_w: _Optional[int] = ..., reserve_refunds_micro: _Optional[_Iterable[int]] = ..., rehearses: _Optional[bool] = ...) -> None: ...

class IntervalCommitment(_message.Message):
    __slots__ = ("interval", "offers_root", "offers_size", "loss_rows", "share_injection_fine")
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    OFFERS_ROOT_FIELD_NUMBER: _ClassVar[int]
    OFFERS_SIZE_FIELD_NUMBER: _ClassVar[int]
    LOSS_ROWS_FIELD_NUMBER: _ClassVar[int]
    SHARE_INJECTION_FINE_FIELD_NUMBER: _ClassVar[int]
    interval: Interval
    offers_root: bytes
    offers_size: int
    loss_rows: _containers.RepeatedCompositeFieldContainer[LossRow]
    share_injection_fine: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, interval: _Optional[_Union[Interval, _Mapping]] = ..., offers_root: _Optional[bytes] = ..., offers_size: _Optional[int] = ..., loss_rows: _Optional[_Iterable[_Union[LossRow, _Mapping]]] = ..., share_injection_fine: _Optional[_Iterable[int]] = ...) -> None: ...

class Shares(_message.Message):
    __slots__ = ("flow_fine", "responders", "island_fine", "room_weight", "cut_w")
    FLOW_FINE_FIELD_NUMBER: _ClassVar[int]
    RESPONDERS_FIELD_NUMBER: _ClassVar[int]
    ISLAND_FINE_FIELD_NUMBER: _ClassVar[int]
    ROOM_WEIGHT_FIELD_NUMBER: _ClassVar[int]
    CUT_W_FIELD_NUMBER: _ClassVar[int]
    flow_fine: _containers.RepeatedScalarFieldContainer[int]
    responders: _containers.RepeatedCompositeFieldContainer[Responder]
    island_fine: _containers.RepeatedScalarFieldContainer[int]
    room_weight: int
    cut_w: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, flow_fine: _Optional[_Iterable[int]] = ..., responders: _Optional[_Iterable[_Union[Responder, _Mapping]]] = ..., island_fine: _Optional[_Iterable[int]] = ..., room_weight: _Optional[int] = ..., cut_w: _Optional[_Iterable[int]] = ...) -> None: ...

class Responder(_message.Message):
    __slots__ = ("flowgate", "highest_w")
    FLOWGATE_FIELD_NUMBER: _ClassVar[int]
    HIGHEST_W_FIELD_NUMBER: _ClassVar[int]
    flowgate: int
    highest_w: int
    def __init__(self, flowgate: _Optional[int] = ..., highest_w: _Optional[int] = ...) -> None: ...

class Flowgate(_message.Message):
    __slots__ = ("region", "branch", "contingency", "row_fine", "flow_min_w", "flow_max_w", "leaf", "salt", "proof", "emergency_min_w", "emergency_max_w", "outage_susceptance_fine", "splits_grid", "boundary_bus")
    REGION_FIELD_NUMBER: _ClassVar[int]
    BRANCH_FIELD_NUMBER: _ClassVar[int]
    CONTINGENCY_FIELD_NUMBER: _ClassVar[int]
    ROW_FINE_FIELD_NUMBER: _ClassVar[int]
    FLOW_MIN_W_FIELD_NUMBER: _ClassVar[int]
    FLOW_MAX_W_FIELD_NUMBER: _ClassVar[int]
    LEAF_FIELD_NUMBER: _ClassVar[int]
    SALT_FIELD_NUMBER: _ClassVar[int]
    PROOF_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_MIN_W_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_MAX_W_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_SUSCEPTANCE_FINE_FIELD_NUMBER: _ClassVar[int]
    SPLITS_GRID_FIELD_NUMBER: _ClassVar[int]
    BOUNDARY_BUS_FIELD_NUMBER: _ClassVar[int]
    region: int
    branch: str
    contingency: str
    row_fine: _containers.RepeatedScalarFieldContainer[int]
    flow_min_w: int
    flow_max_w: int
    leaf: int
    salt: bytes
    proof: _containers.RepeatedScalarFieldContainer[bytes]
    emergency_min_w: int
    emergency_max_w: int
    outage_susceptance_fine: int
    splits_grid: bool
    boundary_bus: int
    def __init__(self, region: _Optional[int] = ..., branch: _Optional[str] = ..., contingency: _Optional[str] = ..., row_fine: _Optional[_Iterable[int]] = ..., flow_min_w: _Optional[int] = ..., flow_max_w: _Optional[int] = ..., leaf: _Optional[int] = ..., salt: _Optional[bytes] = ..., proof: _Optional[_Iterable[bytes]] = ..., emergency_min_w: _Optional[int] = ..., emergency_max_w: _Optional[int] = ..., outage_susceptance_fine: _Optional[int] = ..., splits_grid: _Optional[bool] = ..., boundary_bus: _Optional[int] = ...) -> None: ...

class OutageLimit(_message.Message):
    __slots__ = ("line_owner", "line", "outage_owner", "outage", "factor", "more", "more_factor", "lost_infeed", "more_owner", "kept_w")
    LINE_OWNER_FIELD_NUMBER: _ClassVar[int]
    LINE_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_OWNER_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_FIELD_NUMBER: _ClassVar[int]
    FACTOR_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    MORE_FACTOR_FIELD_NUMBER: _ClassVar[int]
    LOST_INFEED_FIELD_NUMBER: _ClassVar[int]
    MORE_OWNER_FIELD_NUMBER: _ClassVar[int]
    KEPT_W_FIELD_NUMBER: _ClassVar[int]
    line_owner: int
    line: str
    outage_owner: int
    outage: str
    factor: int
    more: _containers.RepeatedScalarFieldContainer[str]
    more_factor: _containers.RepeatedScalarFieldContainer[int]
    lost_infeed: LostInfeed
    more_owner: _containers.RepeatedScalarFieldContainer[int]
    kept_w: int
    def __init__(self, line_owner: _Optional[int] = ..., line: _Optional[str] = ..., outage_owner: _Optional[int] = ..., outage: _Optional[str] = ..., factor: _Optional[int] = ..., more: _Optional[_Iterable[str]] = ..., more_factor: _Optional[_Iterable[int]] = ..., lost_infeed: _Optional[_Union[LostInfeed, _Mapping]] = ..., more_owner: _Optional[_Iterable[int]] = ..., kept_w: _Optional[int] = ...) -> None: ...

class LostInfeed(_message.Message):
    __slots__ = ("lost", "centre_flow", "centre_lost")
    LOST_FIELD_NUMBER: _ClassVar[int]
    CENTRE_FLOW_FIELD_NUMBER: _ClassVar[int]
    CENTRE_LOST_FIELD_NUMBER: _ClassVar[int]
    lost: _containers.RepeatedScalarFieldContainer[int]
    centre_flow: int
    centre_lost: int
    def __init__(self, lost: _Optional[_Iterable[int]] = ..., centre_flow: _Optional[int] = ..., centre_lost: _Optional[int] = ...) -> None: ...

class LossRow(_message.Message):
    __slots__ = ("zone", "row_fine", "tie_line", "tie_slope", "limit_w", "range_w", "cost_rows")
    ZONE_FIELD_NUMBER: _ClassVar[int]
    ROW_FINE_FIELD_NUMBER: _ClassVar[int]
    TIE_LINE_FIELD_NUMBER: _ClassVar[int]
    TIE_SLOPE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_W_FIELD_NUMBER: _ClassVar[int]
    RANGE_W_FIELD_NUMBER: _ClassVar[int]
    COST_ROWS_FIELD_NUMBER: _ClassVar[int]
    zone: int
    row_fine: _containers.RepeatedScalarFieldContainer[int]
    tie_line: _containers.RepeatedScalarFieldContainer[int]
    tie_slope: _containers.RepeatedScalarFieldContainer[int]
    limit_w: int
    range_w: int
    cost_rows: CostRows
    def __init__(self, zone: _Optional[int] = ..., row_fine: _Optional[_Iterable[int]] = ..., tie_line: _Optional[_Iterable[int]] = ..., tie_slope: _Optional[_Iterable[int]] = ..., limit_w: _Optional[int] = ..., range_w: _Optional[int] = ..., cost_rows: _Optional[_Union[CostRows, _Mapping]] = ...) -> None: ...

class CostRows(_message.Message):
    __slots__ = ("row_fine", "tie_weight", "centre_w", "price", "curvature")
    ROW_FINE_FIELD_NUMBER: _ClassVar[int]
    TIE_WEIGHT_FIELD_NUMBER: _ClassVar[int]
    CENTRE_W_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    CURVATURE_FIELD_NUMBER: _ClassVar[int]
    row_fine: _containers.RepeatedScalarFieldContainer[int]
    tie_weight: _containers.RepeatedScalarFieldContainer[int]
    centre_w: _containers.RepeatedScalarFieldContainer[int]
    price: _containers.RepeatedScalarFieldContainer[int]
    curvature: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, row_fine: _Optional[_Iterable[int]] = ..., tie_weight: _Optional[_Iterable[int]] = ..., centre_w: _Optional[_Iterable[int]] = ..., price: _Optional[_Iterable[int]] = ..., curvature: _Optional[_Iterable[int]] = ...) -> None: ...

class StatedRow(_message.Message):
    __slots__ = ("region", "row_fine", "tie_line", "tie_slope", "min_w", "max_w")
    REGION_FIELD_NUMBER: _ClassVar[int]
    ROW_FINE_FIELD_NUMBER: _ClassVar[int]
    TIE_LINE_FIELD_NUMBER: _ClassVar[int]
    TIE_SLOPE_FIELD_NUMBER: _ClassVar[int]
    MIN_W_FIELD_NUMBER: _ClassVar[int]
    MAX_W_FIELD_NUMBER: _ClassVar[int]
    region: int
    row_fine: _containers.RepeatedScalarFieldContainer[int]
    tie_line: _containers.RepeatedScalarFieldContainer[int]
    tie_slope: _containers.RepeatedScalarFieldContainer[int]
    min_w: int
    max_w: int
    def __init__(self, region: _Optional[int] = ..., row_fine: _Optional[_Iterable[int]] = ..., tie_line: _Optional[_Iterable[int]] = ..., tie_slope: _Optional[_Iterable[int]] = ..., min_w: _Optional[int] = ..., max_w: _Optional[int] = ...) -> None: ...

class Submission(_message.Message):
    __slots__ = ("scope", "intervals")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    INTERVALS_FIELD_NUMBER: _ClassVar[int]
    scope: Scope
    intervals: _containers.RepeatedCompositeFieldContainer[IntervalSubmission]
    def __init__(self, scope: _Optional[_Union[Scope, _Mapping]] = ..., intervals: _Optional[_Iterable[_Union[IntervalSubmission, _Mapping]]] = ...) -> None: ...

class IntervalSubmission(_message.Message):
    __slots__ = ("interval", "round", "base_w", "flowgate_loading_fine", "leaf", "bus", "price_micro_per_mwh", "width_w", "salt_seed", "proof", "factors", "component", "unpublished_more_w", "unpublished_less_w", "converted_step", "converted_component", "converted_ratio", "base_rest_fine", "unpublished_supply_w", "shares")
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    BASE_W_FIELD_NUMBER: _ClassVar[int]
    FLOWGATE_LOADING_FINE_FIELD_NUMBER: _ClassVar[int]
    LEAF_FIELD_NUMBER: _ClassVar[int]
    BUS_FIELD_NUMBER: _ClassVar[int]
    PRICE_MICRO_PER_MWH_FIELD_NUMBER: _ClassVar[int]
    WIDTH_W_FIELD_NUMBER: _ClassVar[int]
    SALT_SEED_FIELD_NUMBER: _ClassVar[int]
    PROOF_FIELD_NUMBER: _ClassVar[int]
    FACTORS_FIELD_NUMBER: _ClassVar[int]
    COMPONENT_FIELD_NUMBER: _ClassVar[int]
    UNPUBLISHED_MORE_W_FIELD_NUMBER: _ClassVar[int]
    UNPUBLISHED_LESS_W_FIELD_NUMBER: _ClassVar[int]
    CONVERTED_STEP_FIELD_NUMBER: _ClassVar[int]
    CONVERTED_COMPONENT_FIELD_NUMBER: _ClassVar[int]
    CONVERTED_RATIO_FIELD_NUMBER: _ClassVar[int]
    BASE_REST_FINE_FIELD_NUMBER: _ClassVar[int]
    UNPUBLISHED_SUPPLY_W_FIELD_NUMBER: _ClassVar[int]
    SHARES_FIELD_NUMBER: _ClassVar[int]
    interval: Interval
    round: int
    base_w: _containers.RepeatedScalarFieldContainer[int]
    flowgate_loading_fine: _containers.RepeatedScalarFieldContainer[int]
    leaf: _containers.RepeatedScalarFieldContainer[int]
    bus: _containers.RepeatedScalarFieldContainer[int]
    price_micro_per_mwh: _containers.RepeatedScalarFieldContainer[int]
    width_w: _containers.RepeatedScalarFieldContainer[int]
    salt_seed: _containers.RepeatedScalarFieldContainer[bytes]
    proof: _containers.RepeatedScalarFieldContainer[bytes]
    factors: _containers.RepeatedCompositeFieldContainer[FactorBlock]
    component: _containers.RepeatedScalarFieldContainer[int]
    unpublished_more_w: _containers.RepeatedScalarFieldContainer[int]
    unpublished_less_w: _containers.RepeatedScalarFieldContainer[int]
    converted_step: _containers.RepeatedScalarFieldContainer[int]
    converted_component: _containers.RepeatedScalarFieldContainer[int]
    converted_ratio: _containers.RepeatedScalarFieldContainer[int]
    base_rest_fine: _containers.RepeatedScalarFieldContainer[int]
    unpublished_supply_w: _containers.RepeatedScalarFieldContainer[int]
    shares: Shares
    def __init__(self, interval: _Optional[_Union[Interval, _Mapping]] = ..., round: _Optional[int] = ..., base_w: _Optional[_Iterable[int]] = ..., flowgate_loading_fine: _Optional[_Iterable[int]] = ..., leaf: _Optional[_Iterable[int]] = ..., bus: _Optional[_Iterable[int]] = ..., price_micro_per_mwh: _Optional[_Iterable[int]] = ..., width_w: _Optional[_Iterable[int]] = ..., salt_seed: _Optional[_Iterable[bytes]] = ..., proof: _Optional[_Iterable[bytes]] = ..., factors: _Optional[_Iterable[_Union[FactorBlock, _Mapping]]] = ..., component: _Optional[_Iterable[int]] = ..., unpublished_more_w: _Optional[_Iterable[int]] = ..., unpublished_less_w: _Optional[_Iterable[int]] = ..., converted_step: _Optional[_Iterable[int]] = ..., converted_component: _Optional[_Iterable[int]] = ..., converted_ratio: _Optional[_Iterable[int]] = ..., base_rest_fine: _Optional[_Iterable[int]] = ..., unpublished_supply_w: _Optional[_Iterable[int]] = ..., shares: _Optional[_Union[Shares, _Mapping]] = ...) -> None: ...

class FactorBlock(_message.Message):
    __slots__ = ("flowgate", "bus", "factor")
    FLOWGATE_FIELD_NUMBER: _ClassVar[int]
    BUS_FIELD_NUMBER: _ClassVar[int]
    FACTOR_FIELD_NUMBER: _ClassVar[int]
    flowgate: _containers.RepeatedScalarFieldContainer[int]
    bus: _containers.RepeatedScalarFieldContainer[int]
    factor: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, flowgate: _Optional[_Iterable[int]] = ..., bus: _Optional[_Iterable[int]] = ..., factor: _Optional[_Iterable[int]] = ...) -> None: ...

class CouplingResult(_message.Message):
    __slots__ = ("scope", "intervals")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    INTERVALS_FIELD_NUMBER: _ClassVar[int]
    scope: Scope
    intervals: _containers.RepeatedCompositeFieldContainer[IntervalResult]
    def __init__(self, scope: _Optional[_Union[Scope, _Mapping]] = ..., intervals: _Optional[_Iterable[_Union[IntervalResult, _Mapping]]] = ...) -> None: ...

class IntervalResult(_message.Message):
    __slots__ = ("interval", "round", "energy_price", "priced_flowgate", "shadow_price", "violated_flowgate", "violation_w", "acceptances", "link_w", "link_witness_fine", "balance_sign", "imbalance_w", "moves", "shares", "dispatch_prices")
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    ENERGY_PRICE_FIELD_NUMBER: _ClassVar[int]
    PRICED_FLOWGATE_FIELD_NUMBER: _ClassVar[int]
    SHADOW_PRICE_FIELD_NUMBER: _ClassVar[int]
    VIOLATED_FLOWGATE_FIELD_NUMBER: _ClassVar[int]
    VIOLATION_W_FIELD_NUMBER: _ClassVar[int]
    ACCEPTANCES_FIELD_NUMBER: _ClassVar[int]
    LINK_W_FIELD_NUMBER: _ClassVar[int]
    LINK_WITNESS_FINE_FIELD_NUMBER: _ClassVar[int]
    BALANCE_SIGN_FIELD_NUMBER: _ClassVar[int]
    IMBALANCE_W_FIELD_NUMBER: _ClassVar[int]
    MOVES_FIELD_NUMBER: _ClassVar[int]
    SHARES_FIELD_NUMBER: _ClassVar[int]
    DISPATCH_PRICES_FIELD_NUMBER: _ClassVar[int]
    interval: Interval
    round: int
    energy_price: _containers.RepeatedScalarFieldContainer[int]
    priced_flowgate: _containers.RepeatedScalarFieldContainer[int]
    shadow_price: _containers.RepeatedScalarFieldContainer[int]
    violated_flowgate: _containers.RepeatedScalarFieldContainer[int]
    violation_w: _containers.RepeatedScalarFieldContainer[int]
    acceptances: _containers.RepeatedCompositeFieldContainer[RegionAcceptance]
    link_w: _containers.RepeatedScalarFieldContainer[int]
    link_witness_fine: _containers.RepeatedScalarFieldContainer[int]
    balance_sign: _containers.RepeatedScalarFieldContainer[int]
    imbalance_w: _containers.RepeatedScalarFieldContainer[int]
    moves: _containers.RepeatedCompositeFieldContainer[Moves]
    shares: Shares
    dispatch_prices: DispatchPrices
    def __init__(self, interval: _Optional[_Union[Interval, _Mapping]] = ..., round: _Optional[int] = ..., energy_price: _Optional[_Iterable[int]] = ..., priced_flowgate: _Optional[_Iterable[int]] = ..., shadow_price: _Optional[_Iterable[int]] = ..., violated_flowgate: _Optional[_Iterable[int]] = ..., violation_w: _Optional[_Iterable[int]] = ..., acceptances: _Optional[_Iterable[_Union[RegionAcceptance, _Mapping]]] = ..., link_w: _Optional[_Iterable[int]] = ..., link_witness_fine: _Optional[_Iterable[int]] = ..., balance_sign: _Optional[_Iterable[int]] = ..., imbalance_w: _Optional[_Iterable[int]] = ..., moves: _Optional[_Iterable[_Union[Moves, _Mapping]]] = ..., shares: _Optional[_Union[Shares, _Mapping]] = ..., dispatch_prices: _Optional[_Union[DispatchPrices, _Mapping]] = ...) -> None: ...

class DispatchPrices(_message.Message):
    __slots__ = ("energy_price", "priced_flowgate", "shadow_price")
    ENERGY_PRICE_FIELD_NUMBER: _ClassVar[int]
    PRICED_FLOWGATE_FIELD_NUMBER: _ClassVar[int]
    SHADOW_PRICE_FIELD_NUMBER: _ClassVar[int]
    energy_price: _containers.RepeatedScalarFieldContainer[int]
    priced_flowgate: _containers.RepeatedScalarFieldContainer[int]
    shadow_price: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, energy_price: _Optional[_Iterable[int]] = ..., priced_flowgate: _Optional[_Iterable[int]] = ..., shadow_price: _Optional[_Iterable[int]] = ...) -> None: ...

class Moves(_message.Message):
    __slots__ = ("column", "move_fine")
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    MOVE_FINE_FIELD_NUMBER: _ClassVar[int]
    column: _containers.RepeatedScalarFieldContainer[int]
    move_fine: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, column: _Optional[_Iterable[int]] = ..., move_fine: _Optional[_Iterable[int]] = ...) -> None: ...

class RegionAcceptance(_message.Message):
    __slots__ = ("full", "partial", "partial_w", "moved", "witness_fine")
    FULL_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_W_FIELD_NUMBER: _ClassVar[int]
    MOVED_FIELD_NUMBER: _ClassVar[int]
    WITNESS_FINE_FIELD_NUMBER: _ClassVar[int]
    full: bytes
    partial: _containers.RepeatedScalarFieldContainer[int]
    partial_w: _containers.RepeatedScalarFieldContainer[int]
    moved: _containers.RepeatedScalarFieldContainer[int]
    witness_fine: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, full: _Optional[bytes] = ..., partial: _Optional[_Iterable[int]] = ..., partial_w: _Optional[_Iterable[int]] = ..., moved: _Optional[_Iterable[int]] = ..., witness_fine: _Optional[_Iterable[int]] = ...) -> None: ...

class BoundaryInjection(_message.Message):
    __slots__ = ("scope", "intervals")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    INTERVALS_FIELD_NUMBER: _ClassVar[int]
    scope: Scope
    intervals: _containers.RepeatedCompositeFieldContainer[IntervalInjection]
    def __init__(self, scope: _Optional[_Union[Scope, _Mapping]] = ..., intervals: _Optional[_Iterable[_Union[IntervalInjection, _Mapping]]] = ...) -> None: ...

class IntervalInjection(_message.Message):
    __slots__ = ("interval", "injection_fine")
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    INJECTION_FINE_FIELD_NUMBER: _ClassVar[int]
    interval: Interval
    injection_fine: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, interval: _Optional[_Union[Interval, _Mapping]] = ..., injection_fine: _Optional[_Iterable[int]] = ...) -> None: ...

class BoundaryState(_message.Message):
    __slots__ = ("scope", "intervals")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    INTERVALS_FIELD_NUMBER: _ClassVar[int]
    scope: Scope
    intervals: _containers.RepeatedCompositeFieldContainer[IntervalBoundary]
    def __init__(self, scope: _Optional[_Union[Scope, _Mapping]] = ..., intervals: _Optional[_Iterable[_Union[IntervalBoundary, _Mapping]]] = ...) -> None: ...

class IntervalBoundary(_message.Message):
    __slots__ = ("interval", "angle", "price_difference", "flowgate_flow_w")
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    ANGLE_FIELD_NUMBER: _ClassVar[int]
    PRICE_DIFFERENCE_FIELD_NUMBER: _ClassVar[int]
    FLOWGATE_FLOW_W_FIELD_NUMBER: _ClassVar[int]
    interval: Interval
    angle: _containers.RepeatedScalarFieldContainer[int]
    price_difference: _containers.RepeatedScalarFieldContainer[int]
    flowgate_flow_w: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, interval: _Optional[_Union[Interval, _Mapping]] = ..., angle: _Optional[_Iterable[int]] = ..., price_difference: _Optional[_Iterable[int]] = ..., flowgate_flow_w: _Optional[_Iterable[int]] = ...) -> None: ...

class Vote(_message.Message):
    __slots__ = ("scope", "intervals")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    INTERVALS_FIELD_NUMBER: _ClassVar[int]
    scope: Scope
    intervals: _containers.RepeatedCompositeFieldContainer[IntervalVote]
    def __init__(self, scope: _Optional[_Union[Scope, _Mapping]] = ..., intervals: _Optional[_Iterable[_Union[IntervalVote, _Mapping]]] = ...) -> None: ...

class IntervalVote(_message.Message):
    __slots__ = ("interval", "accept", "flowgates", "misplaced_steps", "objective_exact", "gap_exact", "link_end_price", "outage_limits", "outage_reach_w", "loss_rows", "sum_flow_fine", "stated_rows", "call_w", "sold_flow_w", "last_outages", "sold_shares", "sold_islands", "rehearsed")
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_FIELD_NUMBER: _ClassVar[int]
    FLOWGATES_FIELD_NUMBER: _ClassVar[int]
    MISPLACED_STEPS_FIELD_NUMBER: _ClassVar[int]
    OBJECTIVE_EXACT_FIELD_NUMBER: _ClassVar[int]
    GAP_EXACT_FIELD_NUMBER: _ClassVar[int]
    LINK_END_PRICE_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_LIMITS_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_REACH_W_FIELD_NUMBER: _ClassVar[int]
    LOSS_ROWS_FIELD_NUMBER: _ClassVar[int]
    SUM_FLOW_FINE_FIELD_NUMBER: _ClassVar[int]
    STATED_ROWS_FIELD_NUMBER: _ClassVar[int]
    CALL_W_FIELD_NUMBER: _ClassVar[int]
    SOLD_FLOW_W_FIELD_NUMBER: _ClassVar[int]
    LAST_OUTAGES_FIELD_NUMBER: _ClassVar[int]
    SOLD_SHARES_FIELD_NUMBER: _ClassVar[int]
    SOLD_ISLANDS_FIELD_NUMBER: _ClassVar[int]
    REHEARSED_FIELD_NUMBER: _ClassVar[int]
    interval: Interval
    accept: bool
    flowgates: _containers.RepeatedCompositeFieldContainer[Flowgate]
    misplaced_steps: int
    objective_exact: str
    gap_exact: str
    link_end_price: _containers.RepeatedScalarFieldContainer[int]
    outage_limits: _containers.RepeatedCompositeFieldContainer[OutageLimit]
    outage_reach_w: _containers.RepeatedScalarFieldContainer[int]
    loss_rows: _containers.RepeatedCompositeFieldContainer[LossRow]
    sum_flow_fine: _containers.RepeatedScalarFieldContainer[int]
    stated_rows: _containers.RepeatedCompositeFieldContainer[StatedRow]
    call_w: _containers.RepeatedScalarFieldContainer[int]
    sold_flow_w: _containers.RepeatedScalarFieldContainer[int]
    last_outages: LastOutages
    sold_shares: Shares
    sold_islands: _containers.RepeatedCompositeFieldContainer[SoldIsland]
    rehearsed: Rehearsed
    def __init__(self, interval: _Optional[_Union[Interval, _Mapping]] = ..., accept: _Optional[bool] = ..., flowgates: _Optional[_Iterable[_Union[Flowgate, _Mapping]]] = ..., misplaced_steps: _Optional[int] = ..., objective_exact: _Optional[str] = ..., gap_exact: _Optional[str] = ..., link_end_price: _Optional[_Iterable[int]] = ..., outage_limits: _Optional[_Iterable[_Union[OutageLimit, _Mapping]]] = ..., outage_reach_w: _Optional[_Iterable[int]] = ..., loss_rows: _Optional[_Iterable[_Union[LossRow, _Mapping]]] = ..., sum_flow_fine: _Optional[_Iterable[int]] = ..., stated_rows: _Optional[_Iterable[_Union[StatedRow, _Mapping]]] = ..., call_w: _Optional[_Iterable[int]] = ..., sold_flow_w: _Optional[_Iterable[int]] = ..., last_outages: _Optional[_Union[LastOutages, _Mapping]] = ..., sold_shares: _Optional[_Union[Shares, _Mapping]] = ..., sold_islands: _Optional[_Iterable[_Union[SoldIsland, _Mapping]]] = ..., rehearsed: _Optional[_Union[Rehearsed, _Mapping]] = ...) -> None: ...

class SoldIsland(_message.Message):
    __slots__ = ("flowgate", "number", "shares")
    FLOWGATE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    SHARES_FIELD_NUMBER: _ClassVar[int]
    flowgate: int
    number: int
    shares: int
    def __init__(self, flowgate: _Optional[int] = ..., number: _Optional[int] = ..., shares: _Optional[int] = ...) -> None: ...

class LastOutages(_message.Message):
    __slots__ = ("line_owner", "line", "fall_w", "rise_w", "reach_w", "call_w")
    LINE_OWNER_FIELD_NUMBER: _ClassVar[int]
    LINE_FIELD_NUMBER: _ClassVar[int]
    FALL_W_FIELD_NUMBER: _ClassVar[int]
    RISE_W_FIELD_NUMBER: _ClassVar[int]
    REACH_W_FIELD_NUMBER: _ClassVar[int]
    CALL_W_FIELD_NUMBER: _ClassVar[int]
    line_owner: _containers.RepeatedScalarFieldContainer[int]
    line: _containers.RepeatedScalarFieldContainer[str]
    fall_w: _containers.RepeatedScalarFieldContainer[int]
    rise_w: _containers.RepeatedScalarFieldContainer[int]
    reach_w: _containers.RepeatedScalarFieldContainer[int]
    call_w: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, line_owner: _Optional[_Iterable[int]] = ..., line: _Optional[_Iterable[str]] = ..., fall_w: _Optional[_Iterable[int]] = ..., rise_w: _Optional[_Iterable[int]] = ..., reach_w: _Optional[_Iterable[int]] = ..., call_w: _Optional[_Iterable[int]] = ...) -> None: ...

class Rehearsed(_message.Message):
    __slots__ = ("tie_line", "lines_digest", "sealed_start")
    TIE_LINE_FIELD_NUMBER: _ClassVar[int]
    LINES_DIGEST_FIELD_NUMBER: _ClassVar[int]
    SEALED_START_FIELD_NUMBER: _ClassVar[int]
    tie_line: _containers.RepeatedScalarFieldContainer[int]
    lines_digest: bytes
    sealed_start: bytes
    def __init__(self, tie_line: _Optional[_Iterable[int]] = ..., lines_digest: _Optional[bytes] = ..., sealed_start: _Optional[bytes] = ...) -> None: ...

class RoundOpening(_message.Message):
    __slots__ = ("scope", "intervals")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    INTERVALS_FIELD_NUMBER: _ClassVar[int]
    scope: Scope
    intervals: _containers.RepeatedCompositeFieldContainer[IntervalOpening]
    def __init__(self, scope: _Optional[_Union[Scope, _Mapping]] = ..., intervals: _Optional[_Iterable[_Union[IntervalOpening, _Mapping]]] = ...) -> None: ...

class IntervalOpening(_message.Message):
    __slots__ = ("interval", "round", "flowgates", "tie_line", "outage_limits", "outage_reach_w", "loss_rows", "stated_rows", "call_w")
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    FLOWGATES_FIELD_NUMBER: _ClassVar[int]
    TIE_LINE_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_LIMITS_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_REACH_W_FIELD_NUMBER: _ClassVar[int]
    LOSS_ROWS_FIELD_NUMBER: _ClassVar[int]
    STATED_ROWS_FIELD_NUMBER: _ClassVar[int]
    CALL_W_FIELD_NUMBER: _ClassVar[int]
    interval: Interval
    round: int
    flowgates: _containers.RepeatedCompositeFieldContainer[Flowgate]
    tie_line: _containers.RepeatedScalarFieldContainer[int]
    outage_limits: _containers.RepeatedCompositeFieldContainer[OutageLimit]
    outage_reach_w: _containers.RepeatedScalarFieldContainer[int]
    loss_rows: _containers.RepeatedCompositeFieldContainer[LossRow]
    stated_rows: _containers.RepeatedCompositeFieldContainer[StatedRow]
    call_w: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, interval: _Optional[_Union[Interval, _Mapping]] = ..., round: _Optional[int] = ..., flowgates: _Optional[_Iterable[_Union[Flowgate, _Mapping]]] = ..., tie_line: _Optional[_Iterable[int]] = ..., outage_limits: _Optional[_Iterable[_Union[OutageLimit, _Mapping]]] = ..., outage_reach_w: _Optional[_Iterable[int]] = ..., loss_rows: _Optional[_Iterable[_Union[LossRow, _Mapping]]] = ..., stated_rows: _Optional[_Iterable[_Union[StatedRow, _Mapping]]] = ..., call_w: _Optional[_Iterable[int]] = ...) -> None: ...
