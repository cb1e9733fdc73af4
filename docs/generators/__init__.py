"""The tables of the reference that follow from the code.

A page has the line `<!-- generated: NAME -->` above such a table. `pytest --rewrite tests/docs/test_tables.py` writes
the tables into the pages, and without `--rewrite` it fails if one is out of date.

text      Markdown from docstrings
commands  commands and their options
keys      keys of YAML files
json_keys  keys of `--json`
columns   columns and checks of results, and metrics
diagnostics  the codes of diagnostics
exports   the public functions and classes
rules     protocol rules, approvals, alerts and refused combinations
payment   the steps from an offer to its payment. They take a run, so a slow test of their own renews them
"""

from __future__ import annotations

from docs.generators import columns, commands, diagnostics, exports, json_keys, keys, rules


def generated() -> dict[str, str]:
    """Return the Markdown of each table by its name."""
    return {
        "commands": commands.commands(),
        **keys.key_tables(),
        "varied-keys": keys.varied_keys(),
        "run-tables": columns.run_tables(),
        "figures": columns.figures(),
        "checks": columns.checks(),
        **json_keys.json_tables(),
        "sweep-columns": columns.sweep_columns(),
        "chain-sweep-columns": columns.chain_sweep_columns(),
        "measured-columns": columns.measured_columns(),
        "metrics": columns.metrics(),
        **diagnostics.code_tables(),
        "exports": exports.exports(),
        "protocol": rules.protocol(),
        "alerts": rules.alerts(),
        "approvals": rules.approvals(),
        "combinations": rules.combinations(),
    }
