"""The registry: participants, devices, keys, validators, the protocol version, and counters per participant.

A committee is the set of validators of an epoch. If a quorum chooses a new committee in epoch e, that committee takes
over in epoch e + 2. It cannot start earlier, because the headers of epoch e already name the committee of e + 1.
The same delay applies to a validator's new key and to a new protocol version.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace

from coordinator.consensus.signing import Scheme
from coordinator.consensus.validators import MAX_VALIDATORS, ValidatorSet, known_set
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX, Hash, Height, Record
from coordinator.ledger.formats.envelope import KeyClaim, possesses
from coordinator.ledger.formats.records import (
    KEY_SIZE,
    PARAMETER,
    PROTOCOL,
    Committee,
    Device,
    KeyHolder,
    Participant,
    Protocol,
    checked_name,
    reputation_key,
)
from coordinator.ledger.machine.view import View

ROUNDING_OWNER = "rounding"
"""Owner of the rounding account, which absorbs rounding differences. No participant can register this name."""
QUORUM = "quorum"
"""When a quorum of validators makes a change, this name is used as the signer. No participant can register it."""
PREVIOUS, CURRENT, NEXT, PENDING = "previous", "current", "next", "pending"
BYTES_PER_BLOCK = 64 * 2**10
"""Each block refills a participant's allowance for transactions by this much."""
VALIDATORS = "validators"
"""The kind of change that chooses a new set of validators."""
_SIGNALS = b"signal/"
_SUCCESSOR, _FORMER, _FORMER_MAX = b"successor/", b"former/", 64
_ROTATED = b"rotated/"
_OWN_KEYS_MAX = 8
_SIGNAL_MS = 30 * 86_400_000


_FIELD = 2**255 - 19
_CURVE_D = -121665 * pow(121666, -1, _FIELD) % _FIELD


def has_small_order(public_key: bytes) -> bool:
    """Return whether an Ed25519 key is a curve point of order 1, 2, 4 or 8. Anyone can sign for such a key.

    A point has order 1 if y = 1, order 2 if y = -1, and order 4 if y = 0. Doubling a point of order 8 gives y = 0,
    which requires x^2 = -y^2. Substituting this into the curve's equation, -x^2 + y^2 = 1 + d x^2 y^2, gives
    d y^4 + 2 y^2 - 1 = 0. All these conditions depend only on y, so the key's top bit (the sign of x) is ignored.
    """
    y_squared = (int.from_bytes(public_key, "little") & (1 << 255) - 1) ** 2
    return y_squared * (y_squared - 1) * (_CURVE_D * y_squared**2 + 2 * y_squared - 1) % _FIELD == 0


def pseudonym(public_key: bytes) -> str:
    """Return the name that anybody may register for this key. The name reveals nothing about the key's holder."""
    return f"key-{hashlib.sha256(public_key).hexdigest()[:40]}"


def is_pseudonym(name: str) -> bool:
    """Return whether a name has the form of a pseudonym."""
    return name.startswith("key-")


def present_name(view: View, name: str) -> str:
    """Return a participant's current name. It differs from `name` only if `name` is a pseudonym that was replaced."""
    found = view.get(_SUCCESSOR + name.encode()) if is_pseudonym(name) else None
    return name if found is None else found.decode()


def former_names(view: View, name: str) -> list[str]:
    """Return the pseudonyms that this one has replaced."""
    return (view.get(_FORMER + name.encode()) or b"").decode().split()


def set_successor(view: View, old: str, new: str) -> None:
    """Make the pseudonym `new` the successor of `old` and of all pseudonyms that `old` replaced."""
    former = [*(view.get(_FORMER + old.encode()) or b"").split(), old.encode()]
    is_used = view.get(_FORMER + new.encode()) or any(present_name(view, name) != name for name in (old, new))
    if old == new or is_used or not (is_pseudonym(old) and is_pseudonym(new)):
        raise Rejected("bad_name", "give your current pseudonym, and a new one that you have never used before")
    if len(former) > _FORMER_MAX:
        raise Rejected(
            "too_many",
            f"a pseudonym can be replaced only {_FORMER_MAX} times; keep {old}, and change its key with rotate_key",
        )
    for name in former:
        view.put(_SUCCESSOR + name, new.encode())
    view.delete(_FORMER + old.encode())
    view.put(_FORMER + new.encode(), b" ".join(former))


def participant_of(view: View, name: str) -> Participant | None:
    """Return a participant, or None."""
    return view.find(Participant.key(name), Participant)


def holder_of(view: View, public_key: bytes) -> KeyHolder | None:
    """Return the present or former holder of a key, or None."""
    return view.find(KeyHolder.key(public_key), KeyHolder)


def registered_key(view: View, name: str) -> bytes:
    """Return the key that signs a participant's transactions, or nothing if the name is not registered."""
    participant = participant_of(view, name)
    return b"" if participant is None else participant.public_key


def device_of(view: View, name: str) -> Device | None:
    """Return a device, or None."""
    return view.find(Device.key(name), Device)


def committee(view: View, slot: str) -> Committee:
    """Return the committee of the PREVIOUS, CURRENT or NEXT epoch, or of the one after that (PENDING).

    Epoch 0 has no previous committee.
    """
    found = view.find(Committee.key(slot), Committee)
    assert found is not None, (
        f"the {slot} committee is missing; it should have been written at genesis or at the end of the first epoch"
    )
    return found


def validator_set(view: View, slot: str, chain_id: bytes, epoch: int) -> ValidatorSet:
    """Return a committee in the form that consensus uses."""
    return known_set(chain_id, epoch, committee(view, slot).public_keys)


def protocol(view: View) -> Protocol:
    """Return the protocol versions of this epoch and the next two."""
    found = view.find(PROTOCOL, Protocol)
    assert found is not None, "genesis writes the protocol version"
    return found


def parameter(view: View, name: str) -> str | None:
    """Return a parameter of the chain, or None."""
    data = view.get(PARAMETER + name.encode())
    return None if data is None else data.decode()


def add_participant(view: View, name: str, public_key: bytes) -> None:
    """Register a participant under a new name and with a new key."""
    checked_name(name)
    if name in (ROUNDING_OWNER, QUORUM) or participant_of(view, name) is not None:
        raise Rejected("name_taken", f"the name {name} is in use; choose another")
    _take_key(view, public_key, KeyHolder(name, is_device=False))
    view.put(Participant.key(name), Participant(public_key).encode())


def use_up_allowance(view: View, name: str, height: int) -> None:
    """Set a new participant's byte allowance to zero. The allowance refills with each later block."""
    participant = participant_of(view, name)
    assert participant is not None, "it was registered"
    exhausted = replace(participant, used_bytes=view.sizes.allowance_bytes, used_height=height)
    view.put(Participant.key(name), exhausted.encode())


def add_device(view: View, name: str, owner: str, account: str, public_key: bytes) -> None:
    """Register a device of a participant."""
    checked_name(name)
    checked_name(account)
    if device_of(view, name) is not None:
        raise Rejected("name_taken", f"the device name {name} is in use; choose another")
    _take_key(view, public_key, KeyHolder(name, is_device=True))
    view.put(Device.key(name), Device(owner, account, public_key).encode())


def rotate_key(view: View, name: str, public_key: bytes) -> None:
    """Replace a participant's key. A validator votes with the new key starting two epochs from now."""
    participant = participant_of(view, name)
    assert participant is not None, "only a registered participant signs"
    _take_key(view, public_key, KeyHolder(name, is_device=False))
    _retire_key(view, participant.public_key, KeyHolder(name, is_device=False, retired=True))
    changed = replace(participant, public_key=public_key)
    view.put(Participant.key(name), changed.encode())
    pending = committee(view, PENDING)
    if name in pending.names:
        members = tuple((member, public_key if member == name else key) for member, key in pending.members)
        view.put(Committee.key(PENDING), Committee(members).encode())


def note_own_rotation(view: View, name: str, public_key: bytes) -> None:
    """Note that a participant's present key has chosen its next one."""
    view.put(_ROTATED + public_key, registered_key(view, name))


def own_keys(view: View, name: str) -> list[bytes]:
    """Return a participant's key and its last former ones, newest first. A key that a quorum has set ends the list."""
    keys = [registered_key(view, name)]
    while len(keys) < _OWN_KEYS_MAX and (former := view.get(_ROTATED + keys[-1])):
        keys.append(former)
    return keys


def rotate_device_key(view: View, name: str, public_key: bytes) -> None:
    """Replace a device's key."""
    device = device_of(view, name)
    assert device is not None, "the handler has checked that the device exists"
    _take_key(view, public_key, KeyHolder(name, is_device=True))
    _retire_key(view, device.public_key, KeyHolder(name, is_device=True, retired=True))
    view.put(Device.key(name), Device(device.owner, device.account, public_key).encode())


def check_possession(public_key: bytes, chain_id: bytes, claim: KeyClaim, signature: bytes, scheme: Scheme) -> None:
    """Raise Rejected unless the new key has signed `claim`, which states who the key belongs to."""
    checked_name(claim.name)
    if len(public_key) != KEY_SIZE or not possesses(public_key, chain_id, claim, signature, scheme):
        by = f" by {claim.registrar}" if claim.registrar else ""
        raise Rejected("no_possession", f"the registration of {claim.name}{by} must be signed with the new key")


def set_frozen(view: View, name: str, frozen: bool) -> None:
    """Freeze or unfreeze a participant. The chain refuses all transactions of a frozen participant."""
    participant = participant_of(view, name)
    if participant is None:
        raise Rejected("unknown_participant", f"{name[:60]!r} is not registered")
    changed = replace(participant, frozen=frozen)
    view.put(Participant.key(name), changed.encode())


def reputation(view: View, participant: str, counter: str) -> int:
    """Return the value of a participant's counter."""
    data = view.get(reputation_key(participant, counter))
    return 0 if data is None else int.from_bytes(data, "big")


def count(view: View, participant: str, counter: str, by: int = 1) -> None:
    """Increase a participant's counter. The counter is capped at the largest int64."""
    assert by >= 0, "counters only grow"
    total = min(reputation(view, participant, counter) + by, INT64_MAX)
    if total:
        view.put(reputation_key(participant, checked_name(counter)), total.to_bytes(8, "big"))


def choose_validators(view: View, names: tuple[str, ...]) -> None:
    """Make these participants the validators starting two epochs from now."""
    if not 1 <= len(names) <= MAX_VALIDATORS or len(dict.fromkeys(names)) != len(names):
        raise Rejected(
            "bad_validators", f"the list has {len(names)} names; give 1 to {MAX_VALIDATORS} validators, each once"
        )
    members = []
    for name in names:
        participant = participant_of(view, name)
        if participant is None or participant.frozen:
            raise Rejected("unknown_participant", f"validator {name[:60]!r} is frozen or not registered")
        members.append((name, participant.public_key))
    view.put(Committee.key(PENDING), Committee(tuple(members)).encode())


def choose_version(view: View, version: int) -> None:
    """Use the next protocol version starting two epochs from now."""
    known = protocol(view)
    if version != known.pending_version + 1 or version >= 1 << 16:
        raise Rejected(
            "bad_version", f"cannot switch to version {version}; the next one is {known.pending_version + 1}"
        )
    view.put(PROTOCOL, Protocol(known.version, known.next_version, version).encode())


def exclude_validator(view: View, name: str, remaining_min: int) -> bool:
    """Remove a validator from the committee of the epoch after next.

    Return False if the validator is not on that committee, or if fewer than `remaining_min` validators would remain.
    A removal also deletes all pending requests for a new committee, because a request might still list the removed
    validator. The other validators can send their requests again.
    """
    pending = committee(view, PENDING)
    if name not in pending.names or len(pending.members) <= remaining_min:
        return False
    remaining = tuple(member for member in pending.members if member[0] != name)
    view.put(Committee.key(PENDING), Committee(remaining).encode())
    _forget_signals(view, VALIDATORS)
    return True


def end_epoch(view: View) -> None:
    """Begin the next epoch: its committee and protocol version become the current ones."""
    view.put(Committee.key(PREVIOUS), committee(view, CURRENT).encode())
    view.put(Committee.key(CURRENT), committee(view, NEXT).encode())
    view.put(Committee.key(NEXT), committee(view, PENDING).encode())
    known = protocol(view)
    view.put(PROTOCOL, Protocol(known.next_version, known.pending_version, known.pending_version).encode())


def signal(view: View, signer: str, kind: str, change: bytes, time_ms: int) -> bool:
    """Record a validator's signal for a change. Once a quorum agrees, clear all signals of this kind and return True.

    A validator's new signal replaces its previous signal of the same kind. Each signal is valid for 30 days. Suppose
    that three of four validators have signalled, so the change is made. If the fourth validator's signal arrives later,
    it is ignored. Without this rule, the late signal would count as a request to repeat the change.
    """
    current = committee(view, CURRENT)
    if signer not in current.names:
        raise Rejected("not_validator", f"{signer} is not a validator of this epoch")
    prefix = _signals_of(kind)
    before = view.find(prefix + signer.encode(), _Signal)
    if before is not None and before.is_made and replace(before, is_made=False).counts(change, time_ms):
        view.delete(prefix + signer.encode())
        return False
    view.put(prefix + signer.encode(), _Signal(change, time_ms).encode())
    found = {name: view.find(prefix + name.encode(), _Signal) for name in current.names}
    others = [name for name, one in found.items() if one is None or not one.counts(change, time_ms)]
    if len(current.names) - len(others) < current.quorum:
        return False
    _forget_signals(view, kind)
    for name in others:
        view.put(prefix + name.encode(), _Signal(change, time_ms, is_made=True).encode())
    return True


def has_open_signal(view: View, signer: str, kind: str) -> bool:
    """Return whether a validator has a signal of this kind to which no quorum has agreed."""
    found = view.find(_signals_of(kind) + signer.encode(), _Signal)
    return found is not None and not found.is_made


@dataclass(frozen=True, slots=True)
class _Signal(Record):
    """A validator's request for a change.

    If `is_made` is set, the record is only a marker: a quorum made the change before this validator asked for it. If
    the validator still signals the change, that late signal is ignored.
    """

    change: Hash
    time_ms: Height
    is_made: bool = False

    def counts(self, change: bytes, now_ms: int) -> bool:
        """Return whether the signal is a pending request for this change and has not expired."""
        return self.change == change and not self.is_made and now_ms - self.time_ms <= _SIGNAL_MS


def _signals_of(kind: str) -> bytes:
    return _SIGNALS + kind.encode() + b"/"


def _forget_signals(view: View, kind: str) -> None:
    for key, _ in tuple(view.items(_signals_of(kind))):
        view.delete(key)


def _take_key(view: View, public_key: bytes, holder: KeyHolder) -> None:
    if len(public_key) != KEY_SIZE:
        raise Rejected("bad_key", f"the key has {len(public_key)} bytes; it must have {KEY_SIZE}")
    if has_small_order(public_key):
        raise Rejected("bad_key", "anyone can sign for this key (it is a curve point of small order); create a new one")
    if view.get(KeyHolder.key(public_key)) is not None:
        raise Rejected("key_taken", "the key is or was in use; create a new one")
    view.put(KeyHolder.key(public_key), holder.encode())


def _retire_key(view: View, public_key: bytes, holder: KeyHolder) -> None:
    view.put(KeyHolder.key(public_key), holder.encode())
