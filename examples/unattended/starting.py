"""Starts four nodes, three gateways and their simulated devices, and runs them until Ctrl-C."""

from __future__ import annotations

import argparse
import asyncio
import json
import signal
import struct
import sys
import time
from asyncio.subprocess import PIPE, STDOUT, Process
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import yaml
from pymodbus.server import ModbusTcpServer
from pymodbus.simulator import DataType, SimData, SimDevice

from .files import ORGANIZATIONS, REGIONS, START_S, copy_settings, iso_time, renew_forecasts, weather_ahead_s
from .physics import HYDRO, Grid
from .sunspec import DEVICES, FIRST_REGISTER, Device

_GRIDACCORD = (sys.executable, "-m", "gridaccord.cli")
_READY = {"serve": b'"serving"', "gateway": b'"started"'}
"""The event that each command logs when it works."""
_STOP_S = 30


class StartFailed(Exception):
    """The consortium cannot start."""


async def _on_access(device: Device, _: int, first: int, address: int, count: int, registers: Any, new: Any) -> None:
    if new is None:
        registers[address - first : address - first + count] = struct.unpack(f">{count}H", device.read(address, count))
    else:
        device.write(address, struct.pack(f">{count}H", *new))


@asynccontextmanager
async def _devices(folder: Path) -> AsyncIterator[None]:
    """Serve all devices at the address of the hydro plant. Their state lasts from one start to the next."""
    grid = Grid(time.time(), weather_ahead_s=weather_ahead_s(folder))
    file = folder / "devices.json"
    if file.exists():
        vars(grid).update(json.loads(file.read_text(encoding="utf-8")))
    served = []
    for number, name in DEVICES.items():
        device = Device(grid, name)
        data = SimData(FIRST_REGISTER, values=[0] * (len(device.memory) // 2), datatype=DataType.REGISTERS)
        served.append(SimDevice(number, [data], action=partial(_on_access, device)))
    gateway = yaml.safe_load((folder / "upland.yaml").read_text(encoding="utf-8"))
    host, _, port = gateway["devices"][HYDRO]["control"]["sunspec"]["address"].rpartition(":")
    server = ModbusTcpServer(served, address=(host, int(port)))
    if not await server.listen():
        raise StartFailed(f"cannot listen on {host}:{port}; stop the example if it runs already")
    file.unlink(missing_ok=True)  # After a crash, the meters must not go back to these values.
    try:
        yield
    finally:
        file.write_text(json.dumps(vars(grid), indent=1), encoding="utf-8")
        server.close()


async def _command(*arguments: str | Path) -> None:
    process = await asyncio.create_subprocess_exec(*_GRIDACCORD, *arguments, stdout=PIPE, stderr=STDOUT)
    try:
        output, _ = await process.communicate()
    finally:
        await _stop(process)
    if process.returncode:
        raise StartFailed(output.decode().strip())


async def _stop(process: Process) -> None:
    for end in (process.terminate, process.kill):
        with suppress(ProcessLookupError, TimeoutError):
            end()
            await asyncio.wait_for(process.wait(), _STOP_S)


async def _program(name: Path, command: str, target: Path, ready: asyncio.Future[None]) -> None:
    """Run a program until cancelled. It has the files NAME.log and NAME.pid."""
    with name.with_suffix(".log").open("ab") as log:
        earlier_bytes = log.tell()
        # In its own session, the program gets no Ctrl-C. Gateways can thus stop while their nodes still run.
        process = await asyncio.create_subprocess_exec(
            *_GRIDACCORD, command, target, stdout=log, stderr=log, start_new_session=True
        )
    try:
        name.with_suffix(".pid").write_text(f"{process.pid}\n", encoding="utf-8")
        while _READY[command] not in (output := Path(log.name).read_bytes()[earlier_bytes:]):
            if process.returncode is not None:
                last_line = output.decode().strip().rpartition("\n")[2]
                ready.set_exception(StartFailed(f"{name.name} did not start: {last_line}"))
                return
            await asyncio.sleep(0.2)
        ready.set_result(None)
        await process.wait()
        print(f"{name.name} has ended; see {log.name}. Start it again with: gridaccord {command} {target}", flush=True)
    finally:
        await _stop(process)
        name.with_suffix(".pid").unlink(missing_ok=True)


@asynccontextmanager
async def _programs(command: str, targets: dict[Path, Path]) -> AsyncIterator[None]:
    ready = {name: asyncio.Future[None]() for name in targets}
    tasks = [asyncio.create_task(_program(name, command, target, ready[name])) for name, target in targets.items()]
    try:
        await asyncio.gather(*ready.values())
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def _prepare(folder: Path) -> None:
    """Found the consortium unless it exists, and renew its forecasts."""
    now_s = int(time.time())
    if not (folder / "devices.json").exists() and folder.exists() and any(folder.iterdir()):
        raise StartFailed(f"{folder} is in use, or was not stopped in order; remove it, or name another folder")
    if not (folder / "nodes").exists():
        opens_s = now_s + START_S
        copy_settings(folder, opens_s)
        await _command("init", folder / "consortium.yaml", "-o", folder / "nodes")
        print(f"founded the consortium in {folder}; its market opens at {iso_time(opens_s)}", flush=True)
    renew_forecasts(folder, now_s)


async def _run(folder: Path) -> None:
    await _prepare(folder)
    homes = {folder / f"{name}-node": folder / "nodes" / name for name in ORGANIZATIONS}
    gateways = {folder / f"{name}-gateway": folder / f"{name}.yaml" for name in REGIONS}
    async with _devices(folder), _programs("serve", homes), _programs("gateway", gateways):
        print(f"4 nodes and 3 gateways run until Ctrl-C. Try: gridaccord status {folder}/nodes/town", flush=True)
        await asyncio.Event().wait()


async def _run_until_signal(folder: Path) -> None:
    running = asyncio.create_task(_run(folder))
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, lambda: running.cancelling() or running.cancel())
    with suppress(asyncio.CancelledError):
        await running
    print("stopped; the same command continues this consortium")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, nargs="?", default="utilities", help="default: %(default)s")
    try:
        asyncio.run(_run_until_signal(parser.parse_args().folder))
    except (StartFailed, OSError) as error:
        sys.exit(f"error: {error}")
