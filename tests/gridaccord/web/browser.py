"""Drives a real Chromium through its DevTools protocol, on a pair of pipes."""

from __future__ import annotations

import base64
import json
import os
import select
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.programs import program

_WITHIN_S = 300
_CHART_CHECK = Path(__file__).with_name("chart_check.js")
# The browser may call nothing but the test's own server.
_OPTIONS = (
    "--headless=new", "--no-sandbox", "--disable-gpu", "--remote-debugging-pipe", "--no-first-run", "--no-proxy-server",
    "--disable-background-networking", "--disable-component-update", "--hide-scrollbars",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)  # fmt: skip
# A start page, extensions, a spare renderer and the pages of the browser's own controls would double the CPU time.
_WITHOUT_EXTRAS = (
    "--no-startup-window",
    "--disable-extensions",
    "--disable-component-extensions-with-background-pages",
    "--disable-software-rasterizer",
    "--disable-features=SpareRendererForSitePerProcess,OptimizationHints,"
    "InitialWebUI,WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIReloadButton",
)


class Charts(NamedTuple):
    names: list[str]
    faults: list[str]


class Tab(ABC):
    """One tab of any browser. `errors` collects exceptions, and whatever a page logs."""

    errors: list[str]

    @abstractmethod
    def run(self, script: str) -> Any:
        """Return the value of a JavaScript expression, or of its promise."""

    def until(self, condition: str) -> None:
        end_s = time.monotonic() + _WITHIN_S / 3
        while not self._holds(condition):
            assert time.monotonic() < end_s, f"{condition} stays false: {self.errors} {self.text('body')}"
            time.sleep(0.1)

    def _holds(self, condition: str) -> bool:
        """After a click on a link, the old page can vanish during the question. The new page then has to answer."""
        try:
            return bool(self.run(f"Boolean({condition})"))
        except AssertionError as error:
            if "Inspected target navigated" not in str(error):
                raise
            return False

    def text(self, selector: str) -> str:
        return str(self.run(f"document.querySelector({json.dumps(selector)})?.innerText ?? ''"))

    def wait_for(self, selector: str, text: str = "") -> str:
        """Wait until a visible element contains a text, and return its whole text."""
        found = f"document.querySelector({json.dumps(selector)})"
        self.until(f"{found}?.checkVisibility() && {found}.innerText.includes({json.dumps(text)})")
        return self.text(selector)

    def click(self, selector: str) -> None:
        self.run(f"document.querySelector({json.dumps(selector)}).click()")


class Browser(Tab):
    """A tab of Chromium. `errors` also has wrong SVG and violations of the page's policy, `urls` all requests."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._to, self._from = process.stdin, process.stdout.fileno()
        self._unread, self._number, self._session = b"", 0, {}
        self.errors = []
        self.urls: list[str] = []
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self._session = self.call("Target.attachToTarget", targetId=target, flatten=True)
        for domain in ("Runtime", "Log", "Network", "Page"):
            self.call(f"{domain}.enable")
        self.call("Emulation.setTimezoneOverride", timezoneId="UTC")

    def call(self, method: str, **params: object) -> Any:
        self._number += 1
        self._to.write(
            json.dumps({"id": self._number, "method": method, "params": params, **self._session}).encode() + b"\0"
        )
        self._to.flush()
        while (message := self._receive()).get("id") != self._number:
            event, about = message.get("method"), message.get("params", {})
            is_complaint = about.get("entry", {}).get("source") in ("security", "rendering")
            if is_complaint or event in ("Runtime.exceptionThrown", "Runtime.consoleAPICalled"):
                self.errors.append(json.dumps(about))
            elif event == "Network.requestWillBeSent":
                self.urls.append(about["request"]["url"])
        assert "error" not in message, message
        return message["result"]

    def _receive(self) -> Any:
        while b"\0" not in self._unread:
            assert select.select([self._from], [], [], _WITHIN_S)[0], "the browser does not answer"
            chunk = os.read(self._from, 2**20)
            assert chunk, "the browser has ended"
            self._unread += chunk
        message, _, self._unread = self._unread.partition(b"\0")
        return json.loads(message)

    def run(self, script: str) -> Any:
        done = self.call("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True, userGesture=True)
        assert "exceptionDetails" not in done, done
        return done["result"].get("value")

    def open(self, url: str, width: int = 1400) -> None:
        self.resize(width)
        for address in ("about:blank", url):
            self.call("Page.navigate", url=address)
            self.until(f"document.readyState === 'complete' && location.protocol === '{address.partition(':')[0]}:'")

    def resize(self, width: int, height: int = 800) -> None:
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def type(self, selector: str, text: str) -> None:
        self.run(f"document.querySelector({json.dumps(selector)}).select()")
        self.run(f"document.querySelector({json.dumps(selector)}).focus()")
        self.call("Input.insertText", text=text)

    def choose_file(self, selector: str, file: Path) -> None:
        found = self.call("Runtime.evaluate", expression=f"document.querySelector({json.dumps(selector)})")
        self.call("DOM.setFileInputFiles", files=[str(file)], objectId=found["result"]["objectId"])

    def charts(self, *, presses_choices: bool = False) -> Charts:
        """Look at each chart of the page: its marks, their colours, sizes and places, its legend, and its axis."""
        return Charts(**self.run(f"({_CHART_CHECK.read_text(encoding='utf-8')})({json.dumps(presses_choices)})"))

    def screenshot(self, file: Path) -> None:
        width, height = self.run("[innerWidth, document.documentElement.scrollHeight]")
        self.resize(width, height)
        file.write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))
        self.resize(width)

    def printed(self) -> bytes:
        """Return the page as a PDF file."""
        return base64.b64decode(self.call("Page.printToPDF", preferCSSPageSize=True)["data"])


@contextmanager
def opened_browser(profile: Path) -> Iterator[Browser]:
    command = ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1', "sh", program("chromium"), *_OPTIONS]
    with subprocess.Popen(
        [*command, *_WITHOUT_EXTRAS, f"--user-data-dir={profile}"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as one:
        try:
            yield Browser(one)
        finally:
            one.terminate()
