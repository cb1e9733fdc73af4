"""A customer's proofs also hold in Firefox, which has its own engine and its own cryptography."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from gridaccord.web import customers
from tests.gridaccord.web.firefox import opened_firefox
from tests.gridaccord.web.support import Village, serving
from tests.gridaccord.web.test_pages import GREEN, RED, flipped, saved
from tests.support.programs import needs

pytestmark = [pytest.mark.slow, needs("firefox-esr")]


def test_a_customer_proves_a_bill_and_a_reading_and_sees_a_forged_signature(
    village: Village, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    true_answer = customers.Customers.answer

    def forged_answer(*given: Any) -> Any:
        found: Any = true_answer(*given)
        if "proof" in found:
            found["proof"]["finality"]["certificate"] = flipped(found["proof"]["finality"]["certificate"])
        return found

    with serving(village.home) as served, opened_firefox(tmp_path) as firefox:
        firefox.open(f"{served.url}/customer")
        assert "Firefox" in firefox.run("navigator.userAgent")
        firefox.choose_file("#key", village.key_file("bob"))
        firefox.wait_for("#readings", "1,234.567")
        firefox.run("document.querySelectorAll('details').forEach((one) => { one.open = true; })")
        firefox.wait_for("#bills details", "✓ recomputed in your browser")
        assert saved(firefox, "#bills button").startswith("load of bob was billed ")
        firefox.click("#readings button")
        firefox.wait_for(f"#reading-check {GREEN}")
        assert saved(firefox, "#reading-check button").startswith("meter meter-b showed 1.234567 MWh")
        assert firefox.errors == []

        monkeypatch.setattr(customers.Customers, "answer", forged_answer)
        firefox.open(f"{served.url}/customer")
        firefox.choose_file("#key", village.key_file("bob"))
        assert "signature" in firefox.wait_for(RED)
        assert "EUR" not in firefox.text("main")
