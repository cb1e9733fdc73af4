"""What links open, and permissions from their grant to their end: in commands, on the server and on the chain."""

from __future__ import annotations

import asyncio
import json
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from decimal import Decimal
from pathlib import Path

import pytest

from benchmarks.cluster import Cluster
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.extensions.retail import consent
from coordinator.extensions.retail.consent import Act, Consents, Fetch, Grant, Holder, Revoke
from coordinator.extensions.retail.records import DAY_S, FOREVER_S
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.records import Device
from coordinator.node.parties.requests import Page
from gridaccord.audit import verify
from gridaccord.audit.run_ledgers import chain_file
from gridaccord.retail.documents.links import signer_of
from gridaccord.retail.invoices.ledger import InvoiceError, ledger_path, open_ledger
from gridaccord.web import application, customers, holders
from gridaccord.web.holders import Series
from gridaccord.web.ledgers import Folder
from gridaccord.web.visitor import LinkError, Visitor
from tests.gridaccord.support import Ran, gridaccord, rows
from tests.gridaccord.web.street import FIRST, MARKUP, MONTH, invoiced_street, link_on, page_of
from tests.gridaccord.web.support import Served, serving

FIRST_S = int(FIRST.timestamp())
MOVE_S = FIRST_S + 14 * DAY_S
OF_C1, OF_C2, OF_C2B = 2, 3, 4


@pytest.fixture
def served(street: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Served]:
    monkeypatch.setattr(application, "_COST_OF_MISTAKE", 0)
    with serving(street) as running:
        yield running


def grant(link: str, first: str, last: str, *options: str) -> Ran:
    terms = "--to", MARKUP, "--purpose", "planning a battery", "--from", first, "--through", last
    return gridaccord("consent", "grant", link, *terms, *options)


def listed(link: str) -> list[dict]:
    return json.loads(gridaccord("consent", "list", link, "--json").out)


def energies_kwh(folder: Path) -> dict[str, Decimal]:
    sums = Counter()
    for row in rows(folder / "readings.csv"):
        sums[row["register"]] += Decimal(row["energy_kwh"] or 0)
    return dict(sums)


def raw(visitor: Visitor, subject: str, content: bytes) -> dict:
    """Send a request that the commands would not send."""
    return visitor._ask(type("Any", (), {"model_validate_json": staticmethod(json.loads)}), subject, content)


def ends_s(visitor: Visitor, meter: str, from_s: int = 0, until_s: int = FOREVER_S) -> set[int]:
    """Return the times of all readings that a server hands out."""
    contents = [one.outcome.content for proofs, _ in visitor.series(Series(meter, from_s, until_s)) for one in proofs]
    leaves = (leaf for content in contents for (leaf,) in verify.record(content, "leaves:[y] _:[y,y]").leaves)
    return {one.start + one.duration for one in (verify.record(leaf, verify.READING) for leaf in leaves)}


def walk_a_permission(folder: Path, server: str, output: Path) -> None:
    link = link_on(folder, OF_C2B, server)
    shared = grant(link, "2025-02-15", "2025-02-20").out.strip()
    assert gridaccord("consent", "read", shared, "-o", output, "--through", "2025-02-16").code == 0
    assert energies_kwh(output) == {"M2.injected": 2 * 4, "M2.withdrawn": 2 * 20 * Decimal("0.3")}
    said = [verify.verify(one) for one in verify.proofs_in(output / "readings.jsonl")]
    assert said[0].startswith(
        "meter M2.injected showed a series of 49 from a running sum of 0.056 MWh at 2025-02-14T23:00Z"
    )
    assert gridaccord("verify", output / "readings.jsonl").out.splitlines()[:-1] == said
    (one,) = listed(link)
    assert (one["state"], one["reader"], one["through"]) == ("in force", MARKUP, "2025-02-20")
    assert [(read["from"], read["through"]) for read in one["reads"]] == [("2025-02-15", "2025-02-16")]
    reader = Visitor(shared)
    assert gridaccord("consent", "revoke", link, "1").code == 0
    assert "was revoked" in gridaccord("consent", "read", shared, "-o", output / "later").err
    assert not (output / "later").exists()
    for subject, content in (
        ("about", b""),
        ("entries", Page(0).encode()),
        ("series", Series("M2", MOVE_S, MOVE_S + 2 * DAY_S).encode()),
    ):
        with pytest.raises(LinkError, match="was revoked"):
            raw(reader, subject, content)
    assert "1  revoked: " in gridaccord("consent", "list", link).out


@pytest.mark.slow
def test_a_permission_from_its_grant_to_its_end(street: Path, served: Served, tmp_path: Path) -> None:
    walk_a_permission(street, served.url, tmp_path / "read")
    assert b"battery" not in ledger_path(street).read_bytes()


@pytest.mark.processes
@pytest.mark.slow
def test_the_same_works_on_a_live_consortium(tmp_path: Path) -> None:
    with Cluster(tmp_path, parameters={"late_limit_s": str(2**31)}) as cluster:
        asyncio.run(cluster.wait_until(lambda chain: chain.healthy and chain.height > 0, ["alpha"], 300))
        folder = invoiced_street(tmp_path / "street", "--node", cluster.home("alpha"))
        assert "total 103.82 EUR, on chain hub" in gridaccord("verify", page_of(folder, OF_C1)).out
        with serving(folder) as served:
            walk_a_permission(folder, served.url, tmp_path / "read")
        with serving(cluster.home("beta")) as served:
            link = link_on(folder, OF_C2B, served.url)
            assert [(one["reader"], len(one["reads"])) for one in listed(link)] == [("not known to this server", 1)]
            assert "this server cannot record this" in grant(link, "2025-02-15", "2025-02-20").err


@pytest.mark.slow
def test_corrected_readings_come_in_pages_and_add_up(
    street: Path, served: Served, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(holders, "_PAGE_S", 0)
    monkeypatch.setattr(holders, "_PAGE_SPAN_S", 20 * DAY_S)
    shared = grant(link_on(street, 6, served.url), "2025-02-01", "2025-12-31").out
    assert gridaccord("consent", "read", shared, "-o", tmp_path).code == 0
    assert energies_kwh(tmp_path)["M3.withdrawn"] == (28 * 24 - 6) * Decimal("0.1") + 6 * 2


@pytest.mark.slow
def test_no_link_opens_the_data_of_another_customer(street: Path, served: Served) -> None:
    former, new = (Visitor(link_on(street, number, served.url)) for number in (OF_C2, OF_C2B))
    assert (min(times := ends_s(former, "M2")), max(times), len(times)) == (FIRST_S, MOVE_S, 14 * 24 + 1)
    assert (min(times := ends_s(new, "M2")), len(times)) == (MOVE_S, 14 * 24 + 1)
    assert ends_s(former, "M1") == ends_s(former, "M") == ends_s(former, "M2", MOVE_S) == set()
    entries = raw(former, "entries", Page(99).encode())["proof"]["entries"]
    everything = b"".join(bytes.fromhex(one["key"] + one["value"]) for one in entries)
    everything += json.dumps(raw(former, "about", b"")).encode()
    assert all(part in everything for part in (b"supply/invoice/supplier\0C2\0", b"Former Tenant"))
    assert not any(part in everything for part in (b"C2b", b"New Tenant", b"C1\0", b"M1"))
    assert raw(former, "page", OF_C2.to_bytes(4))["page"] == page_of(street, OF_C2).read_text("utf-8")
    for subject, content in (("page", OF_C2B.to_bytes(4)), ("meters", b""), ("readings", b"")):
        with pytest.raises(LinkError, match=r"no such page|ask this chain for one of"):
            raw(former, subject, content)
    with pytest.raises(LinkError, match="does not know this link"):
        Visitor(f"{served.url}/account#{'a' * 26}")
    (chain,) = Folder(street).chains()
    assert (Folder(street).of_supplier(chain, "supplier"), Folder(street).of_supplier(chain, "other")) == (street, None)


def test_the_account_of_a_device_does_not_open_the_readings_of_tenants(invoiced: Path) -> None:
    view, device = chain_file(ledger_path(invoiced)).view(), Device("operator", "landlord", bytes(32))
    asked = (("M2.withdrawn", "landlord"), ("M2.withdrawn", "operator"), ("M9.withdrawn", "landlord"))
    assert [customers._is_own(view, name, device, [party]) for name, party in asked] == [False, True, True]


@pytest.mark.slow
def test_a_third_party_gets_only_what_the_chain_has_recorded(street: Path, served: Served) -> None:
    link = link_on(street, OF_C2B, served.url)
    for first, last in (("2025-02-14", "2025-02-20"), ("2025-02-20", "2025-02-16")):
        assert "in which this meter is yours" in grant(link, first, last).err
    assert "one of your meters: M2" in grant(link, "2025-02-15", "2025-02-20", "--meter", "M1").err
    grant(link, "2025-02-15", "2025-02-28", "--purpose", "another purpose")
    reader = Visitor(grant(link, "2025-02-16", "2025-02-16").out)
    day = MOVE_S + DAY_S, MOVE_S + 2 * DAY_S
    assert (list(reader.about.notes), list(reader.consents.permissions(reader.holder))) == ([2], [2])
    with pytest.raises(LinkError, match="no recent record"):
        ends_s(reader, "M2", *day)
    for wish in (Fetch(1, MOVE_S, day[1]), Fetch(2, *day), Revoke(1), Revoke(2)):
        with pytest.raises(LinkError, match=r"does not cover|just used|only a customer"):
            reader.act(wish)
    reader.act(Fetch(1, *day))
    assert (ends_s(reader, "M2", *day), ends_s(reader, "M1", *day)) == ({*range(day[0], day[1] + 1, 3600)}, set())
    with pytest.raises(LinkError, match="no recent record"):
        ends_s(reader, "M2")
    with pytest.raises(LinkError, match="no such page"):
        raw(reader, "page", OF_C2B.to_bytes(4))


@pytest.mark.heavy
def test_a_permission_ends_where_its_customer_moves_out(street: Path, served: Served, tmp_path: Path) -> None:
    shared = grant(link_on(street, OF_C1, served.url), "2025-02-01", "2025-12-31").out.strip()
    text = (street / "customers.csv").read_text("utf-8").replace("2025-02-01,\n", "2025-02-01,2025-02-03\n", 1)
    (street / "customers.csv").write_text(f"{text}C4,,,M1,home,<u>street,2025-02-03,\n", encoding="utf-8")
    assert gridaccord("invoice", street, "--month", MONTH).code == 0
    assert gridaccord("consent", "read", shared, "-o", tmp_path / "read").code == 0
    assert energies_kwh(tmp_path / "read")["M1.withdrawn"] == 2 * 24 * Decimal("0.5")


@pytest.mark.slow
def test_a_replaced_or_erased_link_opens_nothing(street: Path, served: Served) -> None:
    old = link_on(street, OF_C2, served.url)
    shared = grant(old, "2025-02-01", "2025-02-14").out
    new = gridaccord("customer", "link", street, "C2", "--replace").out.replace("http://127.0.0.1:7400", served.url)
    assert "no longer valid" in gridaccord("consent", "list", old).err
    assert "was revoked" in gridaccord("consent", "list", shared).err
    shared = grant(new, "2025-02-01", "2025-02-14").out
    assert [one["state"] for one in listed(new)] == ["revoked", "in force"]
    assert len(list(street.glob("permissions/*"))) == 2
    assert gridaccord("customer", "erase", street, "C2", "--yes").code == 0
    assert [gridaccord("consent", "list", one).code for one in (new, shared)] == [1, 1]
    assert not list(street.glob("permissions/*"))


def test_the_chain_itself_refuses_forged_and_repeated_acts(street: Path) -> None:
    customer, chain_id = signer_of(link_on(street, OF_C2, "")[-26:]), chain_file(ledger_path(street)).genesis.chain_id
    wish = Grant(signer_of("reader").public_key, "M2", FIRST_S, MOVE_S, int(time.time()) + DAY_S, bytes(32))
    true = Act.signed(customer, chain_id, wish)

    async def send() -> None:
        async with open_ledger(street) as ledger:
            await ledger.submit([(consent.NAME, true.encode())])
            for act, reason in (
                (true, "is or was in use"),
                (
                    replace(true, content=replace(wish, reader=signer_of("x").public_key).encode()),
                    "no link of this chain",
                ),
                (Act.signed(customer, bytes(32), Revoke(1)), "no link of this chain"),
                (Act.signed(customer, chain_id, replace(wish, until_s=MOVE_S + 1)), "this meter is yours"),
                (Act.signed(customer, chain_id, replace(wish, meter="M1")), "this meter is yours"),
                (Act.signed(customer, chain_id, replace(wish, reader=bytes(32))), "anyone can sign"),
            ):
                with pytest.raises(InvoiceError, match=reason):
                    await ledger.submit([(consent.NAME, act.encode())])

    asyncio.run(send())
    consents = Consents.of(chain_file(ledger_path(street)).view())

    def fetch(number: int, now_s: int) -> None:
        act = Act.signed(signer_of("reader"), chain_id, Fetch(number, FIRST_S, MOVE_S))
        for key, record in consents.outcome(act, chain_id, now_s, Ed25519Scheme()).items():
            consents.records.put(key, record.encode())

    for number in range(1, consent.READS_PER_DAY + 1):
        fetch(number, wish.expires_s - DAY_S - 1)
    for now_s, reason in ((wish.expires_s - 2, "times a day"), (wish.expires_s, "has expired")):
        with pytest.raises(Rejected, match=reason):
            fetch(consent.READS_PER_DAY + 1, now_s)
    fetch(consent.READS_PER_DAY + 1, wish.expires_s - 1)
    assert consents.permission(Holder("supplier", "C2", 1)).reads == consent.READS_PER_DAY + 1


def test_a_file_with_a_link_must_be_utf_8(tmp_path: Path) -> None:
    file = tmp_path / "link.txt"
    file.write_text(f"http://localhost/account#{'a' * 26}", "utf-16")
    ran = gridaccord("consent", "list", file)
    assert ran.code == 1
    assert ran.err == f"error: {file}: the file is not UTF-8; save the link as UTF-8, or give the link itself\n"
