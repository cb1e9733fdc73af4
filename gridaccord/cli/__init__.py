"""The command `gridaccord`: lists the commands, imports the one that is called, and shows expected errors in one line.

Results go to standard output, progress and errors to standard error. The exit code is 1 after an expected error, and 2
after a wrong option.

strict_check    stops a strict command before it has a result
audit_progress  shows the progress of an audit
task_options    the options of commands that run tasks
consortium/     commands that create and operate a consortium
accounts/       commands for payments, bills and contracts
proofs/         commands that check a ledger, or prove a fact in it
adequacy        `gridaccord adequacy`
consent         `gridaccord consent`
example         `gridaccord example`
simulate        `gridaccord simulate-faults`
clear           `gridaccord validate`, `clear`, `couple`, `convert`
plan            `gridaccord plan`
study           `gridaccord study`
run             `gridaccord run`
backup          `gridaccord backup`, `restore`
recovering      `gridaccord recover`
compare         `gridaccord compare`
gateway         `gridaccord gateway`
openadr         `gridaccord openadr`
readings        `gridaccord readings`
sweep           `gridaccord sweep`
web             `gridaccord web`
__main__        `python -m gridaccord.cli`
"""

from __future__ import annotations

import ast
import gc
import io
import os
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Annotated, Any

import typer
from typer.core import TyperCommand, TyperGroup
from typer.main import get_command

from gridaccord.cli.strict_check import with_refusal_as_json
from gridaccord.terminal import echo
from gridaccord_base.errors import GridAccordError
from gridaccord_base.release import release
from gridaccord_base.text import nearest, printable
from gridaccord_base.verdicts import DiagnosticWarning, diagnostic_line

PLAN, RESEARCH, OPERATE = "Plan a grid", "Research", "Operate a consortium"
GOVERN, DEVICES = "Change members, rules and certificates", "Connect meters and devices"
ACCOUNTS, PROOFS = "Bills, payments and contracts", "Prove and audit"
CUSTOMERS = "Invoices and customers"
FOUND = "Found a consortium, and give it new terms"
COMMANDS = {
    "example": (PLAN, "gridaccord.cli.example"),
    "validate": (PLAN, "gridaccord.cli.clear"),
    "clear": (PLAN, "gridaccord.cli.clear"),
    "couple": (PLAN, "gridaccord.cli.clear"),
    "convert": (PLAN, "gridaccord.cli.clear"),
    "adequacy": (PLAN, "gridaccord.cli.adequacy"),
    "run": (PLAN, "gridaccord.cli.run"),
    "report": (PLAN, "gridaccord.report.command"),
    "study": (RESEARCH, "gridaccord.cli.study"),
    "sweep": (RESEARCH, "gridaccord.cli.sweep"),
    "compare": (RESEARCH, "gridaccord.cli.compare"),
    "simulate-faults": (RESEARCH, "gridaccord.cli.simulate"),
    "init": (FOUND, "gridaccord.cli.consortium.creation"),
    "prepare": (FOUND, "gridaccord.cli.consortium.creation"),
    "assemble": (FOUND, "gridaccord.cli.consortium.creation"),
    "amend": (FOUND, "gridaccord.cli.consortium.amending"),
    "serve": (OPERATE, "gridaccord.cli.consortium.serve"),
    "status": (OPERATE, "gridaccord.cli.consortium.serve"),
    "grid": (OPERATE, "gridaccord.cli.consortium.grid"),
    "web": (OPERATE, "gridaccord.cli.web"),
    "backup": (OPERATE, "gridaccord.cli.backup"),
    "restore": (OPERATE, "gridaccord.cli.backup"),
    "recover": (OPERATE, "gridaccord.cli.recovering"),
    "migrate": (OPERATE, "gridaccord.cli.consortium.migrate"),
    "member": (GOVERN, "gridaccord.cli.consortium.members"),
    "signal": (GOVERN, "gridaccord.cli.consortium.members"),
    "tls": (GOVERN, "gridaccord.cli.consortium.certificates"),
    "gateway": (DEVICES, "gridaccord.cli.gateway"),
    "readings": (DEVICES, "gridaccord.cli.readings"),
    "openadr": (DEVICES, "gridaccord.cli.openadr"),
    "invoice": (CUSTOMERS, "gridaccord.cli.accounts.invoice"),
    "send": (CUSTOMERS, "gridaccord.cli.accounts.send"),
    "bills": (ACCOUNTS, "gridaccord.cli.accounts.bills"),
    "bank": (ACCOUNTS, "gridaccord.cli.accounts.bank"),
    "pay": (ACCOUNTS, "gridaccord.cli.accounts.pay"),
    "contract": (ACCOUNTS, "gridaccord.cli.accounts.contract"),
    "party": (ACCOUNTS, "gridaccord.cli.accounts.party"),
    "customer": (CUSTOMERS, "gridaccord.cli.accounts.customer"),
    "consent": (CUSTOMERS, "gridaccord.cli.consent"),
    "origin": (ACCOUNTS, "gridaccord.cli.accounts.origin"),
    "submit": (ACCOUNTS, "gridaccord.cli.consortium.serve"),
    "plan": (OPERATE, "gridaccord.cli.plan"),
    "outcome": (ACCOUNTS, "gridaccord.cli.accounts.pay"),
    "prove": (PROOFS, "gridaccord.cli.proofs.prove"),
    "verify": (PROOFS, "gridaccord.cli.proofs.prove"),
    "checkpoint": (PROOFS, "gridaccord.cli.proofs.checkpoint"),
    "recertify": (PROOFS, "gridaccord.cli.proofs.checkpoint"),
    "trace": (PROOFS, "gridaccord.cli.proofs.trace"),
    "audit": (PROOFS, "gridaccord.cli.proofs.audit"),
}
"""Maps each command to its help group and its module. The module has a function named after its first word."""
WELCOME = """GridAccord clears one electricity market among regions that do not trust each other.

To begin, in any folder:
  gridaccord example five_buses                      copy a small grid and its scenario here
  gridaccord clear examples/five_buses/grid --check  the prices of one hour
  gridaccord run examples/five_buses/day.yaml        six hours from offers to payments, in a minute

gridaccord --help lists all commands."""

app = typer.Typer(
    add_completion=False, pretty_exceptions_enable=False, context_settings={"help_option_names": ["-h", "--help"]}
)


def _place(name: str) -> tuple[str, str, str]:
    """Return a command's help group, its module, and the name of its function."""
    return *COMMANDS[name], name.partition("-")[0]


def load(name: str) -> Any:
    """Import a command, and return it with its options."""
    group, module, function_name = _place(name)
    found = import_module(module)
    function = getattr(found, function_name)
    if hasattr(found, "commands") and found.commands.info.callback is function:
        loaded: Any = get_command(found.commands)
        for command in loaded.commands.values():
            command.callback = readable_errors()(with_refusal_as_json(command.callback))
        loaded.rich_help_panel = group
        return loaded
    alone = typer.Typer(add_completion=False, pretty_exceptions_enable=False)
    alone.command(name, rich_help_panel=group)(readable_errors()(with_refusal_as_json(function)))
    return get_command(alone)


def _hide_types_of_flags(command: Any, context: Any) -> None:
    """Remove `<bool>` from the help of a command and its subcommands, because a flag takes no value."""
    for option in command.get_params(context) if context else command.params:
        if getattr(option, "is_flag", False):
            option.metavar = ""
    for subcommand in getattr(command, "commands", {}).values():
        _hide_types_of_flags(subcommand, context)


class _Listed(TyperCommand):
    """A command's entry in the help. To keep the help fast, the module is imported only when the command runs."""

    def __init__(self, name: str) -> None:
        group, module, function = _place(name)
        super().__init__(name, help=ast.get_docstring(_functions(module)[function]), rich_help_panel=group)

    def make_context(self, info_name: str | None, args: list[str], parent: Any = None, **extra: Any) -> Any:
        """Import the command, and read its options."""
        command = load(str(self.name))
        _hide_types_of_flags(command, parent)
        return command.make_context(info_name, args, parent, **extra)


class _Commands(TyperGroup):
    def format_help(self, ctx: Any, formatter: Any) -> None:
        _hide_types_of_flags(self, ctx)
        super().format_help(ctx, formatter)

    def list_commands(self, ctx: Any) -> list[str]:
        return [*COMMANDS]

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        return _Listed(cmd_name) if cmd_name in COMMANDS else None

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        if args[0] not in COMMANDS and not ctx.resilient_parsing and (meant := _meant(args[0])):
            ctx.fail(f"No such command {args[0]!r}. Did you mean {' or '.join(map(repr, meant))}?")
        return super().resolve_command(ctx, args)


def _meant(word: str) -> list[str]:
    """Return the subcommands with this name, or else the most similar command."""
    inner = [f"{name} {word}" for name in COMMANDS if _has_subcommand(name, word)]
    near = nearest(word, COMMANDS)
    return inner or ([near] if near else [])


def _has_subcommand(name: str, word: str) -> bool:
    """Import only a module that has a function of this name, so that the error comes quickly."""
    return word in _functions(COMMANDS[name][1]) and word in getattr(load(name), "commands", ())


@cache
def _functions(module: str) -> dict[str, ast.FunctionDef]:
    """Return a module's functions from its source, without importing it."""
    found = find_spec(module)
    assert found is not None
    assert found.origin is not None
    tree = ast.parse(Path(found.origin).read_text(encoding="utf-8"))
    return {node.name: node for node in tree.body if isinstance(node, ast.FunctionDef)}


@contextmanager
def readable_errors() -> Iterator[None]:
    """Turn expected errors into one line on standard error and exit code 1."""
    try:
        yield
    except (GridAccordError, OSError) as error:
        echo(f"error: {printable(_one_line(error))}", err=True)
        raise typer.Exit(1) from None


def _one_line(error: BaseException) -> str:
    if isinstance(error, OSError) and error.filename and error.strerror:
        return f"{error.filename}: {error.strerror}; check the path and its permissions"
    return " ".join(str(error).split())


def _show_version(wanted: bool) -> None:
    if wanted:
        echo(f"gridaccord {release()}")
        raise typer.Exit


@app.callback(invoke_without_command=True, cls=_Commands)
def options(
    context: typer.Context,
    show_version: Annotated[
        bool, typer.Option("--version", callback=_show_version, is_eager=True, help="Print the release.")
    ] = False,
) -> None:
    """Clear one electricity market among regions that do not trust each other."""
    if context.invoked_subcommand is None:
        echo(WELCOME)


def _import_for_good(module: str) -> None:
    """Import a module, and hide its objects from the garbage collector. They live until the process ends."""
    gc.disable()
    import_module(module)
    gc.freeze()
    gc.enable()


def _print_diagnostics_as_lines() -> None:
    """Give a diagnostic that arrives as a Python warning the same line as any other."""
    usual = warnings.formatwarning

    def formatted(message: Warning | str, *place: Any, **options: Any) -> str:
        if isinstance(message, DiagnosticWarning):
            return f"{diagnostic_line(message.diagnostic)}\n"
        return usual(message, *place, **options)

    warnings.formatwarning = formatted


def _print_any_name() -> None:
    """Write UTF-8 to files and pipes. Windows would use its code page, which lacks the letters of many names."""
    for stream in (sys.stdout, sys.stderr):
        if os.name == "nt" and isinstance(stream, io.TextIOWrapper) and "PYTHONIOENCODING" not in os.environ:
            stream.reconfigure(encoding="utf-8", errors=stream.errors)


def main() -> None:
    """Run the command line."""
    # By default, each thread of NumPy and SciPy spins for 2**28 cycles before it sleeps, from the import on.
    os.environ.setdefault("OPENBLAS_THREAD_TIMEOUT", "20")
    # Arrow's own allocator holds several times the size of its tables, and cannot use memory that others have freed.
    os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")
    if sys.argv[1:] and sys.argv[1] in COMMANDS:
        _import_for_good(COMMANDS[sys.argv[1]][1])
    # At the default of 700, a tenth of the time on a large grid goes to scanning objects that stay alive.
    gc.set_threshold(max(gc.get_threshold()[0], 10_000))
    _print_diagnostics_as_lines()
    _print_any_name()
    app(prog_name="gridaccord")
