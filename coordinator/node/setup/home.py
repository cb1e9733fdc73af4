"""A node's folder. `gridaccord init` writes it, and `gridaccord serve` runs the node.

node.yaml                       the settings: `NodeSettings`
member.yaml                     the organization's public keys, for the other members: `members.Member`
keys/validator.key              Ed25519, the consensus key and its former keys
keys/participant.key            Ed25519, signs the organization's transactions
keys/successor.key              in a mirror: the consensus key with which it will take over
tls/node.key, tls/node.pem      the node's own certificate; a running node reloads it when it changes
tls/gateway.key, .pem           for programs that submit transactions or readings
tls/auditor.key, .pem           for programs that only read
tls/successor.key, .pem         in a mirror: the node's certificate after the promotion
tls/authority.pem, tls/revoked.pem
gateway-key/                    the keys of `gridaccord gateway`, which cannot pay
chains/<name>/genesis.json, ledger.sqlite, consensus.journal, sign.guard, batches.sqlite, index.sqlite,
                                escrow.sqlite
gateway/<name>/                 the keys of meters, and the data of `gridaccord gateway`
mirror.json                     the address of the node's mirror: `mirror_files.MirrorNote`
dismissed/<organization>.txt    the note that an organization was dismissed: `dismissed`
replaced/<key>                  the notice that a peer's mirror has replaced the machine with this key
last-backup.txt                 the time of the last complete backup, for the alert `backup` and the metrics
"""

from __future__ import annotations

from collections.abc import Container
from contextlib import closing, suppress
from pathlib import Path
from typing import Annotated, Any, Self

from pydantic import AfterValidator, Field, SerializerFunctionWrapHandler, model_serializer, model_validator

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.machine.genesis import Genesis, decode_genesis
from coordinator.ledger.storage.database import MIGRATE, is_format_2, open_database
from coordinator.node.setup.credential_files import read_credentials
from coordinator.node.setup.identity import Credentials, read_revocations
from coordinator.settings.chains import Pace
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.setting_errors import KEY_FORM
from gridaccord_base.settings import Name, Strict, read_settings

INTERCONNECTION, EQUIVALENTS, GRID, SECRET = "interconnection.json", "equivalents", "grid.json", "region.secret"
"""The names of the grid files in a chain's folder. `interval_files` explains which nodes have which files."""
GROUPS = "groups.json"
LATER_TERMS = "terms"
RUN_FACTS = "run.json"
DISPUTE = "dispute.txt"
"""In a hub's folder: the false statement that the node has found. The operator deletes the file to end the dispute."""
LAST_BACKUP = "last-backup.txt"
Key = Annotated[str, Field(pattern=KEY_FORM)]
"""An Ed25519 public key."""
NODE = "node"
_CHAIN_NAME_MAX = 41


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


def make_private(home: Path) -> None:
    """Close a node's folder to other users, because not all its files protect themselves."""
    # Some file systems have no modes, and a mounted folder may belong to root. `status` tells of an open folder.
    with suppress(OSError):
        home.chmod(0o700)


def without_unused(*later_keys: str) -> Any:
    """Return a serializer that leaves out the keys that earlier releases refuse, unless they are in use."""

    def serialize(self: Strict, dump: SerializerFunctionWrapHandler) -> dict[str, object]:
        return {key: value for key, value in dump(self).items() if value or key not in later_keys}

    return model_serializer(mode="wrap")(serialize)


class PeerSettings(Strict):
    """Another node of the consortium, and how to reach it."""

    name: Name
    organization: Name
    public_key: Key
    address: str
    former_keys: tuple[Key, ...] = ()
    """The keys that the other node has rotated away, oldest first. This node notes a rotation by itself."""

    _dump = without_unused("former_keys")

    @property
    def consensus_keys(self) -> tuple[bytes, ...]:
        """All keys by which a chain may know the other node, oldest first."""
        return tuple(map(bytes.fromhex, (*self.former_keys, self.public_key)))

    def is_among(self, public_keys: Container[bytes]) -> bool:
        return any(key in public_keys for key in self.consensus_keys)


class ChainSettings(Strict):
    """A chain that this node validates, or follows."""

    name: ChainName
    pace: Pace = Pace()
    readers: tuple[Name, ...] = ()
    """Organizations that may read a region's blocks (offers and bills) from this node without being validators."""
    parent_nodes: tuple[PeerSettings, ...] = ()
    """For a feeder that bids in a parent region: the nodes that validate that region."""

    parent_authority: str = ""
    """The `authority` on the parent's card, if the parent belongs to another consortium. The addresses in
    `parent_nodes` are then the ports `parties`."""

    _dump = without_unused("parent_nodes", "parent_authority")


class NodeSettings(Strict):
    """The content of `node.yaml`."""

    name: Name
    organization: Name
    listen: str
    metrics: str = ""
    """HOST:PORT of the Prometheus page, or empty for none. It is unencrypted, so keep it in your own network."""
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
    retain_days: Annotated[int, Field(ge=0, strict=True)] | None = None
    """Erase the blocks that are older than this many whole UTC days. Without this key, the node keeps all blocks."""
    mirror_of: str = ""
    """HOST:PORT of the node whose mirror this folder is, or empty. `restore --mirror` sets it; `recover` removes it."""

    _dump = without_unused("executes_followed", "follows_own_node", "retain_days", "mirror_of")

    @model_validator(mode="after")
    def _check_chains(self) -> Self:
        both = {chain.name for chain in self.chains} & {chain.name for chain in self.follows}
        if self.follows_own_node and not is_address(self.follows_own_node):
            raise ValueError("follows_own_node is not a host with a port; write it like node.example.org:7101")
        if self.mirror_of and not is_address(self.mirror_of):
            raise ValueError("mirror_of is not a host with a port; write it like node.example.org:7101")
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
        self.settings = settings or read_settings(path / "node.yaml", NodeSettings, cached=True)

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
        return read_credentials(self.path / "tls" / f"{holder}.key")

    def revoked(self, authority: bytes) -> frozenset[int]:
        """Return the serial numbers of revoked certificates. The set is empty if there is no revocation list."""
        return self.read_revoked(self.path / "tls" / "revoked.pem", authority)

    @staticmethod
    def read_revoked(path: Path, authority: bytes) -> frozenset[int]:
        """Return the serial numbers in a signed revocation list. The set is empty if the file does not exist."""
        return read_revocations(path.read_bytes(), authority) if path.is_file() else frozenset()
