"""E-mails and SEPA files, through repeated runs, corrections, payments and mishaps."""

from __future__ import annotations

import email
import email.policy
import shutil
from collections import Counter
from importlib.resources import files
from pathlib import Path
from xml.etree import ElementTree

import pytest
import xmlschema

from gridaccord import GridAccordError, invoice, send
from gridaccord.retail.documents import outbox
from tests.gridaccord.retail.sending.support import IBAN, NAMES, ODD_NAME, edit, pay, pdf_text, write_meter
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

JANUARY = {"A": 1200.0, "B": -20.0, "C": 60.0}


def ordered(folder: Path, **options) -> dict[str, float]:
    return {order["customer"]: order["amount"] for order in send(folder, **options)["orders"]}


def texts(file: str | Path, path: str) -> list[str]:
    return [node.text for node in ElementTree.parse(file).iterfind(".//{*}" + path.replace("/", "/{*}"))]


def collected(folder: Path) -> Counter[str]:
    """Return what a bank would collect under each mandate, from all files in the outbox."""
    sums = Counter()
    for file in folder.glob("outbox/batch-*/debits-*.xml"):
        sums.update(dict(zip(texts(file, "MndtId"), map(float, texts(file, "InstdAmt")), strict=True)))
    return sums


@pytest.mark.heavy
def test_a_batch_has_valid_files_in_which_names_stay_text(folder: Path) -> None:
    result = gridaccord("send", folder, "--json").json
    debits, transfers = result["bank_files"]
    for file, schema in ((debits, "pain.008.001.08"), (transfers, "pain.001.001.09")):
        xmlschema.validate(file, str(files("sepaxml") / f"schemas/{schema}.xsd"))
    assert (collected(folder), texts(debits, "GrpHdr/CtrlSum")) == ({"M-1": 1200, "M-3": 60}, ["1260.00"])
    assert texts(debits, "Dbtr/Nm") == ["Zolc Laka", "Shop 1+1 x b +amp U , ?utf-8?q?a? Bcc: x example.org"]
    assert texts(transfers, "InstdAmt") + texts(transfers, "CdtrAcct/Id/IBAN") == ["20.00", IBAN]
    of_a, _, of_c = (
        email.message_from_bytes(Path(file).read_bytes(), policy=email.policy.strict) for file in result["emails"]
    )
    assert (of_a["To"], of_a["Subject"]) == (f"{NAMES['A']} <a@example.org>", "Rechnung 1")
    assert "Wir ziehen 1.200,00 EUR am" in of_a.get_body().get_content()
    assert NAMES["A"] in pdf_text(next(of_a.iter_attachments()).get_content())
    (recipient,) = of_c["To"].addresses
    assert (recipient.addr_spec, of_c.keys()) == ("c@example.org", of_a.keys())
    assert "".join(recipient.display_name.split()) == "".join(ODD_NAME.split())
    assert [Path(file).name for file in result["to_print"]] == ["print-000004-D.pdf"]
    shutil.rmtree(folder / "outbox")
    assert "nothing is new" in gridaccord("send", folder, "--whole-balance").out


@pytest.mark.heavy
@pytest.mark.parametrize("booking", ["none", "by reference", "by amount"])
def test_a_correction_and_the_next_month_collect_only_what_is_new(folder: Path, booking: str) -> None:
    first = send(folder)
    if booking == "by reference":
        shutil.copy(Path(first["batch"], "expected-payments.csv"), folder / "payments.csv")
    elif booking == "by amount":
        pay(folder, *("{customer},{date},{amount},entry 7".format_map(order) for order in first["orders"]))
    again = send(folder, whole_balance=True)
    assert (again["batch"], len(again["pending"])) == (None, 3 * (booking == "none"))
    write_meter(folder, "A", 4100)
    write_meter(folder, "C", 150)
    invoice(folder, "2025-01")
    assert ordered(folder) == ({"A": 30} if booking == "none" else {"A": 30, "C": -15})
    invoice(folder, "2025-02")
    # C gets its 15 either by the transfer above, or from February's invoice.
    assert ordered(folder) == {"A": 1230, "B": -20, "C": 30 if booking == "none" else 45}
    assert collected(folder) == {"M-1": 2 * 1230, "M-3": 2 * 45 + 15 * (booking != "none")}


@pytest.mark.slow
def test_payments_count_before_and_after_the_file_is_written(folder: Path) -> None:
    pay(folder, "A,2025-02-03,1000,by hand")
    assert ordered(folder) == JANUARY | {"A": 200}
    pay(folder, "A,2025-02-03,1000,by hand", "C,2025-02-04,60,by hand")
    assert "give --cancel debits-0001.xml" in raised("order-too-high", send(folder)["diagnostics"])
    assert ordered(folder, cancel="debits-0001.xml") == {"A": 200}
    assert ordered(folder, cancel="debits-0001.xml") == {}
    assert collected(folder) == {"M-1": 200}


@pytest.mark.slow
def test_a_returned_debit_is_collected_again_only_on_request(folder: Path) -> None:
    send(folder)
    pay(folder, "C,2025-02-20,60,GA-0001-00003", "C,2025-02-22,-60,GA-0001-00003 returned")
    with pytest.raises(GridAccordError, match="is booked as paid"):
        send(folder, cancel=["GA-0001-00003"])
    result = send(folder)
    assert result["batch"] is None
    assert "C owes 60.00 EUR apart from new invoices" in raised("older-balance", result["diagnostics"])
    assert ordered(folder, whole_balance=True) == {"C": 60}


@pytest.mark.slow
def test_a_missing_and_a_double_booking_are_named(folder: Path) -> None:
    of_a, _, of_c = send(folder)["orders"]
    edit(folder / "sent.json", of_a["date"], "2025-02-15")
    pay(folder, f"C,{of_c['date']},60,{of_c['reference']}", f"C,{of_c['date']},60,entry 7")
    diagnostics = send(folder)["diagnostics"]
    assert "two payments of C fit the order GA-0001-00003" in raised("payment-booked-twice", diagnostics)
    assert "give --cancel GA-0001-00001" in raised("order-overdue", diagnostics)
    assert ordered(folder, cancel=["GA-0001-00001"]) == {}
    assert ordered(folder, whole_balance=True)["A"] == 1200


@pytest.mark.heavy
def test_instalments_above_an_invoice_are_paid_back_once(folder: Path) -> None:
    send(folder)
    pay(folder, "C,2025-02-15,60,GA-0001-00003", "C,2025-02-16,75,instalment")
    invoice(folder, "2025-02")
    assert ordered(folder)["C"] == -15
    assert ordered(folder, whole_balance=True) == {}


@pytest.mark.slow
def test_an_older_debt_does_not_raise_the_debit_above_the_page(folder: Path) -> None:
    (folder / "payments.csv").write_text("customer,date,amount,reference,instalment\nC,2025-02-03,45,February,yes\n")
    invoice(folder, "2025-02")
    assert ordered(folder, since=5)["C"] == 15


@pytest.mark.slow
def test_months_before_the_first_batch_are_not_collected_unasked(folder: Path) -> None:
    invoice(folder, "2025-02")
    assert "--since" in gridaccord("send", folder).err
    assert "--since: the last invoice is 8" in gridaccord("send", folder, "--since", "2025").err
    assert ordered(folder, since=5) == JANUARY


@pytest.mark.slow
@pytest.mark.parametrize("last_file", ["debits-0001.xml", "sent.json"])
def test_an_interrupted_run_shows_no_file_and_can_be_repeated(folder: Path, last_file: str) -> None:
    write = outbox.replace_file

    def failing(file: Path, content: bytes) -> None:
        write(file, content)
        if file.name == last_file:
            raise InterruptedError

    with pytest.MonkeyPatch.context() as patch, pytest.raises(InterruptedError):
        patch.setattr(outbox, "replace_file", failing)
        send(folder)
    assert not collected(folder)
    diagnostics = []
    assert ordered(folder, on_diagnostics=diagnostics.extend) == JANUARY
    assert last_file != "sent.json" or raised("interrupted-batch", diagnostics)
    assert collected(folder) == {"M-1": 1200, "M-3": 60}


@pytest.mark.heavy
def test_a_lost_journal_is_noticed(folder: Path) -> None:
    send(folder)
    (folder / "sent.json").unlink()
    assert "restore the newest sent.json" in gridaccord("send", folder).err
    shutil.rmtree(folder / "outbox")
    pay(folder, "C,2025-02-20,60,GA-0001-00003")
    assert "give --since" in gridaccord("send", folder).err
    invoice(folder, "2025-02")
    result = send(folder, since=5)
    assert (Path(result["batch"]).name, len(result["pending"])) == ("batch-0002", 3)
    assert collected(folder) == {"M-1": 1200, "M-3": 60}


@pytest.mark.parametrize(
    ("file", "old", "new", "message"),
    [
        ("customers.csv", "DE89", "DE88", "customer A: iban 'DE88"),
        ("customers.csv", "a@example.org", '"a@example.org\nBcc: x@example.org"', "is no e-mail address"),
        ("customers.csv", "M-1", "<M>", "is no reference of a mandate"),
        ("customers.csv", "M-3", "M-1", "A and C have different names, but the same mandate"),
        ("customers.csv", "2024-12-01", "", "customer A has no mandate_date"),
        ("customers.csv", "2024-12-01", "2924-12-01", "is in the future"),
        ("tariffs.yaml", "DE98", "DE97", "creditor_id"),
        ("tariffs.yaml", "  bic: BKAUATWW\n", "", "needs your bic"),
    ],
)
def test_a_faulty_detail_is_named_and_nothing_is_written(
    folder: Path, file: str, old: str, new: str, message: str
) -> None:
    edit(folder / file, old, new)
    ran = gridaccord("send", folder)
    assert (ran.code, (folder / "outbox").exists()) == (1, False)
    assert message in ran.err


@pytest.mark.slow
def test_erasure_covers_all_files_of_a_customer(folder: Path) -> None:
    send(folder)
    invoice(folder, "2025-02", preview=True)
    assert len([*folder.rglob("*-A.*")]) == 5
    erased = gridaccord("customer", "erase", folder, "A", "--yes")
    assert erased.code == 0
    assert raised("erasing-open-account", erased.err)
    assert raised("erasing-bank-file", erased.err)
    assert ([*folder.rglob("*-A.*")], len([*folder.rglob("*-B.*")])) == ([], 5)
    stored = b"".join(file.read_bytes() for file in folder.rglob("*") if file.is_file())
    assert not [text for text in (NAMES["A"], "Zolc Laka", "a@example.org", ",M-1,") if text.encode() in stored]
    assert send(folder)["batch"] is None


@pytest.mark.slow
def test_an_id_that_lost_its_zeros_opens_no_new_account(folder: Path) -> None:
    edit(folder / "customers.csv", "\nA,", "\n007,")
    invoice(folder, "2025-01")
    edit(folder / "customers.csv", "\n007,", "\n7,")
    with pytest.raises(GridAccordError, match="customer 7 was invoiced as 007"):
        invoice(folder, "2025-02")
    edit(folder / "customers.csv", "\n7,", "\n007,")
    assert ordered(folder) == {"007": 1200, "B": -20, "C": 60}


@pytest.mark.heavy
@pytest.mark.parametrize("is_same_person", [True, False])
def test_a_changed_id_is_not_collected_twice(folder: Path, is_same_person: bool) -> None:
    send(folder)
    edit(folder / "customers.csv", "\nA,", "\nZ,")
    invoice(folder, "2025-01")
    assert "Z has replaced A in 2025-01" in gridaccord("send", folder).err
    pay(folder, "A,2025-02-20,1200,GA-0001-00001")
    assert "Z has replaced A in 2025-01" in gridaccord("send", folder).err
    if is_same_person:
        edit(folder / "customers.csv", "\nZ,", "\nA,")
        invoice(folder, "2025-01")
    else:
        edit(folder / "customers.csv", "\nZ,", f"\nA,Former,MA,home,2025-01-01,2025-01-01,,,{IBAN},,\nZ,")
    assert ordered(folder) == ({} if is_same_person else {"A": -1200, "Z": 1200})


@pytest.mark.heavy
def test_a_restored_folder_asks_once_what_was_sent(folder: Path, tmp_path: Path) -> None:
    restored = tmp_path / "restored"
    gridaccord("backup", folder, "-o", tmp_path / "backup")
    lost_batch = Path(send(folder)["batch"])
    gridaccord("restore", tmp_path / "backup", restored)
    assert "this folder is from a backup" in gridaccord("send", restored).err
    shutil.copy(lost_batch / "expected-payments.csv", restored / "payments.csv")
    invoice(restored, "2025-02")
    assert Path(send(restored, since=5)["batch"]).name == "batch-0002"
    assert ordered(restored, cancel="debits-0002.xml") == {"A": 1200, "C": 60}


@pytest.mark.heavy
def test_a_returned_instalment_is_not_deducted(folder: Path) -> None:
    rows = "C,2025-02-03,25,first,yes\nC,2025-02-06,-25,returned,\nC,2025-02-17,25,second,yes\n"
    (folder / "payments.csv").write_text(f"customer,date,amount,reference,instalment\n{rows}")
    with pytest.raises(GridAccordError, match="line 3: pays back the amount of an instalment"):
        invoice(folder, "2025-02")
    edit(folder / "payments.csv", "returned,", "returned,yes")
    invoice(folder, "2025-02")
    letter = Path(send(folder, since=5)["emails"][-1]).read_text()
    assert "60.00 EUR\nAlready paid: 25.00 EUR\n\nWe will collect 35.00 EUR" in letter
