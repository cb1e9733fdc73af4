"""Follows the statements of a case file, and returns the fields that they give to the case.

Assignments and `if` are understood. Other code is refused, because ignoring it could give the wrong grid. Every
statement must be complete, so a truncated file raises an error instead of yielding a smaller grid.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

import numpy as np

from topology.errors import GridError
from topology.matpower.expressions import MOST_CELLS, ExpressionError, Matrix, evaluate, indices
from topology.matpower.tables import INDEX_FUNCTIONS, RESERVE_FIELDS, WIDTH

NUMERIC = frozenset({"baseMVA", *WIDTH, *RESERVE_FIELDS})
"""The fields whose values are needed."""

_TEXT = r"""(?<![\w\])}.])'(?:[^'\n]|'')*'|"[^"\n]*\""""
_CONTINUED = "\r"
"""Stands for a line break after `...`. It counts as a line, but does not end a statement or a row."""
_BLOCK_COMMENT = re.compile(r"^[ \t]*%\{[ \t]*$.*?(?:^[ \t]*%\}[ \t]*$|\Z)", re.MULTILINE | re.DOTALL)
_COMMENT = re.compile(rf"""(?=['"%#.])(?:({_TEXT})|[%#][^\n]*|(\.\.\.[^\n]*\n?))""")
_STRUCTURE = re.compile(rf"[\[\](){{}};,\n]|{_TEXT}")
_ASSIGNMENT = re.compile(r"([A-Za-z][\w.]*)\s*(\(.*?\))?\s*=(?!=)\s*(.+)", re.DOTALL)
_INDEX_NAMES = re.compile(rf"\[([\w\s,~]*)\]\s*=\s*({'|'.join(INDEX_FUNCTIONS)})(?:\(\))?")
_RESULT = re.compile(r"function\s*\[?\s*(\w+)\s*\]?\s*=")
_RESET = re.compile(r"clear( all)?|\w+\s*=\s*struct(\(\))?")
_SWITCH_INTERFACES = re.compile(r"""(\w+)\s*=\s*toggle_(?:iflims|reserves)\(\s*\1\s*,\s*['"]on['"]\s*\)""")
"""MATPOWER enforces interfaces and reserves only after these calls. Here, they do not depend on them."""
_WITHOUT_EFFECT = re.compile(rf"clc|close all|format( \w+)*|(disp|fprintf|warning)\(({_TEXT})\)")
_PLAIN_ROW = re.compile(r"[-+0-9.eE,\s]*")
_BLOCKS = ("if", "for", "parfor", "while", "switch", "try")
_ENDS = ("end", "endif", "endfor", "endwhile", "endswitch", "endfunction")
_SAVE = "correct it, or run the file in MATPOWER and use the file that savecase writes"


class Fields(NamedTuple):
    """The fields of a case. `numbers` has the values of those in `NUMERIC`, and `others` the source of the rest."""

    numbers: dict[str, Matrix]
    others: dict[str, str]


def read_fields(source: str, text: str) -> Fields:
    """Return the fields that a case file sets. Raise GridError, which names the line or the row."""
    workspace = _Workspace(source)
    for line, statement in _statements(source, text):
        try:
            if not workspace.follow(statement):
                break
        except (ExpressionError, RecursionError) as error:
            reason = "it is nested too deeply" if isinstance(error, RecursionError) else error
            raise GridError(source, f"line {line}", f"cannot read {_shown(statement)}: {reason}", _SAVE) from None
    else:
        if workspace.blocks:
            raise GridError(source, "", "an 'if' has no 'end', so the file looks truncated", "get a complete file")
    return workspace.fields()


def _statements(source: str, text: str) -> Iterator[tuple[int, str]]:
    """Yield each statement with its first line. Raise GridError if the last one is not finished."""
    code = _BLOCK_COMMENT.sub(lambda match: "\n" * match[0].count("\n"), text)
    code = _COMMENT.sub(lambda match: match[1] or (_CONTINUED if match[2] else " "), code)
    depth, start, line = 0, 0, 1
    for token in _STRUCTURE.finditer(code):
        mark = token[0]
        depth += (mark in "[({") - (mark in "])}")
        if depth < 0:
            problem = f"{_shown(code[start : token.end()])} closes a bracket that is not open"
            raise GridError(source, f"line {line}", problem, "balance the brackets")
        if mark in ";,\n" and not depth:
            whole, start = code[start : token.end()], token.end()
            if statement := whole[:-1].replace(_CONTINUED, " ").strip():
                yield line, statement
            line += whole.count("\n") + whole.count(_CONTINUED)
    rest = code[start:].replace(_CONTINUED, " ").strip()
    if rest in (*_ENDS, "return") or (rest.endswith(("]", "}")) and not depth):
        yield line, rest
    elif rest:
        problem = f"{_shown(rest)} is not finished, so the file looks truncated"
        raise GridError(source, f"line {line}", problem, "get a complete file, or end it with ';' ('];' for a table)")


def _shown(statement: str) -> str:
    first_line = statement.strip().partition("\n")[0].strip()
    return repr(first_line if len(first_line) <= 40 else f"{first_line[:37]}...")


class _Block(NamedTuple):
    """An open `if`. Once it `is_decided`, none of its later branches applies."""

    applies: bool
    is_decided: bool


class _Workspace:
    """The variables of a file. The fields of the case are those whose names start with `_prefix`."""

    def __init__(self, source: str) -> None:
        self._source = source
        self._prefix = "mpc."
        self._variables: dict[str, Matrix] = {}
        self._others: dict[str, str] = {}
        self._cells = 0
        self.blocks: list[_Block] = []

    def fields(self) -> Fields:
        given = (name for name in NUMERIC if self._prefix + name in self._variables)
        return Fields({name: self._variables[self._prefix + name] for name in given}, self._others)

    def follow(self, statement: str) -> bool:
        """Apply a statement. Return False if it ends the case's function."""
        word = re.split(r"\W", statement, maxsplit=1)[0]
        rest, applies = statement[len(word) :], not self.blocks or self.blocks[-1].applies
        if word in _BLOCKS and not applies:
            self.blocks.append(_Block(False, True))
        elif word == "if" or (self.blocks and (word == "elseif" or statement == "else")):
            is_decided = word != "if" and self.blocks.pop().is_decided
            holds = not is_decided and (word == "else" or self._is_true(rest))
            self.blocks.append(_Block(holds, is_decided or holds))
        elif word == "else":
            raise ExpressionError("'else' needs an 'if', and a line of its own")
        elif statement in _ENDS:
            del self.blocks[-1:]
        elif applies and (statement == "return" or (word == "function" and self._variables)):
            return False
        elif applies:
            self._apply(word, statement)
        return True

    def _is_true(self, condition: str) -> bool:
        value = evaluate(condition, self._variables)
        return bool(value.size and value.all())

    def _apply(self, word: str, statement: str) -> None:
        if word == "function":
            if result := _RESULT.match(statement):
                self._prefix = f"{result[1]}."
            elif "baseMVA" in statement:
                self._prefix, self._others["version"] = "", "1"
        elif statement == "define_constants":
            for numbers in INDEX_FUNCTIONS.values():
                self._variables |= {name: np.array([[float(number)]]) for name, number in numbers.items()}
        elif named := _INDEX_NAMES.fullmatch(statement):
            pairs = zip(named[1].replace(",", " ").split(), INDEX_FUNCTIONS[named[2]].values(), strict=False)
            self._variables |= {name: np.array([[float(number)]]) for name, number in pairs}
        elif (not self._variables and _RESET.fullmatch(statement)) or _SWITCH_INTERFACES.fullmatch(statement):
            return
        elif assignment := _ASSIGNMENT.fullmatch(statement):
            self._assign(*assignment.groups())
        elif not _WITHOUT_EFFECT.fullmatch(statement):
            raise ExpressionError("it is code other than an assignment")

    def _assign(self, name: str, index: str | None, text: str) -> None:
        field = name.removeprefix(self._prefix) if name.startswith(self._prefix) else ""
        is_other = bool(self._prefix and field) and field not in NUMERIC
        if is_other:
            self._others[field] = text
        if field not in NUMERIC and text.startswith(("'", '"', "{")):
            self._variables.pop(name, None)
            return
        try:
            value = self._changed(name, index, text) if index else self._value(name, field, text)
        except ExpressionError:
            if not is_other:
                raise
            self._variables.pop(name, None)
            return
        self._cells += value.size
        if self._cells > 5 * MOST_CELLS:
            raise ExpressionError(f"the file computes more than {5 * MOST_CELLS:,} cells")
        self._variables[name] = value

    def _value(self, name: str, field: str, text: str) -> Matrix:
        if field not in WIDTH or not re.fullmatch(r"\[[^\[\]:]*\]", text) or name in text:
            return evaluate(text, self._variables)
        if name in self._variables and not self.blocks:
            raise GridError(self._source, name, "is assigned twice", "keep one of the two")
        rows: list[list[float]] = []
        for row in filter(str.strip, re.split(r"[;\n]", text[1:-1])):
            where = f"{name} row {len(rows) + 1}"
            try:
                rows += self._rows(row)
            except ExpressionError as error:
                raise GridError(self._source, where, str(error), "write numbers or arithmetic") from None
            if rows and len(rows[-1]) != len(rows[0]):
                problem = f"has {len(rows[-1])} columns instead of {len(rows[0])} as in the first row"
                raise GridError(self._source, where, problem, "complete the row, and write one row per line")
            if rows and len(rows) * len(rows[0]) > MOST_CELLS:
                raise ExpressionError(f"the table has more than {MOST_CELLS:,} cells")
        return np.array(rows, dtype=np.float64) if rows else np.zeros((0, 0))

    def _rows(self, text: str) -> list[list[float]]:
        """Return the rows that one line of a table stands for. Plain numbers bypass the parser, which is slower."""
        if _PLAIN_ROW.fullmatch(text):
            with suppress(ValueError):
                return [list(map(float, text.replace(",", " ").split()))]
        return list(evaluate(f"[{text}]", self._variables).tolist())

    def _changed(self, name: str, index: str, text: str) -> Matrix:
        """Return a variable after an assignment to some of its cells. Assigning `[]` removes whole rows."""
        table = evaluate(name, self._variables).astype(np.float64)
        rows, columns = indices(index, table, self._variables)
        if text == "[]" and len(columns) == table.shape[1]:
            return np.delete(table, rows, axis=0)
        value, cells = evaluate(text, self._variables), np.ix_(rows, columns)
        if value.size != 1 and value.squeeze().shape != table[cells].squeeze().shape:
            raise ExpressionError("the two sides of '=' differ in size")
        table[cells] = value if value.size == 1 else value.reshape(len(rows), len(columns))
        return table
