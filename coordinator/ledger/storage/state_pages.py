"""Keeps the entries that pile up with time, such as the bills of the correction window, on disk instead of in memory.

The ledger's table has only the last state, while other threads still read earlier ones. Pages therefore have a scratch
file of their own. A page never changes, and its room is used again when no state refers to it. The file has no name, so
it disappears with the process. The next start builds it again from the ledger, with the help of `page_hashes`.
"""

from __future__ import annotations

import marshal
import os
import tempfile
import weakref
import zlib
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import cached_property, lru_cache, partial
from itertools import islice
from pathlib import Path

from coordinator.ledger.errors import StoreError
from coordinator.ledger.formats.state_tree import Entry, LoadPage, StateTree, tree_of
from coordinator.ledger.machine.meter_log import OF_DEVICES
from coordinator.ledger.storage.page_hashes import PageHashes, page_digest

WRITES_PER_SWEEP = 1_024
"""Entries leave memory whenever this many have been written."""
_READ_AT_ONCE = 16_384
_CACHED_PAGES = 8


class _Room:
    """The place of a page in the file. It returns to `free` when the last reference to it is gone."""

    __slots__ = ("_free", "offset", "size")

    def __init__(self, offset: int, size: int, free: list[int]) -> None:
        self.offset = offset
        self.size = size
        self._free = free

    def __del__(self) -> None:
        self._free.append(self.offset)


class StatePages:
    """Pages out the entries under `prefixes` to a file in `folder`. One thread calls this; any thread reads states."""

    def __init__(self, folder: Path, prefixes: Collection[bytes]) -> None:
        self._folder = folder
        self._prefixes = tuple(prefixes)
        self._writes = 0
        self._free: defaultdict[int, list[int]] = defaultdict(list)
        """The offsets of unused rooms, by their size. Each size is a power of two."""
        self._cached = lru_cache(_CACHED_PAGES)(self._load)
        self._hashes = PageHashes(folder)
        self.file_bytes = 0

    def read_tree(self, entries: Iterator[Entry], secret: bytes) -> StateTree:
        """Return the tree of these sorted entries, without ever holding all of them. Raises StoreError."""
        tree = StateTree(secret=secret)
        hashes = self._hashes.read() if self._prefixes else {}
        in_memory = 0

        def known(page: Sequence[Entry]) -> tuple[bytes, LoadPage] | None:
            nonlocal in_memory
            encoded = _encoded(page)
            if (hashed := hashes.get(page_digest(secret, encoded))) is None:
                return None
            in_memory -= len(page)
            return hashed, self._save(secret, encoded, hashed)

        while more := list(islice(entries, _READ_AT_ONCE)):
            tree = tree.extended(more, known if hashes else None)
            in_memory += len(more)
            if in_memory >= _READ_AT_ONCE:
                in_memory = 0
                self._sweep(tree)
        self._sweep(tree)
        return tree

    def written(self, tree: StateTree, keys: Collection[bytes]) -> None:
        """Note that these keys of a final state were written, and page entries out if it is time. Raises StoreError."""
        self._writes += sum(key.startswith(self._prefixes) or key.startswith(OF_DEVICES) for key in keys)
        if self._writes >= WRITES_PER_SWEEP:
            self._writes = 0
            self._sweep(tree)

    def _sweep(self, tree: StateTree) -> None:
        self._cached.cache_clear()  # Corrections and deletions load pages that nobody reads again.
        for prefix in OF_DEVICES:
            tree.pack(prefix)
        for prefix in self._prefixes:
            tree.page_out(prefix, lambda page, hashed: self._save(tree.secret, _encoded(page), hashed))

    @cached_property
    def _descriptor(self) -> int:
        with tempfile.TemporaryFile(dir=self._folder) as file:
            descriptor = os.dup(file.fileno())
        weakref.finalize(self, os.close, descriptor)
        return descriptor

    def _save(self, secret: bytes, encoded: bytes, hashed: bytes) -> LoadPage:
        data = zlib.compress(encoded, 1)
        size = 1 << len(data).bit_length()
        free = self._free[size]
        if not free:
            free.append(self.file_bytes)
            self.file_bytes += size
        room, done = _Room(free.pop(), len(data), free), 0
        try:
            while done < len(data):
                done += os.pwrite(self._descriptor, data[done:], room.offset + done)
        except OSError as error:
            raise StoreError(f"{self._folder}: cannot write a scratch file: {error.strerror}; make room") from None
        self._hashes.write(room.offset, page_digest(secret, encoded), hashed)
        return partial(self._cached, room)

    def _load(self, room: _Room) -> StateTree:
        try:
            return tree_of(marshal.loads(zlib.decompress(os.pread(self._descriptor, room.size, room.offset))))
        except (OSError, zlib.error) as error:
            raise StoreError(f"{self._folder}: a scratch file is damaged ({error}); check the disk") from None


def _encoded(page: Sequence[Entry]) -> bytes:
    # From version 3 on, the bytes would depend on which objects are shared.
    return marshal.dumps(list(page), 2)
