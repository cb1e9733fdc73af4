"""Stands in for a node whose PKCS#11 token is away or hangs.

A vote that cannot be signed leaves consensus halfway through a step. So the node closes its chains, as at a stop, and
opens them from its disk when the token is back.
"""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from typing import Any

import grpc

from coordinator.ledger.storage.keys import load_ring
from coordinator.ledger.storage.tokens import TokenAway
from coordinator.node.network.access import Gate, Trust
from coordinator.node.network.sockets import Options, sockets
from coordinator.node.services.alerts import Alert, Kind
from coordinator.node.services.health import Health
from coordinator.node.services.server import LEDGER_SERVICE
from coordinator.node.setup.home import Home
from coordinator.node.setup.log import Log
from coordinator.node.setup.metrics import NodeMetrics, metrics_page
from protos.gridaccord.v1 import service_pb2 as pb

RETRY_S = 1.0


async def wait_for_token(home: Home, log: Log, options: Options, stopping: asyncio.Event) -> None:
    """Return once the validator's keys sign, or `stopping` is set. Until then, refuse all calls with the alert."""
    if not (problem := _problem(home)):
        return
    trust = Trust(home)
    metrics = NodeMetrics()
    health = Health(metrics, log, ())
    healthy = {chain.name: False for chain in (*home.settings.chains, *home.settings.follows)}

    def publish() -> None:
        health.publish([Alert(Kind.TOKEN, problem)], healthy, ["the node waits for its key"])

    publish()

    async def refuse(request: object, context: Any) -> None:
        await context.abort(grpc.StatusCode.UNAVAILABLE, f"ALERT: {problem}")

    names = pb.DESCRIPTOR.services_by_name["Ledger"].methods_by_name
    methods: dict[str, Any] = dict.fromkeys(names, grpc.unary_unary_rpc_method_handler(refuse, bytes))
    server = sockets().server(options, Gate(trust, metrics, log))
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(LEDGER_SERVICE, methods)])
    server.add_secure_port(home.settings.listen, trust.server_credentials())
    async with AsyncExitStack() as closing:
        await server.start()
        closing.push_async_callback(server.stop, RETRY_S)
        if home.settings.metrics:
            page = metrics_page(home.settings.metrics, metrics.registry, health.probes)
            closing.callback(page.server_close)
            closing.callback(page.shutdown)
        while not stopping.is_set() and (problem := _problem(home)):
            publish()
            await asyncio.sleep(RETRY_S)


def _problem(home: Home) -> str:
    try:
        for signer in load_ring(home.validator_key).signers:
            signer.sign(b"gridaccord/probe")
    except TokenAway as error:
        return f"the node waits for its key, and then goes on by itself: {error}"
    return ""
