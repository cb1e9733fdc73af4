"""The records of the ledger's state, with their keys. Each record has exactly one encoding.

Key                                       record
account/<owner> 0x00 <asset>              Account; absent if balance and credit limit are both zero
asset/<asset>                             Asset: its issuer, and the amounts minted and burned
escrow/<id>                               Escrow: owner, asset, amount
participant/<name>                        Participant: its public key, next sequence number and byte allowance, and
                                          whether it is frozen
device/<name>                             Device: owner, account, public key
key/<32 bytes>                            KeyHolder: who signs with this public key. Replaced keys stay listed, so that
                                          nobody reuses them
reputation/<participant> 0x00 <counter>   a count, 8 bytes
signal/<kind>/<participant>               the validator's latest signal for this kind of change (`registry.signal`)
validators/previous                       Committee: the validators of the previous epoch; absent in epoch 0
validators/current                        Committee of this epoch
validators/next                           Committee of the next epoch
validators/pending                        Committee of the epoch after next
misconduct/<participant> 0x00 <offence>   misconduct.Offence: proven misconduct of a validator
protocol                                  Protocol: the protocol versions of this epoch and the next two
parameter/<name>                          a parameter of the chain, as text

Other modules of the state machine keep their entries under their own prefix (see `state.Module`).
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Hash, Height, Int64, Record, Uint32, Uint64, Uint128

KEY_SIZE = 32
ACCOUNT = b"account/"
ASSET = b"asset/"
ESCROW = b"escrow/"
PARTICIPANT = b"participant/"
DEVICE = b"device/"
KEY = b"key/"
REPUTATION = b"reputation/"
VALIDATORS = b"validators/"
MISCONDUCT = b"misconduct/"
PROTOCOL = b"protocol"
PARAMETER = b"parameter/"
ESCROW_ID_MAX = 64
VALIDATOR = "-validator"
"""The suffix that turns an organization's name into the name of its validator."""

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._:-]{0,47}", re.ASCII)
_ASSET_NAME = re.compile(r"[A-Za-z0-9]{1,16}", re.ASCII)


def checked_name(name: str) -> str:
    """Return the name of a participant, device or counter. Raises Rejected if it is malformed."""
    if not _NAME.fullmatch(name):
        allowed = "at most 48 letters, digits and . _ : -, beginning with a letter or digit"
        raise Rejected("bad_name", f"{name[:60]!r} is not a name; use {allowed}")
    return name


def checked_asset(name: str) -> str:
    """Return the name of an asset. Raises Rejected if it is malformed."""
    if not _ASSET_NAME.fullmatch(name):
        raise Rejected("bad_name", f"{name[:20]!r} is not the name of an asset; use at most 16 letters and digits")
    return name


@dataclass(frozen=True, slots=True)
class Account(Record):
    """Money of one owner in one asset, in micro-units. The credit limit is the largest allowed overdraft."""

    balance: Int64 = 0
    credit_limit: Int64 = 0

    @staticmethod
    def key(owner: str, asset: str) -> bytes:
        return ACCOUNT + owner.encode() + b"\0" + asset.encode()


def account_owner(key: bytes) -> tuple[str, str]:
    """Return the owner and the asset in an account's key."""
    owner, _, asset = key.removeprefix(ACCOUNT).partition(b"\0")
    return owner.decode(), asset.decode()


@dataclass(frozen=True, slots=True)
class Asset(Record):
    """A currency or another unit of money, with its totals in micro-units.

    Only `issuer` may mint the asset. The issuer is a participant, or "quorum" for a quorum of the validators. If
    `issuer` is empty, nobody can mint. The totals have 128 bits, because an issuer could overflow smaller integers by
    repeatedly minting and burning. After an overflow, nobody could mint or burn the asset any more.
    """

    issuer: str
    minted: Uint128 = 0
    burned: Uint128 = 0

    @staticmethod
    def key(asset: str) -> bytes:
        return ASSET + asset.encode()


@dataclass(frozen=True, slots=True)
class Escrow(Record):
    """Money in escrow: it has left its owner's account and has not reached another one."""

    owner: str
    asset: str
    amount: Int64

    @staticmethod
    def key(escrow_id: bytes) -> bytes:
        assert len(escrow_id) <= ESCROW_ID_MAX, f"an escrow id of {len(escrow_id)} bytes; at most {ESCROW_ID_MAX}"
        return ESCROW + escrow_id


@dataclass(frozen=True, slots=True)
class Participant(Record):
    """A participant, who can sign transactions. `next_sequence` is the sequence number of its next transaction.

    Each participant has an allowance of bytes for transactions, which refills with each block. `used_height` is the
    block height of the participant's last transaction. Right after that transaction, the allowance was `used_bytes`
    short of full.
    """

    public_key: Hash
    next_sequence: Uint64 = 0
    frozen: bool = False
    used_bytes: Uint32 = 0
    used_height: Height = 0

    @staticmethod
    def key(participant: str) -> bytes:
        return PARTICIPANT + participant.encode()


@dataclass(frozen=True, slots=True)
class Device(Record):
    """A meter or a controllable resource. `owner` registered it, and its bills go to `account`."""

    owner: str
    account: str
    public_key: Hash

    @staticmethod
    def key(device: str) -> bytes:
        return DEVICE + device.encode()

    @staticmethod
    def owner_in(entry: bytes) -> str:
        """Return the owner in an encoded record, without decoding the rest."""
        return entry[2 : 2 + int.from_bytes(entry[:2])].decode()

    @staticmethod
    def start_of(owner: str) -> bytes:
        """Return the bytes with which the records of an owner's devices begin, and no others."""
        name = owner.encode()
        return len(name).to_bytes(2) + name


@dataclass(frozen=True, slots=True)
class KeyHolder(Record):
    """The participant or device that signs with a key. A key is `retired` when another one has replaced it."""

    name: str
    is_device: bool
    retired: bool = False

    @staticmethod
    def key(public_key: bytes) -> bytes:
        return KEY + public_key


@dataclass(frozen=True, slots=True)
class Committee(Record):
    """The validators of an epoch, in the order of their indices: the name of each, and the key that signs its votes."""

    members: tuple[tuple[str, Hash], ...]

    @staticmethod
    def key(slot: str) -> bytes:
        """Return the key of a slot: previous, current, next or pending."""
        return VALIDATORS + slot.encode()

    @property
    def public_keys(self) -> tuple[bytes, ...]:
        """The validators' keys by index."""
        return tuple(key for _, key in self.members)

    @property
    def names(self) -> tuple[str, ...]:
        """The validators' names by index."""
        return tuple(name for name, _ in self.members)

    @property
    def quorum(self) -> int:
        """The quorum's size: n - f with f = (n - 1) // 3."""
        return len(self.members) - (len(self.members) - 1) // 3


@dataclass(frozen=True, slots=True)
class Protocol(Record):
    """The protocol version of this epoch, of the next, and of the one after."""

    version: Uint32
    next_version: Uint32
    pending_version: Uint32


def reputation_key(participant: str, counter: str) -> bytes:
    """Return the key of a participant's counter."""
    return REPUTATION + participant.encode() + b"\0" + counter.encode()
