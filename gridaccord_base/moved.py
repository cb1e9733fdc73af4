"""The import paths of earlier releases, and where each leads today. Add a line whenever you move a public name."""

MODULES = {
    "actors.audit": "gridaccord.cli.proofs.audit",
    "actors.bills": "gridaccord.cli.accounts.bills",
    "actors.certificates": "gridaccord.cli.consortium.certificates",
    "actors.cli": "gridaccord.cli",
    "actors.cluster.node_calls": "coordinator.node.network.node_calls",
    "actors.cluster.reading_intake": "coordinator.node.network.reading_intake",
    "actors.contents": "gridaccord.cli.consortium.contents",
    "actors.contract": "gridaccord.cli.accounts.contract",
    "actors.gateway": "gridaccord.gateway",
    "actors.members": "gridaccord.cli.consortium.members",
    "actors.openadr": "gridaccord.openadr",
    "actors.origin": "gridaccord.cli.accounts.origin",
    "actors.pay": "gridaccord.cli.accounts.pay",
    "actors.provable": "gridaccord.cli.proofs.provable",
    "actors.prove": "gridaccord.cli.proofs.prove",
    "actors.report": "gridaccord.report",
    "actors.results": "gridaccord.results",
    "actors.run": "gridaccord.cli.run",
    "actors.runner": "gridaccord.runner",
    "actors.scenario": "gridaccord.scenario",
    "actors.serve": "gridaccord.cli.consortium.serve",
    "actors.simulate": "gridaccord.cli.simulate",
    "actors.study": "gridaccord.study",
    "actors.sweep": "gridaccord.sweep",
    "actors.trace": "gridaccord.cli.proofs.trace",
    "coordinator.interval.chain.recovery": "coordinator.interval.chain.region.recovery",
    "coordinator.interval.chain.sealing": "coordinator.interval.chain.region.sealing",
    "gridaccord.study.area_price": "actors.fleet.area_price",
    "topology.pypsa_export": "topology.pypsa.writing",
    "topology.pypsa_import": "topology.pypsa.reading",
}
"""Maps old modules to today's. The line of a package covers all its modules that have no line of their own."""

NAMES = {
    "gridaccord.scenario": {"read_scenario": "gridaccord.scenario.scenario"},
}
"""Maps today's name of a module to the names that have left it. Each leads to `module`, or to `module:new_name`."""
