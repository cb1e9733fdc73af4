"""Answers the names under which release 0.6.0 listed own prices among the buses, such as `coal:terminal`."""

from __future__ import annotations

from typing import Any

import pandas as pd


def with_terminal_prices(prices: pd.DataFrame, own_lmp: pd.DataFrame) -> pd.DataFrame:
    """Return the prices of the buses as a frame that also finds the terminals, but does not list them."""
    if own_lmp.columns.empty:
        return prices
    frame = _BusPrices(prices)
    frame.of_terminals = own_lmp.rename(columns=_terminal_id)
    return frame


def _terminal_id(label: str) -> str:
    """Undo `Terminal.label`."""
    kind, _, element = label.partition("-")
    return f"{element}:terminal" if kind == "unit" else element


class _Lookup:
    """An indexer of pandas, such as `loc`, that tries the terminals for a label that no bus has."""

    def __init__(self, frame: _BusPrices, indexer: Any) -> None:
        self._frame = frame
        self._indexer = indexer

    def __getitem__(self, key: Any) -> Any:
        try:
            return self._indexer[key]
        except KeyError:
            return getattr(self._frame.with_terminals(), self._indexer.name)[key]

    def __setitem__(self, key: Any, value: Any) -> None:
        self._indexer[key] = value

    def __call__(self, axis: Any = None) -> Any:
        return self._indexer(axis)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._indexer, name)


class _BusPrices(pd.DataFrame):
    """Frames that are computed from this frame are plain ones, with only the buses."""

    _metadata = ["of_terminals"]  # noqa: RUF012
    of_terminals: pd.DataFrame

    def with_terminals(self) -> pd.DataFrame:
        return pd.concat([self, self.of_terminals], axis="columns")

    def __getitem__(self, key: Any) -> Any:
        try:
            return super().__getitem__(key)
        except KeyError:
            return self.with_terminals()[key]

    @property
    def loc(self) -> Any:
        return _Lookup(self, super().loc)

    @property
    def at(self) -> Any:
        return _Lookup(self, super().at)
