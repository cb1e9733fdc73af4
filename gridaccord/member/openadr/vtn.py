"""Answers the requests of a client. Clients read programs and events, and see only their own reports and devices."""

from __future__ import annotations

import time
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from threading import Lock

from gridaccord.member.openadr.journal import DELETED, Journal
from gridaccord.member.openadr.limits import limit_events
from gridaccord.member.openadr.prices import Program, metadata
from gridaccord.member.openadr.requests import REPORT_DESCRIPTOR, Json, Problem, Report, Resource, Sent, Ven

_KINDS: Mapping[str, tuple[str, type[Sent], int]] = {
    "reports": ("REPORT", Report, 1_000),
    "vens": ("VEN", Ven, 10_000),
    "resources": ("RESOURCE", Resource, 100_000),
}
"""For each URL path: the OpenADR object type, its Python class, and how many objects per client stay in memory."""
_FILTERS = ("programID", "eventID", "clientName", "venName", "resourceName", "venID", "targets")
_FLAGS = {"true": True, "1": True, "false": False, "0": False}


@dataclass(frozen=True, slots=True)
class Request:
    """A client's request.

    The client sees the prices for `bus`, or the programs of all regions if `bus` is empty. The client also sees the
    demand response events and the limits for `resources`.
    """

    client: str
    bus: str
    resources: Sequence[str]
    method: str
    path: Sequence[str]
    query: Mapping[str, list[str]]
    body: object
    setpoints: bool = True

    def select(self, objects: Iterable[Json]) -> list[Json]:
        """Return the objects that the query asks for. Raises Problem."""
        wanted = {name: self.query[name] for name in _FILTERS if name in self.query}
        found = [one for one in objects if all(one.get(name) in values for name, values in wanted.items())]
        skip = self._number("skip", 0)
        return found[skip : skip + self._number("limit", len(found))]

    def flag(self, name: str) -> bool:
        """Return a flag of the query, as any HTTP library spells it. Raises Problem."""
        text = self.query.get(name, ["false"])[0]
        if text.lower() not in _FLAGS:
            raise Problem(400, f"{name}={text[:20]} is not a flag; give true or false")
        return _FLAGS[text.lower()]

    def _number(self, name: str, default: int) -> int:
        text = self.query.get(name, [str(default)])[0]
        if not (text.isascii() and text.isdecimal() and len(text) <= 9):
            raise Problem(400, f"{name}={text[:20]} is not a number; give 0 or more")
        return int(text)


@dataclass(frozen=True, slots=True)
class Vtn:
    """Serves one OpenADR program for each region of a node, and stores the objects that clients send.

    `last` is the number of recent price events that each program lists.
    """

    programs: Sequence[Program]
    journals: Mapping[str, Journal]
    last: int
    lock: Lock = field(default_factory=Lock)

    @staticmethod
    def of(programs: Sequence[Program], folder: Path, last: int) -> Vtn:
        """Open the files of the clients' objects in a folder. Raises ConfigurationError."""
        journals = {kind: Journal(folder / f"{kind}.jsonl", kept) for kind, (_, _, kept) in _KINDS.items()}
        for report in journals["reports"].all():
            for descriptor in report.get("payloadDescriptors", ()):
                descriptor.setdefault("objectType", REPORT_DESCRIPTOR)  # Earlier releases did not store it.
        return Vtn(programs, journals, last)

    def answer(self, request: Request) -> tuple[int, object]:
        """Return the status and the content of the reply. Raises Problem."""
        match [request.method, *request.path]:
            case ["GET", "programs"]:
                return 200, request.select(one.document() for one in self._programs(request))
            case ["GET", "programs", name]:
                found = next((one.document() for one in self._programs(request) if one.id == name), None)
                return 200, _existing(found, name)
            case ["GET", "events"]:
                after_s = time.time() if request.flag("active") else 0
                programs = self._programs(request)
                prices = [event for one in programs for event in one.events(request.bus, self.last, after_s)]
                return 200, request.select((*prices, *self._calls(request, after_s)))
            case ["GET", "events", name]:
                return 200, self._event(request, name)
            case [_, "programs" | "events", *_]:
                raise Problem(403, "programs and events are read-only; only the market creates them")
            case ["GET", "subscriptions"]:
                return 200, []
            case ["GET", "notifiers"]:
                return 200, {"WEBHOOK": False}
            case [_, "subscriptions", *_]:
                raise Problem(501, "this server sends no notifications; repeat GET /events?active=true instead")
            case [_, "reports" | "vens" | "resources" as kind, *names] if len(names) <= 1:
                with self.lock:
                    return self._own(request, kind, *names)
        raise Problem(404, f"there is no {request.method} /{'/'.join(request.path)}"[:200])

    def _programs(self, request: Request) -> list[Program]:
        """Return the programs that a client sees: the program for its bus, or all programs if it has no bus."""
        return [one for one in self.programs if one.has(request.bus)]

    def _calls(self, request: Request, after_s: float = 0) -> Iterator[Json]:
        for program in self.programs:
            yield from program.calls(request.resources, after_s, request.setpoints)
            yield from limit_events(program, request.resources, time.time())

    def _event(self, request: Request, name: str) -> Json:
        price = next(filter(None, (one.event(name, request.bus) for one in self.programs)), None)
        return _existing(price or next((one for one in self._calls(request) if one["id"] == name), None), name)

    def _own(self, request: Request, kind: str, name: str = "") -> tuple[int, object]:
        """Read or change the client's own objects."""
        journal = self.journals[kind]
        own = journal.of(request.client)
        old = _existing(own.get(name), name) if name else None
        match request.method, old:
            case "GET", None:
                return 200, request.select(own.values())
            case "GET", _:
                return 200, old
            case "POST", None:
                return 201, self._write(request, kind, None)
            case "PUT", dict():
                return 200, self._write(request, kind, old)
            case "DELETE", dict():
                self._delete(kind, old)
                return 200, old
        raise Problem(400, f"{request.method} is not allowed on this path; POST to /{kind}, or PUT to /{kind}/ID")

    def _write(self, request: Request, kind: str, old: Json | None) -> Json:
        name, form, _ = _KINDS[kind]
        sent, now_s = form.read(request.body), time.time()
        made = metadata(old["id"] if old else str(uuid.uuid4()), name, now_s)
        made |= {"createdDateTime": old["createdDateTime"]} if old else {}
        made |= {"clientID": request.client, **sent, **self._checked(request, kind, sent, made["id"])}
        self.journals[kind].write(made)
        return made

    def _checked(self, request: Request, kind: str, sent: Json, name: str) -> Json:
        """Check that an object's references are valid and its name is free. Return any fields to add to it."""
        if kind == "reports":
            # Clients of OpenADR 3.0 expect `programID` in a report. Clients of 3.1 ignore it.
            return {"programID": self._event(request, sent["eventID"])["programID"]}
        if kind == "resources":
            _existing(self.journals["vens"].of(request.client).get(sent["venID"]), sent["venID"])
        keys = ("venName",) if kind == "vens" else ("venID", "resourceName")
        if any(one["id"] != name and all(one[key] == sent[key] for key in keys) for one in self.journals[kind].all()):
            raise Problem(409, f"{sent[keys[-1]]}: this name is taken; choose another one")
        return {}

    def _delete(self, kind: str, old: Json) -> None:
        if kind == "vens":
            for resource in self.journals["resources"].of(old["clientID"]).values():
                if resource["venID"] == old["id"]:
                    self._delete("resources", resource)
        note = metadata(old["id"], old["objectType"], time.time())
        self.journals[kind].write({**note, "clientID": old["clientID"], DELETED: True})


def _existing(found: Json | None, name: str) -> Json:
    if found is None:
        raise Problem(404, f"{name[:128]}: there is no such object, or it belongs to another client")
    return found
