"""Collects the warnings of a study and of its run."""

from tests.gridaccord.markets.support.markets import Market


def in_both_ways(market, folder):
    """Return a study, and the warnings that a verified run shares with it."""
    study = market.study().simulate()
    run = market.run(folder)
    assert [text.partition(" (")[0] for text in run.warnings] == [text.partition(" (")[0] for text in study.warnings]
    return study, run.warnings


def lane(folder, demand_mvar, lowest_pu):
    """A line of 0.02 + j0.02 pu feeds 2 MW. At its end, a small plant is cheap. A dear engine stands next door."""
    tables = {
        "system": "key,value\nbase_mva,1",
        "buses": "id,demand_mw\nhead,0\nend,2\nnext,0",
        "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
        "lane,head,end,0.02,0.02,10\nspur,end,next,0,0.0001,10",
        "units": "id,bus,min_mw,max_mw,slack\ngrid,head,0,10,true\nplant,end,0,0.1,false\nengine,next,0,2,false",
        "cost_polynomials": "unit,c0,c1\ngrid,0,50\nplant,0,10\nengine,0,150",
        "series": "time,demand:end\n2030-01-07T07:00:00+00:00,2",
        "ac/buses": "id,demand_mvar,min_voltage_pu,max_voltage_pu\n"
        f"head,0,0.9,1.1\nend,{demand_mvar},{lowest_pu},1.1\nnext,0,0.9,1.1",
        "ac/units": "id,min_mvar,max_mvar\ngrid,,\nplant,0,0\nengine,0,0",
    }
    (folder / "lane/ac").mkdir(parents=True)
    for name, text in tables.items():
        (folder / f"lane/{name}.csv").write_text(text + "\n")
    return Market(folder / "lane").with_keys(voltage=True)
