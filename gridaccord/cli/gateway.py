"""The command `gridaccord gateway`."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import typer

from coordinator.ledger.storage.files import require_posix
from coordinator.node.setup.credential_files import has_gateway_key
from coordinator.node.setup.log import Log, log_all
from gridaccord.audit.meter_keys import state_folder
from gridaccord.locking import locked_folder
from gridaccord.member.gateway.gateway import Gateway
from gridaccord.member.gateway.plan import ALERT, NoNode, plan
from gridaccord.member.gateway.settings import GatewaySettings
from gridaccord.strictness import strictness_of
from gridaccord.terminal import Accept, Strict, echo, show_diagnostics
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings

_NODE_START_S = 60


def gateway(
    config: Annotated[Path, typer.Argument(metavar="CONFIG", help="The YAML file of the gateway.")],
    check: Annotated[
        bool, typer.Option("--check", help="Check the file against the chain, print what would be done, and exit.")
    ] = False,
    new_keys: Annotated[
        bool, typer.Option("--new-keys", help="Give all meters new keys. Use it once after a key was lost or stolen.")
    ] = False,
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Connect meters and devices to a node: deliver readings, submit offers, and pass on verified instructions."""
    strictness = strictness_of(strict, accept)
    if strictness.strict and not check:
        raise ConfigurationError("--strict: a running gateway never stops for a diagnostic; add --check")
    diagnostics: list[Diagnostic] = []
    settings = read_settings(config, GatewaySettings, warn=diagnostics.append)
    folder = config.parent
    lines = (
        plan(settings, folder, warn=diagnostics.append) if check else _plan_start(settings, folder, diagnostics.append)
    )
    if check:
        has_gateway_key(folder / settings.home)  # A start would fail without the key.
        echo("\n".join(lines))
        show_diagnostics(diagnostics, err=False, in_full=True)
        strictness.check(diagnostics)
        raise typer.Exit(int(any(line.startswith(ALERT) for line in lines)))
    require_posix()
    state = state_folder(folder / settings.home, settings.chain)
    with locked_folder(state, create=True):
        log = Log()
        log_all(log)
        for diagnostic in diagnostics:
            log.warning(diagnostic.code, reason=str(diagnostic))
        asyncio.run(Gateway(settings, folder, state, log, has_new_keys=new_keys).run())


def _plan_start(settings: GatewaySettings, folder: Path, warn: Callable[[Diagnostic], None]) -> list[str]:
    """Check the file for a start. Give a node that the gateway has never reached a minute to start."""
    with suppress(NoNode):
        return plan(settings, folder, is_start=True, warn=warn)
    echo(f"{folder / settings.home}: waiting for the first start of the node", err=True)
    until_s = time.monotonic() + _NODE_START_S
    while time.monotonic() < until_s:
        time.sleep(1)
        with suppress(NoNode):
            return plan(settings, folder, is_start=True, warn=warn)
    return plan(settings, folder, is_start=True, warn=warn)
