"""Makes a node the witness of its peers: it keeps one note for each of their chains, and shows it to its author.

A witness need not understand a note, because the author checks its own signature.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import grpc

from coordinator.consensus.wire import HASH_BYTES
from coordinator.ledger.storage.files import replace_file, sync_folder
from coordinator.node.hosting.witness_notes import NOTE_BYTES_MAX
from coordinator.node.network.access import Gate
from coordinator.node.network.transport import Link
from coordinator.node.services.server import ledger_handler
from protos.gridaccord.v1 import service_pb2 as pb

WITNESSED = "witness.notes"
"""The folder of the notes. A backup leaves it out, because the peers leave their notes anew."""
CHAINS_MAX = 1_024
"""A peer can take up this many small files, and no more."""


class NoteKeeper:
    """Serves the method KeepNote to the peers behind `links`."""

    def __init__(self, home: Path, links: Mapping[bytes, Link], gate: Gate) -> None:
        self._folder = home / WITNESSED
        self._links = links
        self._gate = gate
        self._notes: dict[bytes, dict[str, bytes]] = {}
        """The notes by the peer's first key, and by the name of their file."""
        self._turns = defaultdict[bytes, asyncio.Lock](asyncio.Lock)

    def handler(self) -> grpc.GenericRpcHandler:
        return ledger_handler(KeepNote=self._keep)

    async def _keep(self, request: pb.NoteRequest, context: Any) -> pb.NoteReply:
        peer = self._gate.authenticate(context.auth_context()).keys[0]
        if peer not in self._links:
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, "this node keeps notes only for its peers")
        if len(request.chain_id) != HASH_BYTES or len(request.note) > NOTE_BYTES_MAX:
            reason = f"send a chain's id of {HASH_BYTES} bytes, and a note of at most {NOTE_BYTES_MAX}"
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, reason)
        try:
            # A caller that hangs up must not leave a write running beside the next one.
            return await asyncio.shield(self._exchange(peer, request))
        except OSError as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, f"this node cannot keep notes: {error.strerror}")
            raise

    async def _exchange(self, peer: bytes, request: pb.NoteRequest) -> pb.NoteReply:
        name = f"{peer.hex()}-{request.chain_id.hex()}"
        async with self._turns[peer]:
            if peer not in self._notes:
                self._notes[peer] = await asyncio.to_thread(self._read, peer)
            notes = self._notes[peer]
            kept = notes.get(name, b"")
            # Only a caller that has seen a note may replace it. An old image would otherwise erase the proof.
            if not request.note or request.replaces != kept or (not kept and len(notes) >= CHAINS_MAX):
                return pb.NoteReply(note=kept)
            if request.sync:
                await asyncio.to_thread(self._write, name, request.note)
            notes[name] = request.note
            return pb.NoteReply(note=request.note, is_taken=True)

    def _read(self, peer: bytes) -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in self._folder.glob(f"{peer.hex()}-*") if not path.suffix}

    def _write(self, name: str, note: bytes) -> None:
        if not self._folder.exists():
            self._folder.mkdir(exist_ok=True)
            sync_folder(self._folder)
        replace_file(self._folder / name, note)
