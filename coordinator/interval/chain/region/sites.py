"""The carriers at the sites of a region. A site is a bus or a converter.

A certificate of origin is valid for one carrier only. For example, a certificate for heat cannot be claimed for
electricity.

Genesis lists all converters, and all buses whose carrier is not electricity.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.consensus.errors import DecodeError
from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.statements.sites import Site, sites_of_network
from coordinator.ledger.errors import GenesisError
from coordinator.ledger.machine.view import Records
from topology.grid import ELECTRICITY

if TYPE_CHECKING:
    from topology.dc import DcNetwork

_ORIGIN = b"origin/"
"""Genesis stores the sites among the entries of the module for certificates."""
_SITE = b"site/"


def site_of(records: Records, name: str) -> Site:
    """Return the entry of a bus or converter."""
    return records.find(_SITE + name.encode(), Site) or Site()


def site_of_resource(books: RegionIntervals, name: str) -> Site:
    """Return the entry of a resource's bus or converter."""
    resource = books.resource(name)
    return Site() if resource is None else site_of(Records(books.context.view, _ORIGIN), resource.bus)


def electric_demand_w(books: RegionIntervals, site: str, power_w: int) -> int:
    """Return the electricity that a resource withdraws at a bus or converter."""
    return site_of(Records(books.context.view, _ORIGIN), site).withdrawn(power_w)


def has_carriers(books: RegionIntervals) -> bool:
    """Like `has_sites`, for any module of the region."""
    return has_sites(Records(books.context.view, _ORIGIN))


def region_carriers(books: RegionIntervals) -> list[str]:
    """Return electricity, and then the other carriers of a region's sites."""
    sites = Records(books.context.view, _ORIGIN).items(_SITE)
    return [ELECTRICITY, *sorted({Site.decode(value).carrier for _, value in sites} - {ELECTRICITY})]


def has_sites(records: Records) -> bool:
    """Return whether a region has converters, or carriers other than electricity."""
    return any(records.items(_SITE))


def sites_section(network: DcNetwork) -> dict[str, str]:
    """Return the sites of a region's network as genesis lists them."""
    return {name: site.encode().hex() for name, site in sites_of_network(network).items()}


def write_sites(records: Records, section: object) -> None:
    """Store the sites that genesis lists. Raises GenesisError."""
    problem = "`sites` must give an encoded site for each name; let `gridaccord init` write the document"
    if not isinstance(section, dict):
        raise GenesisError(problem)
    try:
        for name, text in sorted(section.items()):
            records.put(_SITE + name.encode(), Site.decode(bytes.fromhex(text)).encode())
    except (TypeError, ValueError, DecodeError):
        raise GenesisError(problem) from None
