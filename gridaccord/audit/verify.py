"""Checks a GridAccord proof file. This file is the whole program: it needs only Python 3.11 and `cryptography`.

    python verify.py PROOF [--checkpoint FILE] [--chain-id HEX]

PROOF is a proof file, the page of an invoice, or a file *.jsonl with a proof on each line. It prints the proven
sentences, or an error with exit code 1. The page spec/proof.md specifies every byte.
"""

import argparse
import html
import json
import re
import struct
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, date, datetime
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NoReturn
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

FORMAT, OLD_FORMAT, FILE_MAX = "gridaccord-proof-1", "gridaccord-ledger-2-proof-1", 4 * 2**20
CHAIN = {"name": str, "epoch_length": int, "validators": [bytes], "document": bytes}
CHANGE = {"header": bytes, "certificate": bytes, "validators": [bytes]}
FINALITY = {"new_validators": [CHANGE], "certificate": bytes, "certified": bytes, "history": [bytes], "header": bytes}
ENTRY = {"key": bytes, "value": bytes, "salt": bytes, "bits": [int], "siblings": [bytes]}
OUTCOME = {"receipt": bytes, "path": [(str, bytes)], "content": bytes, "content_path": [(str, bytes)]}
FILE = {"format": str, "statement": str, "kind": str, "subject": [str], "finality": FINALITY, "entries": [ENTRY]}
TRANSACTION = {1: bytes, 2: int, 3: int, 4: bytes, 5: bytes, 6: bytes}
TRANSFER = {1: bytes, 2: bytes, 3: int}
OLD_KINDS = ("account", "transaction", "bill", "reading")
OLD_GENESIS = (
    "format name time_ms version epoch_length validators participants devices assets accounts parameters modules"
)
CHECKPOINT = r"gridaccord/([0-9a-f]{64}) [1-9]\d{0,18} [A-Za-z0-9+/]{43}="
CHECKPOINT += r" validators ([0-9a-f]{64}) in epoch (\d{1,19}) at ([\dT:-]{19}Z)"
WRONG_PATH = "content: its path does not lead to the root in the receipt"
NEW_COPY = "ask its sender for a new copy"

# Anybody can sign for an Ed25519 key of small order. These are the y coordinates of all eight such points.
PRIME = 2**255 - 19
ORDER_8 = 0x05FC536D880238B13933C6D305ACDFD5F098EFF289F4C345B027B2C28F95E826
SMALL_ORDER = (0, 1, PRIME - 1, ORDER_8, PRIME - ORDER_8)

# Records. A type is a code of `struct`; t is text, y is bytes, W has 128 bits, and [...] is a list of such items.
# o makes a type optional. + marks a field that a later release has added, and that a record may leave out.
WITH_ADDED = b"\xff\xff\xffadded"
HEADER = "version:H chain:32s epoch:Q height:Q time_ms:Q _:64s state:32s receipts:32s history:32s validators:32s"
HEADER += " next_validators:32s _:32s"
RECEIPT = "chain:32s height:Q _:I transaction:32s code:t events:[t,y]"
PARAMETERS = "asset:t _:32s _:t _:t _:Q duration:I _:20s"
POSITION = "_:16s owner:t _:q version:I energy:q estimated:? credited:q _:20s supplier:+t"
CONTRACT = "name:t payer:t payee:t resources:[t] start:Q until:Q formula:t values:[t,q] covers:I _:[16s]"
CONTRACT += " payer_deposit:q payee_deposit:q notice:I baseline:I noticed:Q bus:t from_bus:t payer_region:t"
CONTRACT += " payee_region:t currency:t _:+t _:+[t,t] _:+t ended:Q _:32s _:t"
READING = "_:16s meter:t start:q duration:I version:I _:q register:q"
LINES = "[B,t,t,t,q,q,q,q,+t,+oI,+Q,+Q,+?,+I,+t,+q,+t,+I]"
INVOICE = "number:I supplier:t customer:t month:t start:Q until:Q issued:Q _:Q cancels:I replaces:I sender:t currency:t"
INVOICE += f" zone:t vat_ppm:I vat:q total:q lines:{LINES} days:[q,q,q,q,?,+q,+q]"
INVOICE += f" taxes:+[I,q,q] registers:+[t,q,q,q,q] paid:+q saved:+q _:+{LINES}"
REGION = b"interval_region/"
ITEMS = {1: "From the grid", 2: "From the community", 3: "Standing charge", 4: "To the community", 5: "To the grid"}
ITEMS |= {6: "Monthly charge", 7: "Peak power", 8: "Electricity used", 9: "Rounding"}
ITEMS |= {10: "Bought by contract", 11: "Sold by contract", 12: "Settled on your market account"}
SAVED = "Compared with your tariff, trading has saved you {amount}."
LOST = "Compared with your tariff, trading has cost you {amount}."
CHARGES = (1, 2, 3, 6, 7, 8, 10)
PLACES_IN_DAY = {1: 0, 2: 1, 4: 2, 5: 3, 10: 5, 11: 6}
MONTHS = "January February March April May June July August September October November December".split()  # noqa: SIM905
WORD = r"[^ \t\r\n]+"
SLOT = re.compile(r"\{([a-z_]+)\}")
SIGN = re.compile(r"[-.,\u2010-\u2015\u2212]\{")
GROUP_MARKS = (",", ".", "'", "\u2019", " ", "\xa0", "\u202f", "")
REPEATED = {"iban"}  # The sender shows it too, so a page for a direct debit may lack it.
MALFORMED = (ValueError, LookupError, TypeError, ArithmeticError, RuntimeError, OSError, StopIteration, struct.error)


class Invalid(Exception):
    """The proof is not valid. The message begins with the check that failed."""


def need(condition: object, problem: str) -> None:
    if not condition:
        raise Invalid(problem)


@contextmanager
def refusing(problem: str = f"file: it is damaged, or it is not a proof; {NEW_COPY}") -> Iterator[None]:
    """Raise Invalid in place of any error that malformed data can cause."""
    try:
        yield
    except MALFORMED:
        raise Invalid(problem) from None


def printable(text: str) -> str:
    return "".join(character if character.isprintable() else "?" for character in text)


def digest(*parts: bytes) -> bytes:
    return sha256(b"".join(parts)).digest()


def shaped(value: Any, shape: Any, place: str) -> Any:
    """Return a JSON value with its bytes decoded, if it has exactly this shape. Errors name its `place`."""
    if isinstance(shape, dict):
        need(type(value) is dict and value.keys() == shape.keys(), f"{place}: expected the keys {', '.join(shape)}")
        return SimpleNamespace(**{key: shaped(value[key], shape[key], f"{place}.{key}") for key in shape})
    if isinstance(shape, list | tuple):
        need(type(value) is list, f"{place}: expected a list")
        shapes = shape * len(value) if type(shape) is list else shape
        return [shaped(*pair, place) for pair in zip(value, shapes, strict=True)]
    need(type(value) is (str if shape is bytes else shape), f"{place}: a value has the wrong type")
    need(shape is not bytes or re.fullmatch("[0-9a-fA-F]*", value), f"{place}: bytes must be hexadecimal")
    return bytes.fromhex(value) if shape is bytes else value


def parsed(data: bytes) -> Any:
    """Return the value of JSON that has only whole numbers, and repeats no key."""

    def unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        need(len(dict(pairs)) == len(pairs), "file: a key is repeated")
        return dict(pairs)

    def not_whole(number: str) -> NoReturn:
        raise Invalid(f"file: {number[:40]} is not a whole number")

    try:
        return json.loads(data.decode(), object_pairs_hook=unique, parse_float=not_whole, parse_constant=not_whole)
    except (UnicodeDecodeError, json.JSONDecodeError) as error:
        raise Invalid(f"file: it is not JSON in UTF-8 ({error}); {NEW_COPY}") from None


def record(data: bytes, layout: str) -> Any:
    """Decode a record, which has only one valid encoding. No byte may be missing or left over."""
    at = 0

    def read(kind: str) -> Any:
        nonlocal at
        if kind[0] == "[":
            return [read_all(kind[1:-1].split(",")) for _ in range(read("I"))]
        if kind[0] == "o":
            return read(kind[1:]) if read("?") else None
        if kind in ("t", "y"):
            value = read(f"{read('H')}s")
            return value.decode() if kind == "t" else value
        if kind == "?":
            return (False, True)[read("B")]
        if kind == "W":
            return int.from_bytes(read("16s"), signed=True)
        (value,), at = struct.unpack_from(">" + kind, data, at), at + struct.calcsize(">" + kind)
        return value

    def read_all(kinds: list[str]) -> list[Any]:
        added = [place for place, kind in enumerate(kinds) if kind[0] == "+"]
        is_marked = added and data.startswith(WITH_ADDED, at)
        count = read("9s")[-1] if is_marked else 0
        need(count <= len(added), "record: it has fields of a later release")
        need(count or not is_marked or data.startswith(WITH_ADDED, at), "record: it has a needless mark")
        unused = added[count:]
        values = [absent(kind) if i in unused else read(kind.lstrip("+")) for i, kind in enumerate(kinds)]
        if count:
            last = added[count - 1]
            need(values[last] != absent(kinds[last]), "record: its last added field is empty")
        return values

    def absent(kind: str) -> Any:
        return {"t": "", "o": None, "[": []}.get(kind[1], 0)

    names, kinds = zip(*(field.split(":") for field in layout.split()), strict=True)
    fields = dict(zip(names, read_all(list(kinds)), strict=True))
    need(at == len(data), "record: bytes are left over")
    return SimpleNamespace(**fields)


def protobuf(data: bytes, types: dict[int, type]) -> dict[int, Any]:
    """Return the numbers and bytes in a protobuf message, by field number. Each field must be one of `types`."""
    stream, fields = iter(data), dict[int, Any]()

    def varint() -> int:
        byte = next(stream)
        return byte if byte < 128 else byte - 128 + 128 * varint()

    while stream.__length_hint__():  # type: ignore[attr-defined]
        number, wire = divmod(varint(), 8)
        need(types.get(number) is {0: int, 2: bytes}.get(wire, object), "transaction: a field is unknown")
        # A signer can write a number with more than 64 bits. Nodes drop the surplus bits.
        fields[number] = bytes([next(stream) for _ in range(varint())]) if wire else varint() % 2**64
    return fields


# Finality.


def header_of(data: bytes) -> Any:
    return SimpleNamespace(**vars(record(data, HEADER)), digest=digest(b"gridaccord/consensus/v1/header", data))


def root_of(keys: list[bytes]) -> bytes:
    need(0 < len(keys) == len(set(keys)) <= 1024 and {*map(len, keys)} == {32}, "finality: malformed validators")
    return digest(b"gridaccord/consensus/v1/validators", struct.pack(">H", len(keys)), *keys)


def is_signed(key: bytes, signature: bytes, message: bytes) -> bool:
    """Check a signature as nodes do, which refuse points of small order and second encodings of a point."""
    for point in (key, signature[:32]):
        y = int.from_bytes(point, "little") % 2**255
        if y >= PRIME or y in SMALL_ORDER:
            return False
    try:
        Ed25519PublicKey.from_public_bytes(key).verify(signature, message)
    except InvalidSignature:
        return False
    return True


def certified(data: bytes, certificate: bytes, keys: list[bytes], chain: Any) -> Any:
    """Return a header, if a quorum of these validators has finalized it."""
    header, count, views = header_of(data), len(keys), certificate[42:58]
    need(header.chain == chain.id and header.validators == root_of(keys), "finality: another chain or other validators")
    need(0 < header.height - header.epoch * chain.epoch_length <= chain.epoch_length, "finality: wrong epoch")
    vote, start = chain.id + struct.pack(">Q", header.epoch) + views + header.digest, 92 + (count + 7) // 8
    need(certificate[:92] == b"\1\3" + vote + struct.pack(">H", count), "finality: the certificate is for another vote")
    bitmap = int.from_bytes(certificate[92:start], "little")
    signers = [key for index, key in enumerate(keys) if bitmap >> index & 1]
    is_whole = views[8:] < views[:8] and not bitmap >> count and len(certificate) == start + 64 * len(signers)
    need(is_whole and len(signers) >= count - (count - 1) // 3, "finality: the certificate has no quorum")
    message = b"gridaccord/consensus/v1/finalize".ljust(40, b"\0") + vote
    for place, key in enumerate(signers):
        signature = certificate[start + 64 * place :][:64]
        need(is_signed(key, signature, message), f"finality: the signature of validator {keys.index(key)} is not valid")
    return header


def climb(leaf: bytes, path: Any) -> bytes:
    current = digest(b"\0", leaf)
    for side, sibling in path:
        need(side in ("left", "right") and len(sibling) == 32, "path: a step is malformed")
        current = digest(b"\1", sibling, current) if side == "left" else digest(b"\1", current, sibling)
    return current


def leaves_of(content: bytes, root: bytes | None) -> list[bytes]:
    """Return the leaves of a range, if they lead to this root."""
    found = record(content, "leaves:[y] edges:[y,y]")
    nodes = [digest(b"\0", leaf) for (leaf,) in found.leaves]
    for left, right in found.edges:
        nodes = [node for node in (left, *nodes, right) if node]
        need(len(nodes) > 1 and {*map(len, nodes)} == {32}, "content: its range is malformed")
        nodes = [digest(b"\1", *pair) for pair in zip(nodes[::2], nodes[1::2], strict=False)] + nodes[len(nodes) & ~1 :]
    need(found.leaves and nodes == [root], "content: its range does not lead to the receipt's root")
    return [leaf for (leaf,) in found.leaves]


def final_header(chain: Any, finality: Any, checkpoint: re.Match[str] | None) -> Any:
    """Return the header of the block that the proof is about, if it is final."""
    keys, epoch, changes = chain.validators, 0, list[Any]()
    for change in finality.new_validators:
        end = certified(change.header, change.certificate, keys, chain)
        need(end.epoch >= epoch and end.height == (end.epoch + 1) * chain.epoch_length, "finality: misplaced change")
        need(end.validators != end.next_validators == root_of(change.validators), "finality: wrong new validators")
        keys, epoch, changes = change.validators, end.epoch + 1, [*changes, end]
    last, header = certified(finality.certified, finality.certificate, keys, chain), header_of(finality.header)
    need(last.epoch >= epoch, "finality: the certificate is older than the last change of validators")
    if checkpoint:
        need(checkpoint[1] == chain.id.hex(), "checkpoint: it belongs to another chain")
        signed = [one.validators.hex() for one in changes if one.epoch >= int(checkpoint[3])]
        need(
            checkpoint[2] in (*signed, last.validators.hex()),
            f"checkpoint: the validators of {checkpoint[4]} have not signed this proof, so it is forged or outdated;"
            " `gridaccord recertify` on a node updates a true proof",
        )
    if header != last or finality.history:
        place, end, levels = header.height, last.height - 1, range((last.height - 1).bit_length())
        sides = ["left" if place >> up & 1 else "right" for up in levels if (place >> up) ^ 1 <= end >> up]
        need(place <= end and len(sides) == len(finality.history), "history: the path has the wrong length")
        need(climb(header.digest, zip(sides, finality.history, strict=True)) == last.history, "history: wrong root")
    return header


def check_entry(entry: Any, root: bytes, salt_size: int) -> None:
    key, bits = entry.key, entry.bits
    name = f"entry {printable(key.decode('ascii', 'backslashreplace'))}"
    is_path = bits == sorted(set(bits)) and all(0 <= bit <= 1152 for bit in bits) and len(bits) == len(entry.siblings)
    need(is_path and {*map(len, entry.siblings)} <= {32}, f"{name}: its path is malformed")
    need(len(entry.salt) == salt_size, f"{name}: the salt must have {salt_size} bytes")
    current = digest(b"\2", struct.pack(">H", len(key)), key, digest(entry.salt, entry.value))
    for bit, sibling in zip(bits[::-1], entry.siblings[::-1], strict=True):
        is_one = bit // 9 < len(key) and (key[bit // 9] + 256) >> (8 - bit % 9) & 1
        current = digest(b"\3", struct.pack(">H", bit), *((sibling, current) if is_one else (current, sibling)))
    need(current == root, f"{name}: a state path does not lead to the root")


# Sentences.


def decimal(millionths: int, places: int = 0) -> str:
    whole, part = divmod(abs(millionths), 10**6)
    return f"{whole:,}.{f'{part:06}'.rstrip('0').ljust(places, '0')}".removesuffix(".")


def signed_decimal(millionths: int, places: int = 0) -> str:
    return "-" * (millionths < 0) + decimal(millionths, places)


def money(amount: int, asset: str) -> str:
    return f"{signed_decimal(amount, 2)} {asset}"


def iso(at_s: int) -> str:
    return datetime.fromtimestamp(at_s, UTC).isoformat()


def time(at_s: int) -> str:
    return iso(at_s)[:19].removesuffix(":00") + "Z"


def start_of(text: str) -> int:
    at_s = int(datetime.fromisoformat(text).timestamp())
    need(time(at_s) == text, "subject: write a time like 2030-01-31T06:00Z")
    return at_s


def during(start_s: int, length_s: int) -> str:
    names = {900: "quarter of an hour", 1800: "half hour", 3600: "hour", 86_400: "day"}
    return f"in the {names.get(length_s, f'{length_s} s')} from {time(start_s)}"


def register(one: Any) -> str:
    kind, wh = ("a running sum of ", one.register - 2 * 10**15) if one.register >= 10**15 else ("", one.register)
    return f"{kind}{signed_decimal(wh)} MWh at {time(one.start + one.duration)}"


def described(one: Any) -> str:
    meter, *others = (name for (name,) in one.resources)
    terms = ("from_bus", "bus", "payer_region", "payee_region", "currency")
    deposits = ((one.payer, one.payer_deposit), (one.payee, one.payee_deposit))
    parts = (
        f"{one.name}: {one.payer} pays {one.payee}",
        one.formula,
        ", ".join(f"{name} {value}" for name, value in one.values),
        f"{iso(one.start)} to {iso(one.until)}, meter {meter}",
        one.covers and f"covers {one.covers / 10**4:g} % of the meter",
        others and f"uses the energy of {', '.join(others)} as well",
        one.baseline and f"baseline: mean of the last {one.baseline} days before {iso(one.noticed)}",
        *(f"{name}: {getattr(one, name)}" for name in terms if getattr(one, name)),
        *(f"{name} deposits {amount / 10**6:,.2f}" for name, amount in deposits if amount),
        f"notice: {one.notice / 86_400:g} days",
        one.ended < one.until and f"it ended early, at {time(one.ended)}",
    )
    return "; ".join(str(part) for part in parts if part)


def kwh(wh: int, places: int = 3) -> str:
    whole, part = divmod((2 * abs(wh) * 10**places + 1000) // 2000, 10**places)
    return f"{'-' * (wh < 0)}{whole:,}.{part:0{places}} kWh"


class Wording:
    """Writes the texts of a page. `words` translates English phrases; it cannot add, drop or reorder a number."""

    def __init__(self, words: dict[str, str]) -> None:
        self.words = words
        point = words.get("decimal mark", ".")
        group = words.get("thousands mark", ",")
        need(
            point in (".", ",") and group in GROUP_MARKS and point != group,
            "page: give two different, usual marks for decimals and thousands",
        )
        self.marks = str.maketrans({".": point, ",": group})
        for phrase, text in words.items():
            order: Any = sorted if "{year}" in phrase else list
            is_fair = order(SLOT.findall(phrase)) == order(
                SLOT.findall(text.replace("{mm}", "{month}").replace("{dd}", "{day}"))
            )
            has_number = re.search(r"\d", text) or ("{year}" not in phrase and SIGN.search(text))
            need(
                is_fair and not has_number, f"page: its words for {phrase!r} must keep each {{...}}, and add no number"
            )

    def __call__(self, phrase: str, **values: object) -> str:
        return SLOT.sub(lambda slot: str(values[slot[1]]), self.words.get(phrase, phrase))

    def number(self, english: str) -> str:
        return english.translate(self.marks)

    def money(self, amount: int, asset: str) -> str:
        return self.number(money(amount, "")) + asset

    def kwh(self, wh: int, places: int = 3) -> str:
        return self.number(kwh(wh, places))

    def month(self, year: int, month: int) -> str:
        return self("{month} {year}", month=self(MONTHS[month - 1]), mm=f"{month:02}", year=year)

    def period(self, name: str) -> str:
        year, _, part = name.partition("-")
        if part.startswith("Q"):
            return self("Q{quarter} {year}", quarter=part[1:], year=year)
        return self.month(int(year), int(part)) if part else year

    def percent(self, ppm: int) -> str:
        return f"{self.number(decimal(ppm * 100))} %"

    def months(self, ppm: int) -> str:
        count = decimal((abs(ppm) + 50) // 100 * 100)
        return f"{'-' * (ppm < 0)}{self.number(count)} {self('month' if count == '1' else 'months')}"

    def date(self, day: date) -> str:
        padded = {"dd": f"{day.day:02}", "mm": f"{day.month:02}"}
        return self("{day} {month} {year}", day=day.day, month=self(MONTHS[day.month - 1]), year=day.year, **padded)

    def names(self, text: str) -> str:
        """Translate the short names of days and months in the times of a rate."""
        return re.sub("[A-Za-z]+", lambda word: self(word[0]), text)


ENGLISH = Wording({})


def invoice_figures(one: Any, say: Wording = ENGLISH) -> dict[str, str]:
    """Return the texts of an invoice by their names, except its dates."""
    relation = say("This credit note cancels invoice {number}.", number=one.cancels) if one.cancels else ""
    due = one.total - one.paid
    saving = say(SAVED if one.saved > 0 else LOST, amount=say.money(abs(one.saved), one.currency))
    found = {
        "title": f"{say('Credit note' if one.cancels else 'Invoice')} {one.number}",
        "relation": say("This invoice replaces invoice {number}.", number=one.replaces) if one.replaces else relation,
        "customer": one.customer,
        "sender": one.sender.replace("\nVAT ID ", f"\n{say('VAT ID')} "),
        "iban": "".join(re.findall(r"\nIBAN ([^\n]+)\Z", one.sender)) * (due > 0 and not one.cancels),
        "month": say.period(one.month),
        "meters": ", ".join(dict.fromkeys(line[1] for line in one.lines if line[0] != 9)),
        "charges": say.money(sum(line[7] for line in one.lines if line[0] in CHARGES), one.currency),
        "vat_rate": "" if one.taxes else say.percent(one.vat_ppm),
        "vat": "" if one.taxes else say.money(one.vat, one.currency),
        "paid": say.money(one.paid, one.currency) if one.paid else "",
        "saved": saving if one.saved else "",
        "total": say.money(one.total, one.currency),
        "verdict": say("Credit to you" if due < 0 else "Credit withdrawn" if one.cancels else "To pay"),
        "due": say.money(abs(due), one.currency),
    }
    for place, (vat_ppm, net, vat) in enumerate(one.taxes):
        found[f"tax.{place}.rate"] = say.percent(vat_ppm)
        found[f"tax.{place}.net"] = say.money(net, one.currency)
        found[f"tax.{place}.vat"] = say.money(vat, one.currency)
    for place, line in enumerate(one.lines):
        found |= {f"{place}.{name}": text for name, text in line_figures(one, line, found["meters"], say).items()}
    return found


def line_figures(one: Any, line: list[Any], meters: str, say: Wording) -> dict[str, str]:
    item, meter, terms, when, quantity, estimated, price, amount, name, vat_ppm, _, _, is_mean, month_ppm = line[:14]
    working = say.number(line[14])
    has_times = any(other[:3] == line[:3] and other[8] == name and other[3] for other in one.lines)
    is_fixed_sale = item > 9 and quantity and not is_mean
    about = (
        terms
        if is_fixed_sale
        else f"{say('Community' if item in (2, 4) else 'Contract' if item > 9 else 'Tariff')} {terms}",
        say.names(when) or say("other times") * has_times,
        say("mean price") * is_mean,
        say.months(month_ppm) * (item == 7),
        f"{say('meter')} {meter}" * (meter != meters),
    )
    counted, unit = {
        3: (f"{quantity} {say('day' if abs(quantity) == 1 else 'days')}", say("day")),
        6: (say.months(quantity), say("month")),
        7: (say.kwh(quantity).removesuffix("h"), "kW"),
    }.get(item, (say.kwh(quantity), "kWh"))
    details = {
        "terms": ", ".join(filter(None, about)),
        "quantity": counted,
        "estimated": f"{say.kwh(estimated)} {say('estimated')}" if estimated else "",
        "price": f"{say.money(price, one.currency)}/{unit}",
        "vat": say.percent(one.vat_ppm * (item in CHARGES) if vat_ppm is None else vat_ppm) if one.taxes else "",
    }
    if working:
        details["terms"] += f": {working}"
        details |= {"quantity": "", "price": ""} if item == 6 else {}
    is_fee = item in (10, 11) and not quantity
    shown = {"item": about[0] if is_fee else name or say(ITEMS[item]), "amount": say.money(amount, one.currency)}
    return shown | (dict.fromkeys(details, "") if is_fee or item in (9, 12) else details)


def invoice_fact(one: Any) -> str:
    shown = invoice_figures(one)
    parts = []
    for place, line in enumerate(one.lines):
        item, terms, quantity, estimated, price, amount = (
            shown[f"{place}.{name}"] for name in ("item", "terms", "quantity", "estimated", "price", "amount")
        )
        dates = f", {time(line[10])} to {time(line[11])}" if line[11] else ""
        priced = price and f" {quantity}{estimated and f' ({estimated})'} at {price}"
        details = terms and f" ({terms}{dates}){priced}"
        parts.append(f"{item}{details}: {amount}")
    parts += [
        "VAT of {} on {}: {}".format(*(shown[f"tax.{place}.{name}"] for name in ("rate", "net", "vat")))
        for place in range(len(one.taxes))
    ] or [f"VAT of {shown['vat_rate']}: {shown['vat']}"]
    parts += filter(None, (f"total {shown['total']}", shown["paid"] and f"already paid {shown['paid']}"))
    sender = one.sender and " ({})".format(one.sender.replace("\n", ", "))
    head = (
        f"{shown['title']} of {one.supplier}{sender} for customer {one.customer}, {shown['month']}. {shown['relation']}"
    )
    return f"{head.rstrip(' ')} {'; '.join(parts)}"


def page_figures(one: Any, say: Wording = ENGLISH) -> dict[str, str]:
    """Return all texts that the page of an invoice takes from the chain. It need not show the empty ones."""
    try:
        zone = ZoneInfo(one.zone)
    except ZoneInfoNotFoundError:
        raise Invalid("page: this Python does not know the invoice's time zone; install the package tzdata") from None

    def day_of(at_s: int) -> str:
        return say.date(datetime.fromtimestamp(at_s, zone))

    def days(from_s: int, until_s: int) -> str:
        return say("{first} to {last}", first=day_of(from_s), last=day_of(until_s - 1))

    found = invoice_figures(one, say) | {"period": days(one.start, one.until), "issued": day_of(one.issued)}
    for place, line in enumerate(one.lines):
        found[f"{place}.dates"] = days(line[10], line[11]) if line[11] else ""
    if not one.cancels:
        for place, (device, first_s, first_wh, last_s, last_wh) in enumerate(one.registers):
            meter, direction, part = re.findall(r"\A(.+)\.(withdrawn|injected|in:|ex:)\.?([^.]*)\Z", device)[0]
            flow = say("import" if direction in ("withdrawn", "in:") else "export")
            found |= {
                f"register.{place}.name": f"{meter}, {flow} {say.names(part)}".strip(),
                f"register.{place}.first_day": day_of(first_s),
                f"register.{place}.first": say.kwh(first_wh),
                f"register.{place}.last_day": day_of(last_s),
                f"register.{place}.last": say.kwh(last_wh),
            }
        sums_wh = {item: sum(day[place] for day in one.days) for item, place in PLACES_IN_DAY.items()}
        for item in PLACES_IN_DAY:
            if sums_wh[item]:
                found[f"energy.{item}"] = say.kwh(sums_wh[item], 1)
        if sums_wh[2] > 0 and sums_wh[1] + sums_wh[10] >= 0:
            found["share"] = f"{(200 * sums_wh[2] // (sums_wh[1] + sums_wh[2] + sums_wh[10]) + 1) // 2} %"
        for day, energies in enumerate(one.days, 1):
            parts = [
                f"{say.kwh(wh)} {say(ITEMS[item].lower())}"
                for item, place in PLACES_IN_DAY.items()
                if (wh := energies[place])
            ]
            mark = f" ({say('estimated')})" * energies[4]
            found[f"day.{day}"] = f"{say('Day')} {day}: {', '.join(parts) or say('no energy')}{mark}"
    return found


def about_state(kind: str, subject: list[str], find: Callable[[bytes], bytes | None], is_old: bool) -> str:
    """Return the fact that entries prove. `find` returns the value of a key, and is asked once for each needed one."""

    def get(key: bytes, layout: str) -> Any:
        if (value := find(key)) is None:
            raise Invalid(f"entries: the file does not show {printable(key.decode('ascii', 'backslashreplace'))}")
        return record(value, layout)

    def contract(number: str) -> Any:
        return get(b"contracts/contract/" + shaped(number, bytes, "subject"), CONTRACT)

    def interval(text: str) -> tuple[bytes, str, str]:
        rules = get(REGION + b"parameters", "asset:t _:32s _:t _:Q duration:I _:16s" if is_old else PARAMETERS)
        return (
            struct.pack(">QII", start_of(text), rules.duration, 1),
            during(start_of(text), rules.duration),
            rules.asset,
        )

    name = subject[0].encode()
    match kind, *subject:
        case "account", owner, asset:
            # A proof cannot show that an entry is absent. So it may lack the debt, or the account if that is empty.
            key = name + b"\0" + asset.encode()
            owed = 0 if is_old else int.from_bytes(find(REGION + b"owed/" + key) or b"", "big", signed=True)
            account = find(b"account/" + key)
            need(account or owed, printable(f"entries: the file does not show account/{owner} in {asset}"))
            facts = []
            if account is not None:
                one = record(account, "balance:q limit:q")
                facts.append(f"a balance of {money(one.balance, asset)}")
                facts += [f"a credit limit of {money(one.limit, asset)}"] if one.limit else []
            facts += [f"unpaid {'bills' if owed < 0 else 'earnings'} of {money(abs(owed), asset)}"] if owed else []
            return f"the account of {owner} had {' and '.join(facts)}"
        case "bill", resource, when:
            at, period, asset = interval(when)
            layout = "_:16s version:I energy:q estimated:? credited:q" if is_old else POSITION
            one = get(REGION + b"schedule/" + at + name, layout)
            need(one.version, "entries: there is a schedule, but no bill")
            owner = get(REGION + b"resource/" + name, "_:t owner:t").owner if is_old else one.owner
            paid = f"{'paid' if one.credited > 0 else 'billed'} {money(abs(one.credited), asset)}"
            energy = f"{'withdrawing' if one.energy < 0 else 'injecting'} {decimal(one.energy)} MWh"
            estimated = " (estimated, because readings are missing or suspected)" * one.estimated
            supplied = "" if is_old else one.supplier and f", on the account of {one.supplier},"
            return f"{resource} of {owner}{supplied} was {paid} for {energy}{estimated} {period}"
        case "score" | "resource_score", holder:
            today = get(REGION + b"gate", "start:Q _:8s").start // 86_400
            lost = get(REGION + (b"lost/" if kind == "score" else b"lost/resource/") + name, "ppm:q day:Q")
            for _ in range(min(today - lost.day, 1000)):
                lost.ppm = lost.ppm * 9 // 10
            score = max(0, 1000 - lost.ppm // 1000)
            return f"{'the resource ' * (kind != 'score')}{holder} had a score of {score} out of 1000"
        case "contract", number:
            return "this contract was agreed: " + described(contract(number))
        case "payment", number, when:
            one = contract(number)
            at, period, asset = interval(when)
            amount = get(b"contracts/paid/" + at + bytes.fromhex(number), "amount:q").amount
            need(amount, "entries: the contract has paid nothing")
            payer, payee = (one.payer, one.payee) if amount > 0 else (one.payee, one.payer)
            return f"{payer} paid {payee} {money(abs(amount), asset)} under the contract {one.name!r} {period}"
        case "invoice", _, customer, number:
            one = get(b"supply/invoice/" + name + b"\0" + customer.encode() + b"\0" + int(number).to_bytes(4), INVOICE)
            need(number == str(one.number), "subject: write the number in plain digits")
            return invoice_fact(one)
        case "defaults", owner:
            count = get(b"reputation/" + name + b"\0defaults", "count:Q").count
            need(count, "entries: there is no default")
            return f"{owner} had defaulted on {count} of its contracts"
        case "matching" | "matching_score", owner, when:
            if kind == "matching":
                at, period, _ = interval(when)
            else:
                start_of(f"{when}-01T00:00Z")
                at, period = struct.pack(">I", int(when[:4]) * 12 + int(when[5:]) - 1), f"in the month {when} (UTC)"
            one = get((b"origin/matched/" if kind == "matching" else b"origin/month/") + at + name, "used:W claimed:W")
            need(one.used, "entries: there is no consumption")
            part = min(one.used, one.claimed)
            covered = f"{decimal(part)} of {decimal(one.used)} MWh ({part * 1000 // one.used / 10} %)"
            return f"{owner} covered {covered} with time-matched certificates {period}"
    raise Invalid("kind: unknown, or with the wrong subject")


def about_receipt(kind: str, subject: list[str], outcome: Any, header: Any) -> str:
    """Return the fact that a receipt and its content prove."""
    need(climb(outcome.receipt, outcome.path) == header.receipts, "receipt: its path does not lead to the root")
    receipt, root = record(outcome.receipt, RECEIPT), climb(outcome.content, outcome.content_path)
    need((receipt.chain, receipt.height) == (header.chain, header.height), "receipt: it belongs to another block")
    need(not (receipt.code and receipt.events), "receipt: a refused transaction has no events")
    events = dict(reversed(receipt.events))
    match kind, *subject:
        case "transaction", number:
            signed = digest(b"gridaccord/sign1", header.chain, b"\0\0\0\1", outcome.content)
            need(
                signed == receipt.transaction and not outcome.content_path, "transaction: it does not match the receipt"
            )
            need(number == signed.hex(), "subject: the receipt belongs to another transaction")
            fields = protobuf(outcome.content, TRANSACTION)
            need(all(0 < len(fields[n].decode()) <= 48 for n in (1, 4)), "transaction: its signer or kind is no name")
            about = f"the transaction {number} of {fields[1].decode()}, {fields[4].decode()}"
            if receipt.code:
                return f"{about}, was REFUSED and had no effect: {receipt.code}"
            if fields[4] == b"transfer":
                transfer = protobuf(fields[5], TRANSFER)
                about += f" of {money(transfer.get(3, 0), transfer[2].decode())} to {transfer[1].decode()}"
            return f"{about}, was carried out"
        case "instruction", resource, when:
            need("dispatch" in events and record(events["dispatch"], "_:16s root:32s _:I").root == root, WRONG_PATH)
            one = record(outcome.content, "start:Q duration:I run:I resource:t power:q _:24s reactive:+oq")
            need((one.resource, one.start, one.run) == (resource, start_of(when), 1), "subject: another instruction")
            need(one.duration, "content: its interval has no length")
            power = f"{'withdraw' if one.power < 0 else 'inject'} {decimal(one.power)} MW"
            if one.reactive is not None:
                power += f" and {'absorb' if one.reactive < 0 else 'supply'} {decimal(one.reactive)} Mvar"
            return f"{resource} was instructed to {power} {during(one.start, one.duration)}"
        case "reading", meter, when:
            need(events.get("readings_committed") == root, WRONG_PATH)
            one = record(outcome.content, READING)
            need((one.meter, one.start) == (meter, start_of(when)), "subject: another reading")
            correction = f" (correction {one.version})" if one.version else ""
            return f"meter {meter} showed {register(one)}{correction}"
        case "readings", meter, when, last_when if not outcome.content_path:
            series = [record(leaf, READING) for leaf in leaves_of(outcome.content, events.get("readings_committed"))]
            is_in_period = (series[0].start, series[-1].start) == (start_of(when), start_of(last_when))
            need(is_in_period and {one.meter for one in series} == {meter}, "subject: other readings")
            span = f"from {register(series[0])} to {register(series[-1])}"
            return f"meter {meter} showed a series of {len(series)} {span}"
    raise Invalid("kind: unknown, or with the wrong subject")


def chain_id_of(chain: Any, is_old: bool) -> bytes:
    need(len(chain.document) == 32, "chain: the hash of its document must have 32 bytes")
    if is_old:
        genesis = parsed(chain.genesis)
        is_genesis = genesis["format"] == "gridaccord-genesis-1" and genesis.keys() == {*OLD_GENESIS.split()}
        need(is_genesis and type(genesis["epoch_length"]) is int, "chain: its genesis document is malformed")
        keys = [bytes.fromhex(one["public_key"]) for one in genesis["validators"]]
        need(
            (chain.name, chain.epoch_length, chain.validators, chain.document)
            == (genesis["name"], genesis["epoch_length"], keys, digest(chain.genesis)),
            "chain: its id and validators do not follow from its genesis document",
        )
        return digest(chain.genesis)
    name, numbers = chain.name.encode(), struct.pack(">QI", chain.epoch_length, len(chain.validators))
    return digest(b"gridaccord/chain1", struct.pack(">H", len(name)), name, numbers, *chain.validators, chain.document)


@refusing()
def evidence(data: bytes, checkpoint: str | None = None, chain_id: str | None = None) -> Any:
    """Return the content of a proof file with its `header`, if that is final and all entries lead to it."""
    trusted = None if checkpoint is None else re.fullmatch(CHECKPOINT, " ".join(checkpoint.split()), re.ASCII)
    need(checkpoint is None or trusted, "checkpoint: give a file that `gridaccord checkpoint` wrote")
    need(len(data) <= FILE_MAX, "file: a proof has at most 4 MiB")
    given = parsed(data)
    need(given["format"] in (FORMAT, OLD_FORMAT), f"file: it is not a proof of the format {FORMAT}")
    is_old, outcome = given["format"] == OLD_FORMAT, type(None) if given["outcome"] is None else OUTCOME
    proof = shaped(given, FILE | {"chain": CHAIN | ({"genesis": bytes} if is_old else {}), "outcome": outcome}, "file")
    proof.chain.id = chain_id_of(proof.chain, is_old)
    need(
        chain_id is None or chain_id.lower() == proof.chain.id.hex(),
        f"chain: the proof is for chain {proof.chain.id.hex()}, but another one was expected",
    )
    proof.header = final_header(proof.chain, proof.finality, trusted)
    for entry in proof.entries:
        check_entry(entry, proof.header.state, 0 if is_old else 16)
    return proof


@refusing()
def sentence(proof: Any) -> str:
    """Return the sentence that the result of `evidence` proves about its subject, whatever its statement says."""
    is_old = proof.format == OLD_FORMAT
    need(not is_old or proof.kind in OLD_KINDS, "kind: not in this format")
    unread = {entry.key: entry.value for entry in proof.entries}
    need(len(unread) == len(proof.entries), "entries: an entry is repeated")
    if proof.outcome is None:
        fact = about_state(proof.kind, proof.subject, lambda key: unread.pop(key, None), is_old)
    else:
        fact = about_receipt(proof.kind, proof.subject, proof.outcome, proof.header)
    need(not unread, "entries: the file shows more than its statement needs")
    block = f"height {proof.header.height}, {iso(proof.header.time_ms // 1000)[:19].replace('T', ' ')} UTC"
    return printable(f"{fact}, on chain {proof.chain.name} (id {proof.chain.id.hex()}) at {block}")


def verify(data: bytes, checkpoint: str | None = None, chain_id: str | None = None) -> str:
    """Return the sentence that a proof file proves. `checkpoint` is the text of a checkpoint. Raises Invalid."""
    proof = evidence(data, checkpoint, chain_id)
    text = sentence(proof)
    need(text == proof.statement, f"statement: the file proves something else: {text}")
    return text


def proof_in(page: bytes) -> bytes:
    """Return the proof in the page of an invoice, if the page shows the figures of this proof. It is not verified."""
    with refusing(f"page: it is damaged, or it is not an invoice; {NEW_COPY}"):
        text = page.decode("utf-8-sig")
        (proof,) = re.findall(r'<script type="application/json" id="proof">([^<]*)</script>', text)
        (entry,) = json.loads(proof)["entries"]
        need(json.loads(proof)["kind"] == "invoice", "page: its proof is not that of an invoice")
        (words,) = re.findall(r'<script type="application/json" id="words">([^<]*)</script>', text) or ["[]"]
        say = Wording(dict(shaped(json.loads(words), [(str, str)], "page")))
        figures = page_figures(record(bytes.fromhex(entry["value"]), INVOICE), say)
    shown = re.findall(r' data-figure="([^"]*)"[^<>]*>([^<]*)(</)?', text)
    for name, content, is_closed in shown:
        is_same = re.findall(WORD, html.unescape(content)) == re.findall(WORD, figures.get(name, ""))
        need(is_same and is_closed and name in figures, f"page: its figure {name!r} should be {figures.get(name)!r}")
    missing = {name for name in figures if figures[name]} - {name for name, _, _ in shown} - REPEATED
    need(not missing, f"page: it lacks the figure {min(missing, default='')!r}")
    return str(proof).encode()


def proofs_in(path: Path) -> Iterator[bytes]:
    """Yield the proofs in a proof file, in the page of an invoice, or in the lines of a file *.jsonl."""
    with path.open("rb") as stream:
        if path.suffix == ".jsonl":
            yield stream.readline(FILE_MAX + 1)
            yield from filter(bytes.strip, iter(lambda: stream.readline(FILE_MAX + 1), b""))
        else:
            data = stream.read(FILE_MAX + 1)
            yield proof_in(data) if re.match(rb"(\xef\xbb\xbf)?\s*<", data) else data


def main() -> None:
    parser = argparse.ArgumentParser(description="Check a GridAccord proof, and say what it proves.")
    parser.add_argument("proof", type=Path)
    parser.add_argument("--checkpoint", type=Path, help="a recent checkpoint from somebody you trust")
    parser.add_argument("--chain-id", help="the id that the chain must have")
    given = parser.parse_args()
    try:
        text = given.checkpoint and given.checkpoint.read_text("utf-8-sig")
        for proof in proofs_in(given.proof):
            print(verify(proof, text, given.chain_id))
    except UnicodeDecodeError:
        sys.exit(f"error: {given.checkpoint}: this checkpoint is not UTF-8; save it as UTF-8")
    except (Invalid, OSError) as error:
        sys.exit(f"error: {error}")
    print("valid" if text else "valid, unless former validators forged it; --checkpoint rules that out")


if __name__ == "__main__":
    main()
