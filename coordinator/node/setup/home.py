"""A node's folder. `gridaccord init` writes it, and `gridaccord serve` runs the node.

node.yaml                       the settings: `NodeSettings`
member.yaml                     the organization's public keys, for the other members: `members.Member`
keys/validator.key              Ed25519, the consensus key
keys/participant.key            Ed25519, signs the organization's transactions
tls/node.key, tls/node.pem      the node's own certificate; a running node reloads it when it changes
tls/gateway.key, .pem           for programs that submit transactions or readings
tls/auditor.key, .pem           for programs that only read
tls/authority.pem, tls/revoked.pem
chains/<name>/genesis.json, ledger.sqlite, consensus.journal, sign.guard, batches.sqlite, index.sqlite,
                                escrow.sqlite
gateway/<name>/                 the keys of meters, and the data of `gridaccord gateway`
"""

from __future__ import annotations

import re
import stat
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import lru_cache
from pathlib import Path
from typing import Annotated, Self, TypeVar

import yaml
from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    SerializerFunctionWrapHandler,
    ValidationError,
    model_serializer,
    model_validator,
)

from coordinator.consensus.config import Config
from coordinator.consensus.errors import DecodeError
from coordinator.ledger.machine.genesis import Genesis, decode_genesis
from coordinator.ledger.storage.database import MIGRATE, is_format_2, open_database
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.identity import Credentials, read_revocations
from coordinator.node.setup.setting_errors import KEY_FORM, NAME_FORM, explain

INTERCONNECTION, EQUIVALENTS, GRID, SECRET = "interconnection.json", "equivalents", "grid.json", "region.secret"
"""The names of the grid files in a chain's folder. `interval_files` explains which nodes have which files."""
GROUPS = "groups.json"
LATER_TERMS = "terms"
Name = Annotated[str, Field(pattern=NAME_FORM)]
File = Annotated[Path, BeforeValidator(lambda given: str(given) if isinstance(given, int) else given)]
"""A path. Numbers are accepted too, because YAML reads a folder name such as 2035 as a number."""
Key = Annotated[str, Field(pattern=KEY_FORM)]
"""An Ed25519 public key."""
NODE = "node"
_MS = 1_000_000
_STALLED_DELAYS = 30
_HEARTBEAT_MS = 1_000
_IDLE_MS = 15_000
_VALUES_MAX = 1_000_000
_DEPTH_MAX = 64
_CHAIN_NAME_MAX = 41
_LATER_KEYS = ("executes_followed", "follows_own_node")
_Settings = TypeVar("_Settings", bound=BaseModel)


def is_address(text: str) -> bool:
    """Return whether a text has the form HOST:PORT, with a port from 1 to 65535."""
    host, _, port = text.rpartition(":")
    return bool(host) and port.isdecimal() and 0 < int(port) < 2**16


def checked_chain_name(name: str) -> str:
    """Return the name of a chain. It is also a folder's name, and may be in any language. Raises ValueError."""
    is_plain = name.isprintable() and name == name.strip() and not name.startswith(".") and not {*name} & {*"/\\"}
    if not (is_plain and 0 < len(name) <= _CHAIN_NAME_MAX):
        allowed = f"1 to {_CHAIN_NAME_MAX} characters, without slashes, outer spaces or a dot at the start"
        raise ValueError(f"{name[:60]!r} cannot name the folder of a chain; use {allowed}")
    return name


ChainName = Annotated[str, AfterValidator(checked_chain_name)]


class Strict(BaseModel):
    """Base class for settings. It refuses unknown keys, and reads a number as text where needed, as in `bus: 309`."""

    model_config = ConfigDict(extra="forbid", frozen=True, coerce_numbers_to_str=True, allow_inf_nan=False)


class Pace(Strict):
    """The timing of a chain. All validators should use the same values, but nothing breaks if the values differ."""

    delay_ms: Annotated[int, Field(ge=1, le=60_000)] = 250
    """The network delay from which timeouts are derived."""
    heartbeat_ms: Annotated[int, Field(ge=0, le=3_600_000)] = _HEARTBEAT_MS
    """How long a leader without transactions waits before it makes an empty block. Use at most 1000 on a chain with a
    market. Each block advances the market's timers by at most one second, so with fewer blocks the timers run slow."""
    minimum_interval_ms: Annotated[int, Field(ge=0, le=60_000)] = 0
    block_transactions: Annotated[int, Field(ge=1, le=10_000)] = 500
    idle_ms: Annotated[int, Field(ge=0, le=60_000)] | None = None
    """The time between empty blocks while nothing waits for a block. With 0, the chain always keeps its heartbeat.
    Default: 15000, but 0 in a run and if `heartbeat_ms` is below 1000."""

    @model_serializer(mode="wrap")
    def _without_unused_key(self, dump: SerializerFunctionWrapHandler) -> dict[str, object]:
        """Leave out the key that earlier releases refuse, unless it is in use."""
        return {key: value for key, value in dump(self).items() if value is not None}

    @property
    def rest_ms(self) -> int:
        """The time for which an idle chain rests, or 0 if it keeps its heartbeat."""
        by_default_ms = _IDLE_MS if self.heartbeat_ms >= _HEARTBEAT_MS else 0
        idle_ms = by_default_ms if self.idle_ms is None else self.idle_ms
        return idle_ms if idle_ms > self.heartbeat_ms else 0

    def for_run(self) -> Pace:
        """Return the pace for a run. Its driver waits for empty blocks, so by default the chain never rests."""
        return self if self.idle_ms is not None else self.model_copy(update={"idle_ms": 0})

    @property
    def stalled_after_s(self) -> float:
        """Seconds without a final block after which the chain counts as stalled, not counting its rest."""
        limit_ms = 3 * max(self.heartbeat_ms, self.minimum_interval_ms) + _STALLED_DELAYS * self.delay_ms
        return max(3.0, limit_ms / 1000)

    def config(self, epoch_length: int, versions: Sequence[int]) -> Config:
        """Return the configuration of a consensus core that supports these protocol versions."""
        return Config(
            self.delay_ms * _MS,
            epoch_length,
            heartbeat_ns=self.heartbeat_ms * _MS,
            minimum_interval_ns=self.minimum_interval_ms * _MS,
            lowest_version=min(versions),
            highest_version=max(versions),
            idle_ns=self.rest_ms * _MS,
        )


class ChainSettings(Strict):
    """A chain that this node validates, or follows."""

    name: ChainName
    pace: Pace = Pace()
    readers: tuple[Name, ...] = ()
    """Organizations that may read a region's blocks (offers and bills) from this node without being validators."""


class PeerSettings(Strict):
    """Another node of the consortium, and how to reach it."""

    name: Name
    organization: Name
    public_key: Key
    address: str


class NodeSettings(Strict):
    """The content of `node.yaml`."""

    name: Name
    organization: Name
    listen: str
    metrics: str = ""
    """HOST:PORT of the Prometheus page, or empty for none. The page is unencrypted, so use a loopback address."""
    chains: tuple[ChainSettings, ...]
    follows: tuple[ChainSettings, ...] = ()
    """Chains that the node reads but does not validate. For example, a region's validator may follow the hub."""
    peers: tuple[PeerSettings, ...] = ()
    parties: str = ""
    """HOST:PORT at which households read their own bills and contracts without a certificate, or empty for none."""
    executes_followed: bool = False
    """Execute every block of the followed chains, instead of checking its results against its header. This takes more
    CPU time, but also notices a block that a quorum has finalized against the rules."""
    follows_own_node: str = ""
    """HOST:PORT of a node with the same consensus key that validates the followed chains, or empty for none. This node
    then reads those chains only from there, and lets that node sign its transactions for them. A run sets this key."""

    @model_serializer(mode="wrap")
    def _without_unused_keys(self, dump: SerializerFunctionWrapHandler) -> dict[str, object]:
        """Leave out the keys that earlier releases refuse, unless they are in use."""
        return {key: value for key, value in dump(self).items() if value or key not in _LATER_KEYS}

    @model_validator(mode="after")
    def _check_chains(self) -> Self:
        both = {chain.name for chain in self.chains} & {chain.name for chain in self.follows}
        if self.follows_own_node and not is_address(self.follows_own_node):
            raise ValueError("follows_own_node is not a host with a port; write it like node.example.org:7101")
        if both:
            raise ValueError(f"chain {min(both)} is listed under both chains and follows; remove one")
        return self


class Home:
    """A node's folder and its settings."""

    def __init__(self, path: Path, settings: NodeSettings | None = None) -> None:
        """Read the settings, unless they are given. Raises ConfigurationError."""
        self.path = path
        self._stamp = self._changed_at()
        if settings is None and not self._stamp and (path / "card.yaml").exists():
            remedy = "ask the grid's operator, who can also deliver your readings"
            raise ConfigurationError(f"{path} is a party's folder, but this command needs a node; {remedy}")
        self.settings = settings or read_settings(path / "node.yaml", NodeSettings)

    def _changed_at(self) -> int:
        file = self.path / "node.yaml"
        return file.stat().st_mtime_ns if file.exists() else 0

    def refreshed(self) -> Home:
        """Return a new `Home` if `node.yaml` has changed, else this one. Raises ConfigurationError."""
        return self if self._changed_at() == self._stamp else Home(self.path)

    @property
    def validator_key(self) -> Path:
        """The file of the consensus key."""
        return self.path / "keys" / "validator.key"

    def chain_folder(self, chain: str) -> Path:
        """Return the folder with a chain's files."""
        return self.path / "chains" / chain

    def genesis(self, chain: str) -> Genesis:
        """Return the genesis document of a chain. Raises ConfigurationError."""
        path = self.chain_folder(chain) / "genesis.json"
        try:
            genesis = decode_genesis(path.read_bytes())
        except (OSError, DecodeError) as error:
            raise ConfigurationError(f"{path}: {error}; copy the consortium's genesis file there") from None
        ledger = path.with_name("ledger.sqlite")
        # The document of a chain of format 2 has no salt. Today's rule would derive a wrong chain id from it.
        if b'"salt"' not in genesis.encoded and ledger.is_file():
            with closing(open_database(ledger, read_only=True)) as connection:
                if is_format_2(connection):
                    raise ConfigurationError(f"{ledger}: {MIGRATE}")
        return genesis

    def credentials(self, holder: str = NODE) -> Credentials:
        """Return the TLS key and certificates of `holder`: node, gateway or auditor. Raises ConfigurationError."""
        folder = self.path / "tls"
        try:
            mode = stat.S_IMODE((folder / f"{holder}.key").stat().st_mode)
            parts = [(folder / name).read_bytes() for name in (f"{holder}.key", f"{holder}.pem", "authority.pem")]
        except OSError as error:
            raise ConfigurationError(f"{error.filename}: {error.strerror}; is this a node's folder?") from None
        if mode & 0o077:
            problem = f"mode {mode:04o} lets other users read the key"
            raise ConfigurationError(f"{folder / holder}.key: {problem}; chmod 600 it")
        return Credentials(*parts)

    def revoked(self, authority: bytes) -> frozenset[int]:
        """Return the serial numbers of revoked certificates. The set is empty if there is no revocation list."""
        return self.read_revoked(self.path / "tls" / "revoked.pem", authority)

    @staticmethod
    def read_revoked(path: Path, authority: bytes) -> frozenset[int]:
        """Return the serial numbers in a signed revocation list. The set is empty if the file does not exist."""
        return read_revocations(path.read_bytes(), authority) if path.is_file() else frozenset()


class _Loader(yaml.SafeLoader):
    """Reads 2020-01-27, 0101 and `no` as text, because they can be names of cases, buses and regions."""

    def fetch_more_tokens(self) -> None:
        if self.flow_level + len(self.indents) > _DEPTH_MAX:
            raise RecursionError  # Stop early: the scanner's time grows with the square of the depth.
        super().fetch_more_tokens()


_Loader.yaml_implicit_resolvers = {
    first: [(tag, form) for tag, form in forms if tag.rpartition(":")[2] not in ("timestamp", "int", "bool")]
    for first, forms in yaml.SafeLoader.yaml_implicit_resolvers.items()
}
_Loader.add_implicit_resolver("tag:yaml.org,2002:int", re.compile(r"[-+]?(0|[1-9][0-9]*)$"), list("-+0123456789"))
_Loader.add_implicit_resolver("tag:yaml.org,2002:bool", re.compile(r"([Tt]rue|[Ff]alse|TRUE|FALSE)$"), list("tTfF"))


def _values(node: yaml.Node, known: dict[int, int]) -> int:
    """Count the values under a YAML node, with all aliases expanded.

    With aliases, a few lines can expand to billions of values.
    """
    if id(node) not in known:
        known[id(node)] = _VALUES_MAX + 1  # A node that contains itself gets this count, and so exceeds the limit.
        parts = node.value if isinstance(node, yaml.CollectionNode) else ()
        children = (child for part in parts for child in (part if isinstance(part, tuple) else (part,)))
        known[id(node)] = 1 + sum(_values(child, known) for child in children)
    return known[id(node)]


def _repeated_keys(node: yaml.Node | None) -> Iterator[yaml.Node]:
    seen = set()
    for part in node.value if isinstance(node, yaml.CollectionNode) else ():
        key, value = part if isinstance(part, tuple) else (None, part)
        if isinstance(key, yaml.ScalarNode):
            yield from [key] if key.value in seen else []
            seen.add(key.value)
        yield from _repeated_keys(value)


@lru_cache(16)
def _composed(text: str) -> yaml.Node | None:
    """Return the YAML nodes of a text. The gateways of many regions read the same long `node.yaml`."""
    document: yaml.Node | None = yaml.compose(text, _Loader)
    return document


def read_settings(path: Path, kind: type[_Settings], *, refuse_repeats: bool = False) -> _Settings:
    """Read and check a YAML file. Raises ConfigurationError with the name of the faulty setting.

    If a key is repeated, its last value counts, unless `refuse_repeats` is given.
    """
    try:
        data = path.read_bytes()
        # Windows PowerShell saves text as UTF-16.
        text = data.decode("utf-16" if data.startswith((BOM_UTF16_LE, BOM_UTF16_BE)) else "utf-8")
        document = _composed(text) if kind is NodeSettings else yaml.compose(text, _Loader)
        if document is not None and _values(document, {}) > _VALUES_MAX:
            raise ConfigurationError(f"{path}: has over {_VALUES_MAX:,} values; use fewer aliases (*name)")
        for key in _repeated_keys(document) if refuse_repeats else ():
            raise ConfigurationError(f"{path}: line {key.start_mark.line + 1}: {key.value!r:.60} is repeated; keep one")
        content = None if document is None else _Loader("").construct_document(document)
    except OSError as error:
        raise ConfigurationError(f"{path}: {error.strerror}; check the path") from None
    except UnicodeDecodeError:
        raise ConfigurationError(f"{path}: is not UTF-8 text; save it as YAML in UTF-8") from None
    except RecursionError:
        raise ConfigurationError(f"{path}: is nested over {_DEPTH_MAX} levels deep; check its brackets") from None
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        line = f"line {mark.line + 1}: " if mark else ""
        raise ConfigurationError(f"{path}: {line}is not YAML; check indentation, brackets and quotes") from None
    except ValueError as error:
        raise ConfigurationError(f"{path}: has a number that cannot be read: {error}") from None
    try:
        return kind.model_validate(content)
    except ValidationError as error:
        raise ConfigurationError(f"{path}: {explain(error, kind, content)}") from None
