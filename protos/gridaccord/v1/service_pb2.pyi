from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ExcerptRequest(_message.Message):
    __slots__ = ("chain_id", "history_s")
    class HistorySEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    HISTORY_S_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    history_s: _containers.ScalarMap[str, int]
    def __init__(self, chain_id: _Optional[bytes] = ..., history_s: _Optional[_Mapping[str, int]] = ...) -> None: ...

class ExcerptPart(_message.Message):
    __slots__ = ("keys", "values", "deleted_keys", "header", "first_height", "public_key")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    DELETED_KEYS_FIELD_NUMBER: _ClassVar[int]
    HEADER_FIELD_NUMBER: _ClassVar[int]
    FIRST_HEIGHT_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    values: _containers.RepeatedScalarFieldContainer[bytes]
    deleted_keys: _containers.RepeatedScalarFieldContainer[bytes]
    header: bytes
    first_height: int
    public_key: bytes
    def __init__(self, keys: _Optional[_Iterable[bytes]] = ..., values: _Optional[_Iterable[bytes]] = ..., deleted_keys: _Optional[_Iterable[bytes]] = ..., header: _Optional[bytes] = ..., first_height: _Optional[int] = ..., public_key: _Optional[bytes] = ...) -> None: ...

class ReadingsRequest(_message.Message):
    __slots__ = ("chain_id", "devices", "starts_s", "registers_wh")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    STARTS_S_FIELD_NUMBER: _ClassVar[int]
    REGISTERS_WH_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    devices: _containers.RepeatedScalarFieldContainer[str]
    starts_s: _containers.RepeatedScalarFieldContainer[int]
    registers_wh: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, chain_id: _Optional[bytes] = ..., devices: _Optional[_Iterable[str]] = ..., starts_s: _Optional[_Iterable[int]] = ..., registers_wh: _Optional[_Iterable[int]] = ...) -> None: ...

class ReadingsReply(_message.Message):
    __slots__ = ("columns",)
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    columns: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, columns: _Optional[_Iterable[bytes]] = ...) -> None: ...

class AlertsReport(_message.Message):
    __slots__ = ("chain_id", "content")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    content: bytes
    def __init__(self, chain_id: _Optional[bytes] = ..., content: _Optional[bytes] = ...) -> None: ...

class AlertsReceipt(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class MirrorRequest(_message.Message):
    __slots__ = ("address", "lag_ms", "digests", "readiness")
    class DigestsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    READINESS_FIELD_NUMBER: _ClassVar[int]
    address: str
    lag_ms: int
    digests: _containers.ScalarMap[str, bytes]
    readiness: Readiness
    def __init__(self, address: _Optional[str] = ..., lag_ms: _Optional[int] = ..., digests: _Optional[_Mapping[str, bytes]] = ..., readiness: _Optional[_Union[Readiness, _Mapping]] = ...) -> None: ...

class Acknowledgement(_message.Message):
    __slots__ = ("chain_id", "height", "digest", "time_ms")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    HEIGHT_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    height: int
    digest: bytes
    time_ms: int
    def __init__(self, chain_id: _Optional[bytes] = ..., height: _Optional[int] = ..., digest: _Optional[bytes] = ..., time_ms: _Optional[int] = ...) -> None: ...

class AcknowledgementReply(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AwaitMirrorRequest(_message.Message):
    __slots__ = ("chain_id", "before_order")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    BEFORE_ORDER_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    before_order: bool
    def __init__(self, chain_id: _Optional[bytes] = ..., before_order: _Optional[bool] = ...) -> None: ...

class AwaitMirrorReply(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Readiness(_message.Message):
    __slots__ = ("is_ready", "text")
    IS_READY_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    is_ready: bool
    text: str
    def __init__(self, is_ready: _Optional[bool] = ..., text: _Optional[str] = ...) -> None: ...

class MirrorReply(_message.Message):
    __slots__ = ("heights", "settings", "differing", "files", "lacking")
    class HeightsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class FilesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    HEIGHTS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    DIFFERING_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    LACKING_FIELD_NUMBER: _ClassVar[int]
    heights: _containers.ScalarMap[str, int]
    settings: str
    differing: _containers.RepeatedScalarFieldContainer[str]
    files: _containers.ScalarMap[str, bytes]
    lacking: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, heights: _Optional[_Mapping[str, int]] = ..., settings: _Optional[str] = ..., differing: _Optional[_Iterable[str]] = ..., files: _Optional[_Mapping[str, bytes]] = ..., lacking: _Optional[_Iterable[str]] = ...) -> None: ...

class NoteRequest(_message.Message):
    __slots__ = ("chain_id", "note", "replaces", "sync")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    SYNC_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    note: bytes
    replaces: bytes
    sync: bool
    def __init__(self, chain_id: _Optional[bytes] = ..., note: _Optional[bytes] = ..., replaces: _Optional[bytes] = ..., sync: _Optional[bool] = ...) -> None: ...

class NoteReply(_message.Message):
    __slots__ = ("note", "is_taken")
    NOTE_FIELD_NUMBER: _ClassVar[int]
    IS_TAKEN_FIELD_NUMBER: _ClassVar[int]
    note: bytes
    is_taken: bool
    def __init__(self, note: _Optional[bytes] = ..., is_taken: _Optional[bool] = ...) -> None: ...

class TakeOverRequest(_message.Message):
    __slots__ = ("address", "notice")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    NOTICE_FIELD_NUMBER: _ClassVar[int]
    address: str
    notice: bytes
    def __init__(self, address: _Optional[str] = ..., notice: _Optional[bytes] = ...) -> None: ...

class TakeOverReply(_message.Message):
    __slots__ = ("peers", "authorities")
    PEERS_FIELD_NUMBER: _ClassVar[int]
    AUTHORITIES_FIELD_NUMBER: _ClassVar[int]
    peers: _containers.RepeatedScalarFieldContainer[str]
    authorities: bytes
    def __init__(self, peers: _Optional[_Iterable[str]] = ..., authorities: _Optional[bytes] = ...) -> None: ...

class SignRequest(_message.Message):
    __slots__ = ("chain_id", "transaction")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    transaction: bytes
    def __init__(self, chain_id: _Optional[bytes] = ..., transaction: _Optional[bytes] = ...) -> None: ...

class SignReply(_message.Message):
    __slots__ = ("signature",)
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    signature: bytes
    def __init__(self, signature: _Optional[bytes] = ...) -> None: ...

class NodeRequest(_message.Message):
    __slots__ = ("chain_id", "kind", "content")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    kind: str
    content: bytes
    def __init__(self, chain_id: _Optional[bytes] = ..., kind: _Optional[str] = ..., content: _Optional[bytes] = ...) -> None: ...

class NodeReply(_message.Message):
    __slots__ = ("receipt", "detail")
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    receipt: bytes
    detail: str
    def __init__(self, receipt: _Optional[bytes] = ..., detail: _Optional[str] = ...) -> None: ...

class PartyRequest(_message.Message):
    __slots__ = ("chain_id", "signed")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    SIGNED_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    signed: bytes
    def __init__(self, chain_id: _Optional[bytes] = ..., signed: _Optional[bytes] = ...) -> None: ...

class PartyReply(_message.Message):
    __slots__ = ("proof", "next_page", "detail")
    PROOF_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    proof: str
    next_page: bytes
    detail: str
    def __init__(self, proof: _Optional[str] = ..., next_page: _Optional[bytes] = ..., detail: _Optional[str] = ...) -> None: ...

class LetterRequest(_message.Message):
    __slots__ = ("chain_id", "content")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    content: bytes
    def __init__(self, chain_id: _Optional[bytes] = ..., content: _Optional[bytes] = ...) -> None: ...

class LetterReply(_message.Message):
    __slots__ = ("read_number", "feeder_epoch", "letter")
    READ_NUMBER_FIELD_NUMBER: _ClassVar[int]
    FEEDER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    LETTER_FIELD_NUMBER: _ClassVar[int]
    read_number: int
    feeder_epoch: int
    letter: bytes
    def __init__(self, read_number: _Optional[int] = ..., feeder_epoch: _Optional[int] = ..., letter: _Optional[bytes] = ...) -> None: ...

class Frame(_message.Message):
    __slots__ = ("challenge", "answer", "messages", "chunk", "batch_request", "batch_part")
    CHALLENGE_FIELD_NUMBER: _ClassVar[int]
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    BATCH_REQUEST_FIELD_NUMBER: _ClassVar[int]
    BATCH_PART_FIELD_NUMBER: _ClassVar[int]
    challenge: Challenge
    answer: Answer
    messages: _containers.RepeatedCompositeFieldContainer[ChainMessage]
    chunk: Chunk
    batch_request: BatchRequest
    batch_part: BatchPart
    def __init__(self, challenge: _Optional[_Union[Challenge, _Mapping]] = ..., answer: _Optional[_Union[Answer, _Mapping]] = ..., messages: _Optional[_Iterable[_Union[ChainMessage, _Mapping]]] = ..., chunk: _Optional[_Union[Chunk, _Mapping]] = ..., batch_request: _Optional[_Union[BatchRequest, _Mapping]] = ..., batch_part: _Optional[_Union[BatchPart, _Mapping]] = ...) -> None: ...

class Challenge(_message.Message):
    __slots__ = ("nonce",)
    NONCE_FIELD_NUMBER: _ClassVar[int]
    nonce: bytes
    def __init__(self, nonce: _Optional[bytes] = ...) -> None: ...

class Answer(_message.Message):
    __slots__ = ("certificate", "signature")
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    certificate: bytes
    signature: bytes
    def __init__(self, certificate: _Optional[bytes] = ..., signature: _Optional[bytes] = ...) -> None: ...

class ChainMessage(_message.Message):
    __slots__ = ("chain_id", "consensus", "transactions")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    CONSENSUS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    consensus: bytes
    transactions: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, chain_id: _Optional[bytes] = ..., consensus: _Optional[bytes] = ..., transactions: _Optional[_Iterable[bytes]] = ...) -> None: ...

class Chunk(_message.Message):
    __slots__ = ("chain_id", "digest", "size", "offset", "data", "is_transaction")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    IS_TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    digest: bytes
    size: int
    offset: int
    data: bytes
    is_transaction: bool
    def __init__(self, chain_id: _Optional[bytes] = ..., digest: _Optional[bytes] = ..., size: _Optional[int] = ..., offset: _Optional[int] = ..., data: _Optional[bytes] = ..., is_transaction: _Optional[bool] = ...) -> None: ...

class BatchRequest(_message.Message):
    __slots__ = ("chain_id", "root", "height", "place", "offset")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    HEIGHT_FIELD_NUMBER: _ClassVar[int]
    PLACE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    root: bytes
    height: int
    place: int
    offset: int
    def __init__(self, chain_id: _Optional[bytes] = ..., root: _Optional[bytes] = ..., height: _Optional[int] = ..., place: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class BatchPart(_message.Message):
    __slots__ = ("chain_id", "root", "size", "offset", "data")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    root: bytes
    size: int
    offset: int
    data: bytes
    def __init__(self, chain_id: _Optional[bytes] = ..., root: _Optional[bytes] = ..., size: _Optional[int] = ..., offset: _Optional[int] = ..., data: _Optional[bytes] = ...) -> None: ...

class ReadingsPart(_message.Message):
    __slots__ = ("chain_id", "size", "data", "signature")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    size: int
    data: bytes
    signature: bytes
    def __init__(self, chain_id: _Optional[bytes] = ..., size: _Optional[int] = ..., data: _Optional[bytes] = ..., signature: _Optional[bytes] = ...) -> None: ...

class SubmitRequest(_message.Message):
    __slots__ = ("chain_id", "transaction", "wait", "force")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    transaction: bytes
    wait: bool
    force: bool
    def __init__(self, chain_id: _Optional[bytes] = ..., transaction: _Optional[bytes] = ..., wait: _Optional[bool] = ..., force: _Optional[bool] = ...) -> None: ...

class SubmitReply(_message.Message):
    __slots__ = ("digest", "height", "code", "detail")
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    HEIGHT_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    digest: bytes
    height: int
    code: str
    detail: str
    def __init__(self, digest: _Optional[bytes] = ..., height: _Optional[int] = ..., code: _Optional[str] = ..., detail: _Optional[str] = ...) -> None: ...

class SubmitManyRequest(_message.Message):
    __slots__ = ("chain_id", "transactions", "wait")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    transactions: _containers.RepeatedScalarFieldContainer[bytes]
    wait: bool
    def __init__(self, chain_id: _Optional[bytes] = ..., transactions: _Optional[_Iterable[bytes]] = ..., wait: _Optional[bool] = ...) -> None: ...

class SubmitManyReply(_message.Message):
    __slots__ = ("replies",)
    REPLIES_FIELD_NUMBER: _ClassVar[int]
    replies: _containers.RepeatedCompositeFieldContainer[SubmitReply]
    def __init__(self, replies: _Optional[_Iterable[_Union[SubmitReply, _Mapping]]] = ...) -> None: ...

class EntriesRequest(_message.Message):
    __slots__ = ("chain_id", "prefix", "after")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    prefix: bytes
    after: bytes
    def __init__(self, chain_id: _Optional[bytes] = ..., prefix: _Optional[bytes] = ..., after: _Optional[bytes] = ...) -> None: ...

class EntriesReply(_message.Message):
    __slots__ = ("keys", "values", "has_more")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    values: _containers.RepeatedScalarFieldContainer[bytes]
    has_more: bool
    def __init__(self, keys: _Optional[_Iterable[bytes]] = ..., values: _Optional[_Iterable[bytes]] = ..., has_more: _Optional[bool] = ...) -> None: ...

class StatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StatusReply(_message.Message):
    __slots__ = ("node", "organization", "public_key", "chains", "peers", "alerts", "uncleared", "alert_details", "mirror", "mirror_is_ready")
    class UnclearedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NODE_FIELD_NUMBER: _ClassVar[int]
    ORGANIZATION_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    CHAINS_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    ALERTS_FIELD_NUMBER: _ClassVar[int]
    UNCLEARED_FIELD_NUMBER: _ClassVar[int]
    ALERT_DETAILS_FIELD_NUMBER: _ClassVar[int]
    MIRROR_FIELD_NUMBER: _ClassVar[int]
    MIRROR_IS_READY_FIELD_NUMBER: _ClassVar[int]
    node: str
    organization: str
    public_key: bytes
    chains: _containers.RepeatedCompositeFieldContainer[ChainStatus]
    peers: _containers.RepeatedCompositeFieldContainer[PeerStatus]
    alerts: _containers.RepeatedScalarFieldContainer[str]
    uncleared: _containers.ScalarMap[str, str]
    alert_details: _containers.RepeatedCompositeFieldContainer[AlertDetails]
    mirror: str
    mirror_is_ready: bool
    def __init__(self, node: _Optional[str] = ..., organization: _Optional[str] = ..., public_key: _Optional[bytes] = ..., chains: _Optional[_Iterable[_Union[ChainStatus, _Mapping]]] = ..., peers: _Optional[_Iterable[_Union[PeerStatus, _Mapping]]] = ..., alerts: _Optional[_Iterable[str]] = ..., uncleared: _Optional[_Mapping[str, str]] = ..., alert_details: _Optional[_Iterable[_Union[AlertDetails, _Mapping]]] = ..., mirror: _Optional[str] = ..., mirror_is_ready: _Optional[bool] = ...) -> None: ...

class AlertDetails(_message.Message):
    __slots__ = ("kind", "subject", "rank", "since_ms")
    KIND_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    RANK_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    subject: str
    rank: str
    since_ms: int
    def __init__(self, kind: _Optional[str] = ..., subject: _Optional[str] = ..., rank: _Optional[str] = ..., since_ms: _Optional[int] = ...) -> None: ...

class ChainStatus(_message.Message):
    __slots__ = ("name", "chain_id", "height", "time_ms", "epoch", "view", "final_view", "may_vote", "healthy", "waiting_transactions", "finality_p50_us", "finality_p99_us", "finality_samples", "transactions", "tip", "sync_p50_us", "settlements", "in_doubt", "in_doubt_total", "regions", "followed", "sources", "fault", "ended_until_s", "collateral", "accounts", "more_short_accounts", "surplus_micro", "unsettled_micro", "seats", "frozen_regions", "catching_up", "protocol_version", "first_height", "first_time_ms", "ledger_bytes", "advice", "awaits_seat", "seat_height", "served_seats")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    HEIGHT_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    FINAL_VIEW_FIELD_NUMBER: _ClassVar[int]
    MAY_VOTE_FIELD_NUMBER: _ClassVar[int]
    HEALTHY_FIELD_NUMBER: _ClassVar[int]
    WAITING_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    FINALITY_P50_US_FIELD_NUMBER: _ClassVar[int]
    FINALITY_P99_US_FIELD_NUMBER: _ClassVar[int]
    FINALITY_SAMPLES_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    TIP_FIELD_NUMBER: _ClassVar[int]
    SYNC_P50_US_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENTS_FIELD_NUMBER: _ClassVar[int]
    IN_DOUBT_FIELD_NUMBER: _ClassVar[int]
    IN_DOUBT_TOTAL_FIELD_NUMBER: _ClassVar[int]
    REGIONS_FIELD_NUMBER: _ClassVar[int]
    FOLLOWED_FIELD_NUMBER: _ClassVar[int]
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    FAULT_FIELD_NUMBER: _ClassVar[int]
    ENDED_UNTIL_S_FIELD_NUMBER: _ClassVar[int]
    COLLATERAL_FIELD_NUMBER: _ClassVar[int]
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    MORE_SHORT_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    SURPLUS_MICRO_FIELD_NUMBER: _ClassVar[int]
    UNSETTLED_MICRO_FIELD_NUMBER: _ClassVar[int]
    SEATS_FIELD_NUMBER: _ClassVar[int]
    FROZEN_REGIONS_FIELD_NUMBER: _ClassVar[int]
    CATCHING_UP_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_VERSION_FIELD_NUMBER: _ClassVar[int]
    FIRST_HEIGHT_FIELD_NUMBER: _ClassVar[int]
    FIRST_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    LEDGER_BYTES_FIELD_NUMBER: _ClassVar[int]
    ADVICE_FIELD_NUMBER: _ClassVar[int]
    AWAITS_SEAT_FIELD_NUMBER: _ClassVar[int]
    SEAT_HEIGHT_FIELD_NUMBER: _ClassVar[int]
    SERVED_SEATS_FIELD_NUMBER: _ClassVar[int]
    name: str
    chain_id: bytes
    height: int
    time_ms: int
    epoch: int
    view: int
    final_view: int
    may_vote: bool
    healthy: bool
    waiting_transactions: int
    finality_p50_us: int
    finality_p99_us: int
    finality_samples: int
    transactions: int
    tip: bytes
    sync_p50_us: int
    settlements: _containers.RepeatedCompositeFieldContainer[SettlementCount]
    in_doubt: _containers.RepeatedCompositeFieldContainer[InDoubt]
    in_doubt_total: int
    regions: _containers.RepeatedScalarFieldContainer[str]
    followed: bool
    sources: _containers.RepeatedScalarFieldContainer[str]
    fault: str
    ended_until_s: int
    collateral: _containers.RepeatedCompositeFieldContainer[Collateral]
    accounts: _containers.RepeatedCompositeFieldContainer[Funds]
    more_short_accounts: int
    surplus_micro: int
    unsettled_micro: int
    seats: _containers.RepeatedScalarFieldContainer[str]
    frozen_regions: _containers.RepeatedScalarFieldContainer[str]
    catching_up: bool
    protocol_version: int
    first_height: int
    first_time_ms: int
    ledger_bytes: int
    advice: str
    awaits_seat: bool
    seat_height: int
    served_seats: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., chain_id: _Optional[bytes] = ..., height: _Optional[int] = ..., time_ms: _Optional[int] = ..., epoch: _Optional[int] = ..., view: _Optional[int] = ..., final_view: _Optional[int] = ..., may_vote: _Optional[bool] = ..., healthy: _Optional[bool] = ..., waiting_transactions: _Optional[int] = ..., finality_p50_us: _Optional[int] = ..., finality_p99_us: _Optional[int] = ..., finality_samples: _Optional[int] = ..., transactions: _Optional[int] = ..., tip: _Optional[bytes] = ..., sync_p50_us: _Optional[int] = ..., settlements: _Optional[_Iterable[_Union[SettlementCount, _Mapping]]] = ..., in_doubt: _Optional[_Iterable[_Union[InDoubt, _Mapping]]] = ..., in_doubt_total: _Optional[int] = ..., regions: _Optional[_Iterable[str]] = ..., followed: _Optional[bool] = ..., sources: _Optional[_Iterable[str]] = ..., fault: _Optional[str] = ..., ended_until_s: _Optional[int] = ..., collateral: _Optional[_Iterable[_Union[Collateral, _Mapping]]] = ..., accounts: _Optional[_Iterable[_Union[Funds, _Mapping]]] = ..., more_short_accounts: _Optional[int] = ..., surplus_micro: _Optional[int] = ..., unsettled_micro: _Optional[int] = ..., seats: _Optional[_Iterable[str]] = ..., frozen_regions: _Optional[_Iterable[str]] = ..., catching_up: _Optional[bool] = ..., protocol_version: _Optional[int] = ..., first_height: _Optional[int] = ..., first_time_ms: _Optional[int] = ..., ledger_bytes: _Optional[int] = ..., advice: _Optional[str] = ..., awaits_seat: _Optional[bool] = ..., seat_height: _Optional[int] = ..., served_seats: _Optional[_Iterable[str]] = ...) -> None: ...

class Collateral(_message.Message):
    __slots__ = ("region", "asset", "limit_micro", "debt_micro", "reserved_micro", "free_micro", "low")
    REGION_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    LIMIT_MICRO_FIELD_NUMBER: _ClassVar[int]
    DEBT_MICRO_FIELD_NUMBER: _ClassVar[int]
    RESERVED_MICRO_FIELD_NUMBER: _ClassVar[int]
    FREE_MICRO_FIELD_NUMBER: _ClassVar[int]
    LOW_FIELD_NUMBER: _ClassVar[int]
    region: str
    asset: str
    limit_micro: int
    debt_micro: int
    reserved_micro: int
    free_micro: int
    low: bool
    def __init__(self, region: _Optional[str] = ..., asset: _Optional[str] = ..., limit_micro: _Optional[int] = ..., debt_micro: _Optional[int] = ..., reserved_micro: _Optional[int] = ..., free_micro: _Optional[int] = ..., low: _Optional[bool] = ...) -> None: ...

class Funds(_message.Message):
    __slots__ = ("owner", "asset", "balance_micro", "debt_micro", "free_micro", "low")
    OWNER_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    BALANCE_MICRO_FIELD_NUMBER: _ClassVar[int]
    DEBT_MICRO_FIELD_NUMBER: _ClassVar[int]
    FREE_MICRO_FIELD_NUMBER: _ClassVar[int]
    LOW_FIELD_NUMBER: _ClassVar[int]
    owner: str
    asset: str
    balance_micro: int
    debt_micro: int
    free_micro: int
    low: bool
    def __init__(self, owner: _Optional[str] = ..., asset: _Optional[str] = ..., balance_micro: _Optional[int] = ..., debt_micro: _Optional[int] = ..., free_micro: _Optional[int] = ..., low: _Optional[bool] = ...) -> None: ...

class SettlementCount(_message.Message):
    __slots__ = ("state", "count")
    STATE_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    state: str
    count: int
    def __init__(self, state: _Optional[str] = ..., count: _Optional[int] = ...) -> None: ...

class InDoubt(_message.Message):
    __slots__ = ("sid", "since_height", "since_ms")
    SID_FIELD_NUMBER: _ClassVar[int]
    SINCE_HEIGHT_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    sid: str
    since_height: int
    since_ms: int
    def __init__(self, sid: _Optional[str] = ..., since_height: _Optional[int] = ..., since_ms: _Optional[int] = ...) -> None: ...

class PeerStatus(_message.Message):
    __slots__ = ("name", "public_key", "connected", "reason")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    CONNECTED_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    name: str
    public_key: bytes
    connected: bool
    reason: str
    def __init__(self, name: _Optional[str] = ..., public_key: _Optional[bytes] = ..., connected: _Optional[bool] = ..., reason: _Optional[str] = ...) -> None: ...

class SnapshotRequest(_message.Message):
    __slots__ = ("chain_id", "from_ms")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_MS_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    from_ms: int
    def __init__(self, chain_id: _Optional[bytes] = ..., from_ms: _Optional[int] = ...) -> None: ...

class SnapshotPart(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class BlockRequest(_message.Message):
    __slots__ = ("chain_id", "height", "digest")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    HEIGHT_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    height: int
    digest: bytes
    def __init__(self, chain_id: _Optional[bytes] = ..., height: _Optional[int] = ..., digest: _Optional[bytes] = ...) -> None: ...

class BlockReply(_message.Message):
    __slots__ = ("block", "certificate", "results", "refusals")
    BLOCK_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    REFUSALS_FIELD_NUMBER: _ClassVar[int]
    block: bytes
    certificate: bytes
    results: BlockResults
    refusals: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, block: _Optional[bytes] = ..., certificate: _Optional[bytes] = ..., results: _Optional[_Union[BlockResults, _Mapping]] = ..., refusals: _Optional[_Iterable[bytes]] = ...) -> None: ...

class BlockResults(_message.Message):
    __slots__ = ("receipts", "keys", "values", "deleted_keys")
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    DELETED_KEYS_FIELD_NUMBER: _ClassVar[int]
    receipts: _containers.RepeatedScalarFieldContainer[bytes]
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    values: _containers.RepeatedScalarFieldContainer[bytes]
    deleted_keys: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, receipts: _Optional[_Iterable[bytes]] = ..., keys: _Optional[_Iterable[bytes]] = ..., values: _Optional[_Iterable[bytes]] = ..., deleted_keys: _Optional[_Iterable[bytes]] = ...) -> None: ...

class TransactionRequest(_message.Message):
    __slots__ = ("chain_id", "digest")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    digest: bytes
    def __init__(self, chain_id: _Optional[bytes] = ..., digest: _Optional[bytes] = ...) -> None: ...

class ParticipantRequest(_message.Message):
    __slots__ = ("chain_id", "participant")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    PARTICIPANT_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    participant: str
    def __init__(self, chain_id: _Optional[bytes] = ..., participant: _Optional[str] = ...) -> None: ...

class ParticipantReply(_message.Message):
    __slots__ = ("public_key", "next_sequence", "height", "first_height", "missing_history", "free_sequence", "knows_keys")
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    NEXT_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    HEIGHT_FIELD_NUMBER: _ClassVar[int]
    FIRST_HEIGHT_FIELD_NUMBER: _ClassVar[int]
    MISSING_HISTORY_FIELD_NUMBER: _ClassVar[int]
    FREE_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    KNOWS_KEYS_FIELD_NUMBER: _ClassVar[int]
    public_key: bytes
    next_sequence: int
    height: int
    first_height: int
    missing_history: str
    free_sequence: int
    knows_keys: bool
    def __init__(self, public_key: _Optional[bytes] = ..., next_sequence: _Optional[int] = ..., height: _Optional[int] = ..., first_height: _Optional[int] = ..., missing_history: _Optional[str] = ..., free_sequence: _Optional[int] = ..., knows_keys: _Optional[bool] = ...) -> None: ...

class AccountRequest(_message.Message):
    __slots__ = ("chain_id", "owner", "asset")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    owner: str
    asset: str
    def __init__(self, chain_id: _Optional[bytes] = ..., owner: _Optional[str] = ..., asset: _Optional[str] = ...) -> None: ...

class FinalityProof(_message.Message):
    __slots__ = ("boundaries", "certificate", "certified", "history", "header")
    BOUNDARIES_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    CERTIFIED_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    HEADER_FIELD_NUMBER: _ClassVar[int]
    boundaries: _containers.RepeatedScalarFieldContainer[bytes]
    certificate: bytes
    certified: bytes
    history: _containers.RepeatedScalarFieldContainer[bytes]
    header: bytes
    def __init__(self, boundaries: _Optional[_Iterable[bytes]] = ..., certificate: _Optional[bytes] = ..., certified: _Optional[bytes] = ..., history: _Optional[_Iterable[bytes]] = ..., header: _Optional[bytes] = ...) -> None: ...

class StateEntryProof(_message.Message):
    __slots__ = ("finality", "key", "value", "present", "proof")
    FINALITY_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    PRESENT_FIELD_NUMBER: _ClassVar[int]
    PROOF_FIELD_NUMBER: _ClassVar[int]
    finality: FinalityProof
    key: bytes
    value: bytes
    present: bool
    proof: bytes
    def __init__(self, finality: _Optional[_Union[FinalityProof, _Mapping]] = ..., key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., present: _Optional[bool] = ..., proof: _Optional[bytes] = ...) -> None: ...

class ReceiptProof(_message.Message):
    __slots__ = ("finality", "receipt", "inclusion", "receipts")
    FINALITY_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    INCLUSION_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    finality: FinalityProof
    receipt: bytes
    inclusion: _containers.RepeatedScalarFieldContainer[bytes]
    receipts: int
    def __init__(self, finality: _Optional[_Union[FinalityProof, _Mapping]] = ..., receipt: _Optional[bytes] = ..., inclusion: _Optional[_Iterable[bytes]] = ..., receipts: _Optional[int] = ...) -> None: ...

class HistoryRequest(_message.Message):
    __slots__ = ("chain_id", "size", "height", "inclusion")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    HEIGHT_FIELD_NUMBER: _ClassVar[int]
    INCLUSION_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    size: int
    height: int
    inclusion: bool
    def __init__(self, chain_id: _Optional[bytes] = ..., size: _Optional[int] = ..., height: _Optional[int] = ..., inclusion: _Optional[bool] = ...) -> None: ...

class HistoryReply(_message.Message):
    __slots__ = ("size", "root", "proof")
    SIZE_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    PROOF_FIELD_NUMBER: _ClassVar[int]
    size: int
    root: bytes
    proof: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, size: _Optional[int] = ..., root: _Optional[bytes] = ..., proof: _Optional[_Iterable[bytes]] = ...) -> None: ...

class CheckpointRequest(_message.Message):
    __slots__ = ("chain_id",)
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    def __init__(self, chain_id: _Optional[bytes] = ...) -> None: ...

class CheckpointReply(_message.Message):
    __slots__ = ("note",)
    NOTE_FIELD_NUMBER: _ClassVar[int]
    note: bytes
    def __init__(self, note: _Optional[bytes] = ...) -> None: ...

class SettlementRequest(_message.Message):
    __slots__ = ("chain_id", "height", "index")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    HEIGHT_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    height: int
    index: int
    def __init__(self, chain_id: _Optional[bytes] = ..., height: _Optional[int] = ..., index: _Optional[int] = ...) -> None: ...

class SettlementReply(_message.Message):
    __slots__ = ("state", "reason", "closed", "deadline_height", "decided_height", "participants")
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_HEIGHT_FIELD_NUMBER: _ClassVar[int]
    DECIDED_HEIGHT_FIELD_NUMBER: _ClassVar[int]
    PARTICIPANTS_FIELD_NUMBER: _ClassVar[int]
    state: str
    reason: str
    closed: bool
    deadline_height: int
    decided_height: int
    participants: _containers.RepeatedCompositeFieldContainer[SettlementParticipant]
    def __init__(self, state: _Optional[str] = ..., reason: _Optional[str] = ..., closed: _Optional[bool] = ..., deadline_height: _Optional[int] = ..., decided_height: _Optional[int] = ..., participants: _Optional[_Iterable[_Union[SettlementParticipant, _Mapping]]] = ...) -> None: ...

class SettlementParticipant(_message.Message):
    __slots__ = ("region", "verdict", "applied")
    REGION_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    APPLIED_FIELD_NUMBER: _ClassVar[int]
    region: str
    verdict: str
    applied: bool
    def __init__(self, region: _Optional[str] = ..., verdict: _Optional[str] = ..., applied: _Optional[bool] = ...) -> None: ...

class StreamRequest(_message.Message):
    __slots__ = ("chain_id", "from_height", "with_results")
    CHAIN_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_HEIGHT_FIELD_NUMBER: _ClassVar[int]
    WITH_RESULTS_FIELD_NUMBER: _ClassVar[int]
    chain_id: bytes
    from_height: int
    with_results: bool
    def __init__(self, chain_id: _Optional[bytes] = ..., from_height: _Optional[int] = ..., with_results: _Optional[bool] = ...) -> None: ...
