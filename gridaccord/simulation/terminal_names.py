"""Answers the names under which release 0.6.0 listed terminals as buses and branches, such as `coal:terminal`."""

from __future__ import annotations

from typing import Any

import pandas as pd


def with_terminals(frame: pd.DataFrame, by_label: pd.DataFrame) -> pd.DataFrame:
    """Return a frame that also finds terminals, but does not list them. `by_label` has columns like `own_lmp`."""
    wider = _Frame(frame)
    wider.of_terminals = by_label.rename(columns=_terminal_id)
    return wider


def _terminal_id(label: str) -> str:
    """Undo `Terminal.label`."""
    kind, _, element = label.partition("-")
    return f"{element}:terminal" if kind == "unit" else element


class _Lookup:
    """An indexer of pandas, such as `loc`, that tries the terminals for a label that the frame lacks."""

    def __init__(self, frame: _Frame, indexer: Any) -> None:
        self._frame = frame
        self._indexer = indexer

    def __getitem__(self, key: Any) -> Any:
        try:
            return self._indexer[key]
        except KeyError:
            return getattr(self._frame.widened(), self._indexer.name)[key]

    def __setitem__(self, key: Any, value: Any) -> None:
        self._indexer[key] = value

    def __call__(self, axis: Any = None) -> Any:
        return self._indexer(axis)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._indexer, name)


class _Frame(pd.DataFrame):
    """Frames that are computed from this frame are plain ones, without the terminals."""

    _metadata = ["of_terminals"]  # noqa: RUF012
    of_terminals: pd.DataFrame

    def widened(self) -> pd.DataFrame:
        return pd.concat([self, self.of_terminals], axis="columns")

    def __getitem__(self, key: Any) -> Any:
        try:
            return super().__getitem__(key)
        except KeyError:
            return self.widened()[key]

    @property
    def loc(self) -> Any:
        return _Lookup(self, super().loc)

    @property
    def at(self) -> Any:
        return _Lookup(self, super().at)
