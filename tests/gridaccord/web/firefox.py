"""Drives a real Firefox through WebDriver BiDi, on a port of this machine that Firefox chooses."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from typing import Any

import aiohttp

from tests.gridaccord.web.browser import Tab
from tests.support.programs import program

_WITHIN_S = 300
# The browser may call nothing but the test's own server, whose address needs no lookup.
_PREFERENCES = {
    "network.dns.disabled": True,
    "network.proxy.type": 0,
    "network.captive-portal-service.enabled": False,
    "network.connectivity-service.enabled": False,
    "dom.ipc.processPrelaunch.enabled": False,
}


class Firefox(Tab):
    def __init__(self, runner: asyncio.Runner, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._runner = runner
        self._socket = socket
        self._number = 0
        self.errors = []
        self.call("session.new", capabilities={})
        self._context = self.call("browsingContext.create", type="tab")["context"]
        self.call("session.subscribe", events=["log.entryAdded"], contexts=[self._context])

    def call(self, method: str, **params: object) -> Any:
        self._number += 1
        self._runner.run(self._socket.send_json({"id": self._number, "method": method, "params": params}))
        while (message := self._runner.run(self._socket.receive_json(timeout=_WITHIN_S)))["type"] == "event":
            self.errors.append(json.dumps(message["params"]))
        assert message["type"] == "success", message
        return message["result"]

    def run(self, script: str) -> Any:
        """BiDi has its own form for lists and objects, so this returns only texts, numbers and truth values."""
        return self._evaluate(script).get("value")

    def _evaluate(self, expression: str) -> Any:
        target = {"context": self._context}
        done = self.call("script.evaluate", expression=expression, target=target, awaitPromise=True)
        assert done["type"] == "success", done
        return done["result"]

    def open(self, url: str) -> None:
        for address in ("about:blank", url):
            self.call("browsingContext.navigate", context=self._context, url=address, wait="complete")

    def choose_file(self, selector: str, file: Path) -> None:
        element = {"sharedId": self._evaluate(f"document.querySelector({json.dumps(selector)})")["sharedId"]}
        self.call("input.setFiles", context=self._context, element=element, files=[str(file)])


@contextmanager
def opened_firefox(profile: Path) -> Iterator[Firefox]:
    command = [program("firefox-esr"), "--headless", "--no-remote", "--remote-debugging-port=0", "--profile", profile]
    preferences = (f"user_pref({json.dumps(name)}, {json.dumps(value)});\n" for name, value in _PREFERENCES.items())
    (profile / "user.js").write_text("".join(preferences), encoding="utf-8")
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with (
        subprocess.Popen(command, env=os.environ | {"HOME": str(profile)}, **quiet) as process,
        asyncio.Runner() as runner,
    ):
        connections = AsyncExitStack()
        try:
            yield Firefox(runner, runner.run(_connected(_port(process, profile), connections)))
        finally:
            process.terminate()
            runner.run(connections.aclose())


def _port(process: subprocess.Popen[bytes], profile: Path) -> int:
    """Wait until Firefox has written its port into the profile."""
    file = profile / "WebDriverBiDiServer.json"
    end_s = time.monotonic() + _WITHIN_S
    while not (file.is_file() and file.read_bytes().rstrip().endswith(b"}")):
        assert process.poll() is None, "Firefox has ended"
        assert time.monotonic() < end_s, "Firefox does not answer"
        time.sleep(0.1)
    return int(json.loads(file.read_bytes())["ws_port"])


async def _connected(port: int, connections: AsyncExitStack) -> aiohttp.ClientWebSocketResponse:
    session = await connections.enter_async_context(aiohttp.ClientSession())
    return await connections.enter_async_context(session.ws_connect(f"ws://127.0.0.1:{port}/session"))
