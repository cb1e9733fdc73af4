"""Creates a consortium: a folder for each organization, with keys, certificates and genesis files.

`gridaccord init` reads a consortium file:

    name: northern
    organizations:
      - {name: alpha, address: "127.0.0.1:7101", metrics: "127.0.0.1:7201"}
      - ...
    chains:
      - name: hub
        validators: [alpha, beta, gamma, delta]       # default: all organizations
        epoch_length: 1000
        pace: {delay_ms: 250, heartbeat_ms: 1000}
        assets: [{name: EUR, issuer: alpha}]
        accounts: [{owner: alpha, asset: EUR, balance: 1000000000}]
    certificate_days: 398

An organization has two keys. `validator.key` signs votes and belongs to the participant `<organization>-validator`.
`participant.key` signs transactions and belongs to the participant `<organization>`. `roles.py` describes the further
settings of a chain with a `role`.

An organization can create its own keys. In that case, leave it out of `organizations`, and list the path of its
`member.yaml` under `members`. For such an organization, `init` writes a folder that contains no keys. The organization
copies the files from there into the folder that holds its keys.

An organization may validate a region but not the hub. Its node then follows the hub: it reads and verifies the hub's
blocks, but does not vote. `init` gives the node the hub's genesis file and the public part of the grid. `init` also
registers the organization as a participant of the hub, so that the node can relay the statements of its region.
In a tree of groups (`sections/tree.py`), the same holds between each chain and the hub directly above it.
"""

from __future__ import annotations

import datetime
import secrets
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any

from pydantic import Field

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.consensus.validators import max_faulty
from coordinator.day_ahead.module import DAY_AHEAD
from coordinator.interval.chain.region.books import IN_TREE
from coordinator.ledger.machine.genesis import FORMAT, Genesis, decode_genesis, encode_genesis, machine_of, start
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.market.tree.public import PublicTree
from coordinator.node.setup.certificates import AUTHORITY, AUTHORITY_DAYS, record_issued, write_private
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import (
    ChainName,
    ChainSettings,
    File,
    Key,
    Name,
    NodeSettings,
    Pace,
    Strict,
    read_settings,
)
from coordinator.node.setup.identity import (
    certificate_pem,
    key_pem,
    make_authority,
    make_revocations,
)
from coordinator.node.setup.interval_files import write_groups
from coordinator.node.setup.interval_genesis import CutGrid, IntervalSettings, cut_grid
from coordinator.node.setup.members import (
    Member,
    Organization,
    certify_member,
    create_member,
    validator_of,
    write_settings,
)
from coordinator.node.setup.modules import MODULES
from coordinator.node.setup.roles import (
    ESCROW_MODULES,
    ChainRole,
    ChainSettlement,
    Sections,
    Windows,
    check_roles,
    hub_sections,
    members_by_hub,
    region_sections,
    windows,
)
from coordinator.node.setup.sections.day_ahead import DayAheadSettings
from coordinator.node.setup.sections.tree import public_tree, tree_sections
from topology.grid import Case


class AssetSettings(Strict):
    """An asset that accounts can hold, such as EUR."""

    name: str
    issuer: str = ""


class AccountSettings(Strict):
    """An account at genesis, in micro-units."""

    owner: str
    asset: str
    balance: int = 0
    credit_limit: int = 0


class ParticipantSettings(Strict):
    """A participant other than an organization, such as a household. More participants can register later."""

    name: str
    public_key: Key


class DeviceSettings(Strict):
    """A device that is registered at genesis. More devices can be registered later."""

    name: str
    owner: str
    account: str
    public_key: Key


class ConsortiumChain(ChainSettlement):
    """A chain, the organizations that validate it, and its role in settlements."""

    name: ChainName
    validators: tuple[Name, ...] = ()
    readers: tuple[Name, ...] = ()
    """For a region: other organizations that may read its blocks, such as an auditor."""
    epoch_length: Annotated[int, Field(ge=1)] = 10_000
    pace: Pace = Pace()
    assets: tuple[AssetSettings, ...] = ()
    accounts: tuple[AccountSettings, ...] = ()
    participants: tuple[ParticipantSettings, ...] = ()
    devices: tuple[DeviceSettings, ...] = ()
    parameters: dict[str, str] = Field(default_factory=dict)
    modules: dict[str, dict[str, Any]] = Field(default_factory=dict)
    """Additional modules of the chain's state machine, each with its section of the genesis document."""


class Consortium(Strict):
    """The file that `init` reads."""

    name: Name
    organizations: tuple[Organization, ...] = ()
    members: tuple[File, ...] = ()
    """The `member.yaml` files of organizations that have made their keys themselves."""
    chains: Annotated[tuple[ConsortiumChain, ...], Field(min_length=1)]
    intervals: IntervalSettings | None = None
    certificate_days: Annotated[int, Field(ge=1, le=3650)] = 398
    day_ahead: DayAheadSettings | None = None
    """Lets regions decide a day ahead which units run. It needs `intervals`. `{}` takes the defaults."""
    tree: bool = False
    """Whether the hub couples as a tree even without groups, so that feeders go upward as offer curves."""

    def seats(self, chain: ConsortiumChain) -> tuple[str, ...]:
        """Return the organizations that validate a chain."""
        return chain.validators or tuple(organization.name for organization in self.organizations)

    def members_of(self, hub: ConsortiumChain) -> list[ConsortiumChain]:
        """Return the regions and groups directly below a chain."""
        return [chain for chain in self.chains if chain.is_member_of(hub.name, hub)]

    @property
    def warnings(self) -> list[str]:
        """A line for each chain that a single faulty validator can stop."""
        return [
            f"chain {chain.name} tolerates no fault: it stops if {' or '.join(self.seats(chain))} fails;"
            " give it at least 4 validators"
            for chain in self.chains
            if not max_faulty(len(self.seats(chain)))
        ]


def create_consortium(
    consortium: Consortium, output: Path, now: datetime.datetime, base: Path = Path(), case: Case | None = None
) -> Consortium:
    """Create the consortium in a folder that does not exist yet. Raises ConfigurationError.

    Paths in the consortium file are relative to `base`. In the returned consortium, `organizations` also includes the
    organizations listed under `members`. `case` replaces the content of the grid's files.
    """
    ready = [read_settings(base / member, Member) for member in consortium.members]
    consortium = consortium.model_copy(update={"organizations": (*consortium.organizations, *ready)})
    _check(consortium)
    grid = _cut_grid(consortium, base, case)
    tree = _tree(consortium, grid)
    if output.exists():
        raise ConfigurationError(f"{output}: exists already; keys are never overwritten, choose another folder")
    partial = unfinished(output)
    if partial.exists():
        raise ConfigurationError(f"{partial}: left over from an init that was interrupted; remove it")
    try:
        partial.mkdir(parents=True, mode=0o700)
        _write(consortium, grid, tree, partial, now)
    except BaseException:
        shutil.rmtree(partial, ignore_errors=True)
        raise
    partial.rename(output)
    return consortium


def unfinished(output: Path) -> Path:
    """Return the temporary folder in which `create_consortium` writes before it renames the folder to `output`."""
    return output.with_name(output.name + ".unfinished")


def _check(consortium: Consortium) -> None:
    names = [organization.name for organization in consortium.organizations]
    if not names:
        raise ConfigurationError("organizations: the list is empty; name at least one")
    chains = [chain.name for chain in consortium.chains]
    for kind, given_names in (("organization", names), ("chain", chains)):
        twice = [name for number, name in enumerate(given_names) if name in given_names[:number]]
        if twice:
            raise ConfigurationError(f"{kind} {twice[0]} is listed twice; rename one")
    if AUTHORITY in names:
        raise ConfigurationError(f"an organization cannot be named {AUTHORITY}; choose another name")
    for chain in consortium.chains:
        listed = {"validator": chain.validators, "opener": chain.openers, "reader": chain.readers}
        for part, organizations in listed.items():
            unknown = [name for name in organizations if name not in names]
            if unknown:
                raise ConfigurationError(f"chain {chain.name}: {part} {unknown[0]} is not listed under organizations")
        if chain.readers and chain.role is not ChainRole.REGION:
            raise ConfigurationError(
                f"chain {chain.name}: all organizations can read this chain; remove `readers`, which only regions have"
            )
        if chain.role is not None and any(module in chain.modules for module in ESCROW_MODULES):
            raise ConfigurationError(
                f"chain {chain.name}: `role` already adds the escrow module; remove the module from `modules`"
            )
    check_roles({chain.name: chain for chain in consortium.chains})


def _cut_grid(consortium: Consortium, base: Path, case: Case | None) -> CutGrid | None:
    """Return the grid, divided into regions, or None if the consortium file has no `intervals` section."""
    if consortium.intervals is None:
        if consortium.day_ahead is not None:
            raise ConfigurationError("day_ahead: there is no market to plan for; add the section `intervals`")
        return None
    regions = [chain.name for chain in consortium.chains if chain.role is ChainRole.REGION]
    if not regions:
        raise ConfigurationError("intervals: there are no regions; give one chain `role: hub`, others `role: region`")
    return cut_grid(consortium.intervals, base, regions, consortium.organizations[0].name, case)


def _tree(consortium: Consortium, grid: CutGrid | None) -> PublicTree | None:
    """Return the networks of the groups, or None if the hub is not the top of a tree."""
    groups = members_by_hub({chain.name: chain for chain in consortium.chains})
    if len(groups) <= 1 and not consortium.tree:
        return None
    if grid is None and consortium.tree:
        raise ConfigurationError("tree: there is no market; add the section `intervals`, or remove `tree`")
    if grid is None:
        raise ConfigurationError(f"chain {next(iter(groups))}: a group needs a market; add the section `intervals`")
    return public_tree(grid, groups, has_day_ahead=consortium.day_ahead is not None)


def _write(
    consortium: Consortium, grid: CutGrid | None, tree: PublicTree | None, output: Path, now: datetime.datetime
) -> None:
    authority = make_authority(consortium.name, now, AUTHORITY_DAYS)
    folder = output / AUTHORITY
    folder.mkdir(mode=0o700)
    write_private(folder / "authority.key", key_pem(authority.key))
    (folder / "authority.pem").write_bytes(certificate_pem(authority.certificate))
    revoked = make_revocations(authority, (), now)
    (folder / "revoked.pem").write_bytes(revoked)
    members = {one.name: _member(output / one.name, one) for one in consortium.organizations}
    documents = _documents(consortium, grid, tree, members, now)
    for number, organization in enumerate(consortium.organizations):
        home = output / organization.name
        (home / "tls" / "authority.pem").write_bytes(certificate_pem(authority.certificate))
        (home / "tls" / "revoked.pem").write_bytes(revoked)
        # Certificates expire on different days, so that the nodes do not all stop at once if nobody renews in time.
        earlier = number * consortium.certificate_days // (4 * len(consortium.organizations))
        certificates = certify_member(authority, members[organization.name], now, consortium.certificate_days - earlier)
        record_issued(output, organization.name, b"".join(certificates.values()))
        for holder, certificate in certificates.items():
            (home / "tls" / f"{holder}.pem").write_bytes(certificate)
        seats = [chain for chain in consortium.chains if organization.name in consortium.seats(chain)]
        follows = [hub for hub in consortium.chains if organization.name in _followers(consortium, hub)]
        for chain in [*seats, *follows, *_members_to_register(consortium, seats, follows)]:
            (home / "chains" / chain.name).mkdir(parents=True, mode=0o700)
            (home / "chains" / chain.name / "genesis.json").write_bytes(documents[chain.name])
            if grid is not None and chain in (*seats, *follows):
                _write_grid(grid, tree, chain, home / "chains" / chain.name)
        _write_settings(organization, seats, follows, members, home)


def _member(home: Path, organization: Organization) -> Member:
    """Return an organization with its keys. If it has no keys yet, create them in its folder."""
    if not isinstance(organization, Member):
        return create_member(home, organization, has_authority=False)
    (home / "tls").mkdir(parents=True, mode=0o700)
    return organization


def _write_settings(
    organization: Organization,
    seats: Sequence[ConsortiumChain],
    follows: Sequence[ConsortiumChain],
    members: Mapping[str, Member],
    home: Path,
) -> None:
    settings = NodeSettings(
        name=organization.name,
        organization=organization.name,
        listen=organization.listen or organization.address,
        metrics=organization.metrics,
        parties=organization.parties,
        chains=tuple(ChainSettings(name=chain.name, pace=chain.pace, readers=chain.readers) for chain in seats),
        follows=tuple(ChainSettings(name=chain.name, pace=chain.pace) for chain in follows),
        peers=tuple(other.peer for other in members.values() if other.name != organization.name),
    )
    write_settings(home / "node.yaml", settings)


def _write_grid(grid: CutGrid, tree: PublicTree | None, chain: ConsortiumChain, folder: Path) -> None:
    """Write the grid files that a node of this chain needs."""
    if chain.is_hub:
        grid.write_public(folder)
        if tree is not None:
            write_groups(tree, folder)
    elif chain.role is ChainRole.REGION:
        grid.write_private(chain.name, folder)


def _followers(consortium: Consortium, hub: ConsortiumChain) -> list[str]:
    """Return the organizations that validate a member of this chain, but not the chain itself."""
    below = {name for member in consortium.members_of(hub) for name in consortium.seats(member)}
    return sorted(below - {*consortium.seats(hub)})


def _members_to_register(
    consortium: Consortium, seats: Sequence[ConsortiumChain], follows: Sequence[ConsortiumChain]
) -> list[ConsortiumChain]:
    """Return the regions and groups that a node registers on a hub, but neither validates nor follows.

    The node needs their genesis files for the registration. Only validators of a hub register its members.
    """
    known = {chain.name for chain in (*seats, *follows)}
    return [member for hub in seats for member in consortium.members_of(hub) if member.name not in known]


def _documents(
    consortium: Consortium,
    grid: CutGrid | None,
    tree: PublicTree | None,
    members: Mapping[str, Member],
    now: datetime.datetime,
) -> dict[str, bytes]:
    """Return the genesis documents by chain. A hub's document comes first, because its members refer to it."""
    documents: dict[str, bytes] = {}
    of_hubs = {} if grid is None else grid.hub_sections()
    waiting: list[tuple[ConsortiumChain, Genesis | None]] = [
        (one, None) for one in consortium.chains if not one.is_member
    ]
    while waiting:
        chain, above = waiting.pop(0)
        sections: Sections = dict(chain.modules)
        if above is not None:
            sections |= region_sections(chain.name, chain, above, consortium.seats(chain))
        if chain.is_hub:
            sections |= hub_sections(chain.escrow or _windows(consortium, chain))
            sections |= of_hubs if tree is None else tree_sections(of_hubs, tree, chain.name)
            sections |= consortium.day_ahead.hub_sections(grid) if consortium.day_ahead and grid else {}
        elif chain.role is ChainRole.REGION:
            sections |= grid.region_sections(chain.name) if grid is not None else {}
            sections |= {DAY_AHEAD.name: {}} if consortium.day_ahead else {}
            if tree is not None:
                chain = chain.model_copy(update={"parameters": {**chain.parameters, IN_TREE: "true"}})
        documents[chain.name] = _genesis(consortium, chain, sections, members, now)
        hub = decode_genesis(documents[chain.name]) if chain.is_hub else None
        waiting += ((member, hub) for member in consortium.members_of(chain))
    return documents


def _windows(consortium: Consortium, hub: ConsortiumChain) -> Windows:
    paces = [chain.pace for chain in consortium.members_of(hub)]
    slowest = max(paces, key=lambda pace: (pace.delay_ms, pace.minimum_interval_ms), default=hub.pace)
    return windows(len(consortium.seats(hub)), hub.pace, slowest)


def _genesis(
    consortium: Consortium,
    chain: ConsortiumChain,
    sections: Sections,
    members: Mapping[str, Member],
    now: datetime.datetime,
) -> bytes:
    named = {name: member.participant_key for name, member in members.items()}
    named |= {validator_of(name): members[name].validator_key for name in _followers(consortium, chain)}
    # Proofs show a hash of this document. Without the salt, others could guess the document's content and check their
    # guess against the hash.
    parameters = {"salt": secrets.token_hex(16), **chain.parameters}
    content = {
        "format": FORMAT,
        "name": chain.name,
        "time_ms": int(now.timestamp() * 1000),
        "version": NEWEST_VERSION,
        "epoch_length": chain.epoch_length,
        "validators": [
            {"name": validator_of(name), "public_key": members[name].validator_key} for name in consortium.seats(chain)
        ],
        "participants": [
            *({"name": name, "public_key": key} for name, key in named.items()),
            *(participant.model_dump() for participant in chain.participants),
        ],
        "devices": [device.model_dump() for device in chain.devices],
        "assets": [asset.model_dump() for asset in chain.assets],
        "accounts": [account.model_dump() for account in chain.accounts],
        "parameters": parameters,
        "modules": sections,
    }
    encoded = encode_genesis(content)
    try:
        genesis = decode_genesis(encoded)
        start(genesis, machine_of(genesis, MODULES, Ed25519Scheme()))
    except DecodeError as error:
        raise ConfigurationError(f"chain {chain.name}: {error}") from None
    return encoded
