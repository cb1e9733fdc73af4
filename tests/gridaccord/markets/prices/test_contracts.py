"""A contract takes the price of its own carrier."""

import pytest

from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.markets.support.payers import unit

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def test_a_run_refuses_a_gas_contract_at_the_mean_price_of_electricity(tmp_path):
    units = {"plant": unit("a", 0, 200, 30), "well": unit("gas", 0, 200, 25)}
    market = market_of({"a": "A", "gas": "A"}, units, {"demand:a": [100], "demand:gas": [90]})
    market = market.with_tables(buses=market.tables["buses"].assign(carrier=["electricity", "gas"]))
    terms = {"payer": "alpha", "payee": "beta", "begins": "2000-01-01T00:00Z", "ends": "2040-01-01T00:00Z"}
    terms |= {"pays": "withdrawn_wh * mean_price", "covers_percent": 0}
    contracts = [{"name": name, "resources": [name], **terms} for name in ("load-a", "load-gas")]
    study = market.with_keys(organizations=["alpha", "beta"], devices={"meters": 20}, contracts=contracts).study()
    with pytest.raises(ConfigurationError, match="contract load-gas: pays: mean_price is that of electricity"):
        study.run(output=tmp_path / "run", in_process=True)
