"""The signed file in which a member sends its parts to the others. `prepare` writes it; `assemble` and `amend` read it.

The file has the terms, the member's public keys, and the public grid of each of its regions. A region's private part
is encrypted with a random key. Each validator of the region gets that key in a sealed box (libsodium) for its consensus
key, or for its `parts_key`. The member signs the whole content with its own consensus key.

founding/own.part           the file that this member has prepared last
founding/<digest>/          the parts of all members for the new terms with these grid files
founding/<region>.secret    the secret of a region that this member prepares
"""

from __future__ import annotations

import base64
import datetime
import hashlib
import json
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any

from nacl.exceptions import CryptoError
from nacl.public import SealedBox
from nacl.secret import SecretBox
from nacl.signing import SigningKey, VerifyKey
from pydantic import Field, ValidationError

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.machine.genesis import GENESIS_MAX
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.storage.files import create_private, replace_file
from coordinator.ledger.storage.keys import load_key, load_seed
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.errors import ProtocolError
from coordinator.node.setup.authorities import REVOKED
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.founding.choices import missing_choices, with_choices
from coordinator.node.setup.founding.differences import canonical, differences
from coordinator.node.setup.founding.documents import Charter, Documents
from coordinator.node.setup.founding.joining import join_grids
from coordinator.node.setup.founding.own_region import RegionFile, RegionPart, prepare_region
from coordinator.node.setup.founding.parts import Hex, PrivatePart, PublicGrid, departed_grid
from coordinator.node.setup.founding.running import Running, Views, check_chains, check_market, describe_running
from coordinator.node.setup.founding.terms import OWN_MARKET_KEYS, Consortium, RegionBooks, check_consortium
from coordinator.node.setup.home import SECRET, Key
from coordinator.node.setup.interval_files import SECRET_BYTES, kept_parts
from coordinator.node.setup.interval_genesis import OwnMarket, check_named_regions, check_sizes
from coordinator.node.setup.interval_settings import IntervalSettings
from coordinator.node.setup.members import MEMBER, PARTS_KEY, Member, with_authority
from coordinator.runtime import runtime
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError, refused_at
from gridaccord_base.json_text import json_text
from gridaccord_base.settings import Name, Strict, read_settings
from gridaccord_base.stamps import Format, FormatError
from gridaccord_base.text import suggestion
from topology.errors import GridError
from topology.grid import Case
from topology.region_files import decode_region, encode_region

OWN_PART = "founding/own.part"
_FORMAT = Format("part")
_DOMAIN = b"gridaccord/part/v1"
_PRIVATE_MAX = 16 * GENESIS_MAX
_CONSENSUS_KEY = "keys/validator.key"


class SealedRegion(Strict):
    """A region in a member's file."""

    public: PublicGrid | None
    digest: Hex
    """The hash of the private part, so that all validators get the same. The part's secret prevents guesses."""
    private: str
    keys: dict[Name, Hex]
    """The key of `private` for each validator of the region."""


class Terms(Strict):
    """The terms as one member has read them."""

    consortium: Consortium
    keys: dict[Name, tuple[Key, Key]]
    """The validator's and the participant's key of each member."""
    version: int
    """The protocol version of the member's release."""
    parts_keys: dict[Name, Key] = Field(default_factory=dict)


class Part(Strict):
    """The content of a member's file."""

    terms: Terms
    member: Member
    time_ms: int
    regions: dict[str, SealedRegion]
    running: Running | None = None
    """The consortium in which the member's node takes part already."""
    revoked: str = ""
    """The lists of revoked certificates in that consortium. Their authorities have signed them."""


class _Market(Strict):
    grid: str
    secret: Hex
    resources: list[dict[str, Any]]
    contracts: list[Hex]


class _Private(Strict):
    books: RegionBooks
    salt: Hex
    market: _Market | None


@dataclass(frozen=True, slots=True)
class Prepared:
    """A member's file, and the regions in it."""

    content: bytes
    member: str
    terms: Consortium
    diagnostics: tuple[Diagnostic, ...]
    parts: Mapping[str, RegionPart]


def _plain(model: Strict) -> dict[str, Any]:
    return model.model_dump(mode="json", exclude_unset=True)


def read_terms(path: Path) -> Terms:
    """Read the consortium file on which the members agree, and their `member.yaml` files. Raises ConfigurationError."""
    given = read_settings(path, Consortium, refuse_repeats=True)
    members = [read_settings(path.parent / member, Member) for member in given.members]
    content = _plain(given) | {"organizations": [{"name": one.name, "address": one.address} for one in members]}
    content.pop("members", None)
    consortium = Consortium.model_validate_json(canonical(content))
    with refused_at(path, ConfigurationError):
        if given.organizations or not members:
            raise ConfigurationError("list the member.yaml of each organization under `members`, not `organizations`")
        check_consortium(consortium)
        _check_shared(consortium)
    keys = {one.name: (one.validator_key, one.participant_key) for one in members}
    terms = Terms(consortium=consortium, keys=keys, version=NEWEST_VERSION)
    parts_keys = {one.name: one.parts_key for one in members if one.parts_key}
    return terms.model_copy(update={"parts_keys": parts_keys}) if parts_keys else terms


def _check_shared(terms: Consortium) -> None:
    if terms.has_tree:
        raise ConfigurationError("one machine must compute a tree of groups; use `gridaccord init`, or remove groups")
    if terms.parents:
        remedy = "leave it out; it is founded with `gridaccord init` and a card, and new terms do not concern it"
        raise ConfigurationError(f"chain {min(terms.parents)}: a feeder is no part of its parent's terms; {remedy}")
    market = terms.intervals
    if market is None:
        return
    for key in sorted(market.model_fields_set.intersection(OWN_MARKET_KEYS)):
        raise ConfigurationError(f"intervals.{key}: is private to a region; move it to that region's own file")
    if market.security not in ("n-1", ()):
        raise ConfigurationError("intervals.security: write n-1 here; each region can list its outages in its own file")
    check_named_regions(market, [*terms.regions])
    for region in terms.regions:
        if region not in market.owners:
            raise ConfigurationError(f"intervals.owners: region {region} has no owner; name its grid's operator")


def preparer_of(terms: Consortium, region: str) -> str:
    """Return the member that prepares a region: its owner, or else its first validator."""
    owner = terms.intervals.owners[region] if terms.intervals else ""
    return owner if any(one.name == owner for one in terms.organizations) else terms.seats(terms.regions[region])[0]


def prepare_part(
    home: Path,
    terms_file: Path,
    region_files: Sequence[Path],
    now: datetime.datetime,
    views: Views,
    *,
    diagnose_grid: Callable[[Case, IntervalSettings, Path], Sequence[Diagnostic]],
    approve: Callable[[Sequence[Diagnostic]], None],
) -> Prepared:
    """Make a member's file, and keep a copy. With unchanged inputs, the file stays the same. Raises ConfigurationError.

    The call changes nothing that a running node reads. `diagnose_grid` gets each region's grid, settings and folder.
    `approve` gets all diagnostics before anything is signed, and may raise an error.
    """
    terms = read_terms(terms_file)
    member = own_member(home)
    _check_member(member, terms, f"{terms_file}: members")
    running = describe_running(home, views)
    diagnostics: list[Diagnostic] = []
    if running is not None:
        with refused_at(terms_file, ConfigurationError):
            check_market(terms.consortium, running)
            diagnostics += check_chains(terms.consortium, terms.keys, views)
    own = _own_regions(terms.consortium, member.name, region_files)
    files = {path: settings for settings, path in own.values()}
    chosen = with_choices(member, home, terms.consortium, files)
    if running is None:
        diagnostics += missing_choices(terms.consortium, {member.name: chosen})
    (home / OWN_PART).parent.mkdir(mode=0o700, exist_ok=True)
    for name in own.keys() & (running.numbered if running else ()):
        if not any(path.exists() for path in _secret_files(home, name)):
            remedy = f"ask one of its validators for chains/{name}/{SECRET}, and save it under this name"
            raise ConfigurationError(f"{_secret_files(home, name)[0]}: region {name} must keep its secret; {remedy}")
    parts = {name: _region_part(home, terms.consortium, *one) for name, one in own.items()}
    for name, (settings, path) in own.items():
        diagnostics += (warning.at(f"region {name}") for warning in parts[name].warnings)
        if (agreed := terms.consortium.intervals) is not None and (case := parts[name].case) is not None:
            diagnostics += diagnose_grid(case, settings.market_settings(agreed), path.parent)
    approve(diagnostics)
    regions = {name: _sealed(terms, name, one) for name, one in parts.items()}
    member = with_choices(with_authority(home, member, now), home, terms.consortium, files)
    part = Part(terms=terms, member=member, time_ms=int(now.timestamp() * 1000), regions=regions)
    if running is not None:
        revoked = (home / REVOKED).read_text(encoding="ascii") if (home / REVOKED).exists() else ""
        part = part.model_copy(update={"running": running, "revoked": revoked})
    _rehearse(part, parts)
    if not _is_kept(home / OWN_PART, part):
        content = _plain(part)
        signature = load_key(home / _CONSENSUS_KEY).sign(_DOMAIN + canonical(content))
        signed = _FORMAT.stamped(content | {"signature": signature.hex()})
        replace_file(home / OWN_PART, json_text(signed, indent=1).encode() + b"\n")
    return Prepared((home / OWN_PART).read_bytes(), member.name, terms.consortium, tuple(diagnostics), parts)


def own_member(home: Path) -> Member:
    """Return the member whose keys are in a folder. Raises ConfigurationError."""
    if not (home / MEMBER).exists():
        raise ConfigurationError(f"{home}: has no {MEMBER}; make your keys with `gridaccord member keys`")
    return read_settings(home / MEMBER, Member)


def _check_member(member: Member, terms: Terms, place: str) -> None:
    address = {one.name: one.address for one in terms.consortium.organizations}.get(member.name)
    if address is None:
        raise ConfigurationError(f"{place}: {member.name} is not a member of {terms.consortium.name}; check the file")
    agreed = address, terms.keys.get(member.name), terms.parts_keys.get(member.name)
    if agreed != (member.address, (member.validator_key, member.participant_key), member.parts_key):
        problem = f"the terms give {member.name} other keys or another address"
        raise ConfigurationError(f"{place}: {problem}; all members need its current {MEMBER}")


def _regions_by(terms: Consortium, member: str) -> list[str]:
    return [region for region in terms.regions if preparer_of(terms, region) == member]


def _own_regions(terms: Consortium, member: str, files: Sequence[Path]) -> dict[str, tuple[RegionFile, Path]]:
    given: dict[str, tuple[RegionFile, Path]] = {}
    for path in files:
        own = read_settings(path, RegionFile, refuse_repeats=True)
        if own.region not in terms.regions:
            problem = f"the terms have no region {own.region}{suggestion(own.region, terms.regions)}"
            raise ConfigurationError(f"{path}: region: {problem}")
        if (preparer := preparer_of(terms, own.region)) != member:
            raise ConfigurationError(f"{path}: {preparer} prepares region {own.region}, not {member}; leave it out")
        if own.region in given:
            raise ConfigurationError(f"{path}: {given[own.region][1]} describes region {own.region} too; give one")
        given[own.region] = own, path
    for region in _regions_by(terms, member):
        if region not in given and terms.intervals is not None:
            raise ConfigurationError(f"{member} prepares region {region}; add the file that describes this region")
        given.setdefault(region, (RegionFile(region=region), Path(region)))
    return given


def _region_part(home: Path, terms: Consortium, own: RegionFile, path: Path) -> RegionPart:
    secret = _secret(home, own.region)
    with refused_at(path, ConfigurationError, GridError):
        return prepare_region(terms, own, path.parent, secret)


def _secret_files(home: Path, region: str) -> tuple[Path, Path]:
    """Return the places of a region's secret for its parts, and for its chain."""
    return (home / OWN_PART).with_name(f"{region}.secret"), home / "chains" / region / SECRET


def _secret(home: Path, region: str) -> bytes:
    """Return the secret that a region has already, or a new one."""
    kept, in_use = _secret_files(home, region)
    if not kept.exists():
        create_private(kept, in_use.read_bytes() if in_use.exists() else runtime().random.randbytes(SECRET_BYTES))
    return kept.read_bytes()


def _sealed(terms: Terms, region: str, part: RegionPart) -> SealedRegion:
    own = part.private.market
    market = None
    if own is not None:
        grid = encode_region(own.grid).decode()
        market = _Market(grid=grid, secret=own.secret.hex(), resources=own.resources, contracts=own.contracts)
    content = _Private(books=part.private.books, salt=part.private.salt, market=market)
    plain = content.model_dump_json().encode()
    key = runtime().random.randbytes(SecretBox.KEY_SIZE)
    keys = {}
    for name in terms.consortium.seats(terms.consortium.regions[region]):
        recipient = terms.parts_keys.get(name, terms.keys[name][0])
        try:
            box = SealedBox(VerifyKey(bytes.fromhex(recipient)).to_curve25519_public_key())
        except CryptoError:
            raise ConfigurationError(f"{name}: its validator_key is no valid key; ask for its {MEMBER} again") from None
        keys[name] = box.encrypt(key).hex()
    private = base64.b64encode(SecretBox(key).encrypt(zlib.compress(plain))).decode()
    return SealedRegion(public=part.public, digest=hashlib.sha256(plain).hexdigest(), private=private, keys=keys)


def _opened(home: Path, member: str, region: str, sealed: SealedRegion) -> PrivatePart:
    key_file = home / (PARTS_KEY if own_member(home).parts_key else _CONSENSUS_KEY)
    box = SealedBox(SigningKey(load_seed(key_file)).to_curve25519_private_key())
    try:
        packed = SecretBox(box.decrypt(bytes.fromhex(sealed.keys[member]))).decrypt(base64.b64decode(sealed.private))
        plain = zlib.decompressobj().decompress(packed, _PRIVATE_MAX)
        if hashlib.sha256(plain).hexdigest() != sealed.digest:
            raise ValueError("wrong digest")
        found = _Private.model_validate_json(plain)
        if (found.market is None) != (sealed.public is None):
            raise ValueError("no grid")
    except CryptoError, KeyError, ValueError, zlib.error:
        raise ConfigurationError(f"region {region}: {member} cannot open its private part; ask for a new one") from None
    if (own := found.market) is None:
        return PrivatePart(found.books, found.salt, None)
    grid = decode_region(own.grid.encode(), f"the private part of region {region}")
    market = OwnMarket(grid, bytes.fromhex(own.secret), own.resources, own.contracts, [])
    return PrivatePart(found.books, found.salt, market)


def _rehearse(part: Part, regions: Mapping[str, RegionPart]) -> None:
    """Build this member's chains without the other parts, so that it finds its own slips before it sends its part."""
    keys = part.terms.keys.items()
    template = part.member.model_copy(update={"successions": (), "approvers": None})
    members = tuple(
        (part.member if name == part.member.name else template).model_copy(
            update={"name": name, "validator_key": validator, "participant_key": participant}
        )
        for name, (validator, participant) in keys
    )
    terms = part.terms.consortium.model_copy(update={"intervals": None})
    charter = Charter(terms=terms, members=members, grids=(), time_ms=0, version=NEWEST_VERSION, seed="00" * 16)

    def with_market(chain: str, content: dict[str, Any]) -> dict[str, Any]:
        return content | {"modules": content["modules"] | (regions[chain].trial_sections if chain in regions else {})}

    Documents(charter, {name: one.private for name, one in regions.items()}, amend=with_market)


def _is_kept(path: Path, part: Part) -> bool:
    """Return whether the last file has the same content, apart from its time and its random keys."""
    random = {"time_ms": True, "regions": {"__all__": {"private", "keys"}}}
    try:
        return _read_part(path).model_dump(exclude=random) == part.model_dump(exclude=random)  # type: ignore[arg-type]
    except ConfigurationError, FileNotFoundError:
        return False


def _read_part(path: Path) -> Part:
    """Return the content of a file whose signature fits the member in it."""
    remedy = "ask its member for the file that `gridaccord prepare` wrote"
    try:
        content = json.loads(path.read_bytes())
        _FORMAT.check(content.pop("format"), path)
        signature = bytes.fromhex(content.pop("signature"))
        part = Part.model_validate(content)
    except FormatError as error:
        raise ConfigurationError(str(error)) from None
    except ValidationError, ValueError, LookupError, TypeError, AttributeError, RecursionError:
        raise ConfigurationError(f"{path}: is not a part, or is damaged; {remedy}") from None
    if not Ed25519Scheme().verify(bytes.fromhex(part.member.validator_key), _DOMAIN + canonical(content), signature):
        raise ConfigurationError(f"{path}: was changed after {part.member.name} signed it; {remedy}")
    return part


def _all_parts(home: Path, files: Sequence[Path]) -> tuple[Part, list[Part]]:
    """Return this member's part, and the part of each member in the order of the terms."""
    given = {path: _read_part(path) for path in files}
    key = own_member(home).validator_key
    # A restored folder lacks its latest part, and a folder that goes through earlier terms has a later one.
    own_path = next((path for path, one in given.items() if one.member.validator_key == key), home / OWN_PART)
    if not own_path.exists():
        raise ConfigurationError(f"{home}: has no part of its own; run `gridaccord prepare` first")
    own = _read_part(own_path)
    found = {own.member.name: (own, own_path)}
    for path, part in given.items():
        name = part.member.name
        _check_member(part.member, own.terms, str(path))
        known, other = found.setdefault(name, (part, path))
        if known != part:
            older, newer = (path, other) if part.time_ms < known.time_ms else (other, path)
            raise ConfigurationError(f"{older}: {name} has a newer part, {newer}; all members need that one")
        for place, _ in differences(_plain(own.terms), _plain(part.terms)):
            place = place.removeprefix("consortium.")
            same = "release" if place == "version" else "terms"
            remedy = f"ask for its latest part, or agree on the {same} and prepare again"
            raise ConfigurationError(f"{path}: the terms of {name} differ from yours in {place}; {remedy}")
        _check_content(part, path)
    names = [one.name for one in own.terms.consortium.organizations]
    if missing := [name for name in names if name not in found]:
        raise ConfigurationError(f"the part of {', '.join(missing)} is missing; give the file of every member")
    return own, [found[name][0] for name in names]


def _check_content(part: Part, path: Path) -> None:
    terms = part.terms.consortium
    wanted = {region: region if terms.intervals else None for region in _regions_by(terms, part.member.name)}
    if {name: one.public and one.public.region for name, one in part.regions.items()} != wanted:
        raise ConfigurationError(f"{path}: has other regions than the terms give {part.member.name}; ask for a new one")
    with refused_at(path, PeerRefused):
        part.member.own_authority()


def check_latest(home: Path, files: Sequence[Path]) -> None:
    """Raise ConfigurationError if this member has prepared again since it made one of these parts."""
    if not (home / OWN_PART).exists():
        return
    own = _read_part(home / OWN_PART)
    for path in files:
        part = _read_part(path)
        if part.member.name == own.member.name and part.time_ms < own.time_ms:
            problem = f"{own.member.name} has a newer part, {home / OWN_PART}"
            raise ConfigurationError(f"{path}: {problem}; all members need that one")


def keep_parts(home: Path, files: Sequence[Path], digest: bytes) -> None:
    """Keep a copy of the parts of new terms. A member that restores an older backup needs them."""
    folder = kept_parts(home, digest)
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    own = [home / OWN_PART] if (home / OWN_PART).exists() else []
    for name, path in {_read_part(path).member.name: path for path in (*own, *files)}.items():
        replace_file(folder / f"{name}.part", path.read_bytes())


def read_parts(home: Path, files: Sequence[Path]) -> tuple[Charter, dict[str, PrivatePart]]:
    """Return the charter, and the private parts of the regions that a member validates. Raises ConfigurationError."""
    own, parts = _all_parts(home, files)
    terms = own.terms.consortium
    regions = {name: one for part in parts for name, one in part.regions.items()}
    running = _running(parts)
    charter = Charter(
        terms=terms,
        members=tuple(part.member for part in parts),
        grids=_grids(terms, regions, running.numbered if running else ()),
        running=running,
        revoked=tuple(dict.fromkeys(part.revoked for part in parts if part.revoked)),
        # A time in the future would keep the chains from starting, so one wrong clock must not decide.
        time_ms=min(part.time_ms for part in parts),
        version=own.terms.version,
        seed=hashlib.sha256(canonical([_plain(part) for part in parts])).hexdigest(),
    )
    if running is not None and running.names_private_parts:
        digests = canonical({name: one.digest for name, one in regions.items()})
        charter = charter.model_copy(update={"private_digest": hashlib.sha256(digests).hexdigest()})
    if terms.intervals is not None:
        _check_grids(charter.grids, terms.intervals.voltage, terms.intervals.connection_limits is not None)
    me = own.member.name
    seats = [name for name, chain in terms.regions.items() if me in terms.seats(chain)]
    return charter, {name: _opened(home, me, name, regions[name]) for name in seats}


def _running(parts: Sequence[Part]) -> Running | None:
    """Return the consortium that runs already. All members that know it must describe it alike."""
    described = [(part.member.name, part.running) for part in parts if part.running is not None]
    for (name, running), (other, others) in pairwise(described):
        for place, _ in differences(_plain(running), _plain(others)):
            problem = f"the nodes of {name} and {other} differ about the hub ({place.partition('.')[0]})"
            raise ConfigurationError(f"{problem}; both must prepare again when their nodes have caught up")
    return described[0][1] if described else None


def _grids(terms: Consortium, regions: Mapping[str, SealedRegion], numbered: Sequence[str]) -> tuple[PublicGrid, ...]:
    """Return the public grids. Regions that have a number keep it, also if they have left."""
    given = {name: grid for name in terms.regions if (grid := regions[name].public) is not None}
    if terms.intervals is None:
        return ()
    like = next(iter(given.values()))
    names = dict.fromkeys((*numbered, *given))
    return tuple(given.get(name) or departed_grid(name, terms.intervals.asset, like) for name in names)


def _check_grids(grids: Sequence[PublicGrid], has_voltage: bool, has_limits: bool) -> None:
    with refused_at(f"the regions {', '.join(one.region for one in grids)} do not fit", ProtocolError):
        public = PublicNetwork(*join_grids(grids))
    check_sizes({}, len(public.interconnection.tie_ids))
    if (has_voltage or has_limits) and not any(public.states_rows):
        key = "voltage" if has_voltage else "connection_limits"
        raise ConfigurationError(f"intervals.{key}: no region has a feeder whose voltages count; remove this key")
