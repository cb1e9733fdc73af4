from protos.gridaccord.v1 import coupling_pb2 as _coupling_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class MemberSubmission(_message.Message):
    __slots__ = ("scope", "steps", "flowgates", "factors", "loss_rows", "is_curve")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    FLOWGATES_FIELD_NUMBER: _ClassVar[int]
    FACTORS_FIELD_NUMBER: _ClassVar[int]
    LOSS_ROWS_FIELD_NUMBER: _ClassVar[int]
    IS_CURVE_FIELD_NUMBER: _ClassVar[int]
    scope: _coupling_pb2.Scope
    steps: _coupling_pb2.IntervalSubmission
    flowgates: _containers.RepeatedCompositeFieldContainer[_coupling_pb2.Flowgate]
    factors: bytes
    loss_rows: _containers.RepeatedCompositeFieldContainer[_coupling_pb2.LossRow]
    is_curve: bool
    def __init__(self, scope: _Optional[_Union[_coupling_pb2.Scope, _Mapping]] = ..., steps: _Optional[_Union[_coupling_pb2.IntervalSubmission, _Mapping]] = ..., flowgates: _Optional[_Iterable[_Union[_coupling_pb2.Flowgate, _Mapping]]] = ..., factors: _Optional[bytes] = ..., loss_rows: _Optional[_Iterable[_Union[_coupling_pb2.LossRow, _Mapping]]] = ..., is_curve: _Optional[bool] = ...) -> None: ...

class MemberResult(_message.Message):
    __slots__ = ("scope", "interval", "round", "balanced", "angle", "price", "tie_shadow_price", "tie_violation_w", "accepted_w", "shadow_price", "violation_w", "link_w", "from_loss_price", "to_loss_price", "takes_cost_rows", "price_reach")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    BALANCED_FIELD_NUMBER: _ClassVar[int]
    ANGLE_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    TIE_SHADOW_PRICE_FIELD_NUMBER: _ClassVar[int]
    TIE_VIOLATION_W_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_W_FIELD_NUMBER: _ClassVar[int]
    SHADOW_PRICE_FIELD_NUMBER: _ClassVar[int]
    VIOLATION_W_FIELD_NUMBER: _ClassVar[int]
    LINK_W_FIELD_NUMBER: _ClassVar[int]
    FROM_LOSS_PRICE_FIELD_NUMBER: _ClassVar[int]
    TO_LOSS_PRICE_FIELD_NUMBER: _ClassVar[int]
    TAKES_COST_ROWS_FIELD_NUMBER: _ClassVar[int]
    PRICE_REACH_FIELD_NUMBER: _ClassVar[int]
    scope: _coupling_pb2.Scope
    interval: _coupling_pb2.Interval
    round: int
    balanced: bool
    angle: _containers.RepeatedScalarFieldContainer[int]
    price: _containers.RepeatedScalarFieldContainer[int]
    tie_shadow_price: _containers.RepeatedScalarFieldContainer[int]
    tie_violation_w: _containers.RepeatedScalarFieldContainer[int]
    accepted_w: _containers.RepeatedScalarFieldContainer[int]
    shadow_price: _containers.RepeatedScalarFieldContainer[int]
    violation_w: _containers.RepeatedScalarFieldContainer[int]
    link_w: _containers.RepeatedScalarFieldContainer[int]
    from_loss_price: _containers.RepeatedScalarFieldContainer[int]
    to_loss_price: _containers.RepeatedScalarFieldContainer[int]
    takes_cost_rows: bool
    price_reach: int
    def __init__(self, scope: _Optional[_Union[_coupling_pb2.Scope, _Mapping]] = ..., interval: _Optional[_Union[_coupling_pb2.Interval, _Mapping]] = ..., round: _Optional[int] = ..., balanced: _Optional[bool] = ..., angle: _Optional[_Iterable[int]] = ..., price: _Optional[_Iterable[int]] = ..., tie_shadow_price: _Optional[_Iterable[int]] = ..., tie_violation_w: _Optional[_Iterable[int]] = ..., accepted_w: _Optional[_Iterable[int]] = ..., shadow_price: _Optional[_Iterable[int]] = ..., violation_w: _Optional[_Iterable[int]] = ..., link_w: _Optional[_Iterable[int]] = ..., from_loss_price: _Optional[_Iterable[int]] = ..., to_loss_price: _Optional[_Iterable[int]] = ..., takes_cost_rows: _Optional[bool] = ..., price_reach: _Optional[int] = ...) -> None: ...

class MemberCertificate(_message.Message):
    __slots__ = ("result_digest", "objective_exact", "gap_exact", "highest_price_micro_per_mwh", "export_w", "link_end_price", "members_root", "sum_flow_fine")
    RESULT_DIGEST_FIELD_NUMBER: _ClassVar[int]
    OBJECTIVE_EXACT_FIELD_NUMBER: _ClassVar[int]
    GAP_EXACT_FIELD_NUMBER: _ClassVar[int]
    HIGHEST_PRICE_MICRO_PER_MWH_FIELD_NUMBER: _ClassVar[int]
    EXPORT_W_FIELD_NUMBER: _ClassVar[int]
    LINK_END_PRICE_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_ROOT_FIELD_NUMBER: _ClassVar[int]
    SUM_FLOW_FINE_FIELD_NUMBER: _ClassVar[int]
    result_digest: bytes
    objective_exact: str
    gap_exact: str
    highest_price_micro_per_mwh: int
    export_w: _containers.RepeatedScalarFieldContainer[int]
    link_end_price: _containers.RepeatedScalarFieldContainer[int]
    members_root: bytes
    sum_flow_fine: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, result_digest: _Optional[bytes] = ..., objective_exact: _Optional[str] = ..., gap_exact: _Optional[str] = ..., highest_price_micro_per_mwh: _Optional[int] = ..., export_w: _Optional[_Iterable[int]] = ..., link_end_price: _Optional[_Iterable[int]] = ..., members_root: _Optional[bytes] = ..., sum_flow_fine: _Optional[_Iterable[int]] = ...) -> None: ...
