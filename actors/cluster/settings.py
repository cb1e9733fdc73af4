"""The key `cluster` of a scenario file."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field, model_validator

from actors import codes
from gridaccord_base.settings import Name, Strict

SIMULATED_NOTE = codes.SIMULATED_NETWORK("the network was simulated, so times are virtual, and computing takes no time")


class Cluster(Strict):
    """The machines on which the actors run."""

    address: str | None = None
    """Address of the Ray cluster. `local` starts one on this machine and ends it with the run. `auto` uses the cluster
    that is running. The default is the environment variable `RAY_ADDRESS`, or `local` if that is not set.
    """
    host: str = "127.0.0.1"
    """Address at which all validators listen, if they are on one machine. 

    With another value than the default, all validators stay on this machine.
    """
    hosts: dict[Name, str] = Field(default_factory=dict)
    """Address of the Ray node that runs each organization's validators. 

    Without this key, the run spreads the organizations over the machines of the cluster.
    """
    port: Annotated[int, Field(ge=1, le=65_000)] | None = None
    """Port of the first organization's node. Each further organization uses the next higher port, and so
    do the further `processes`.

    Without this key, the run chooses random ports from 20000 to 31999 that are free on this machine.
    """
    processes: Annotated[int, Field(ge=1, le=256)] | None = None
    """Number of processes among which each organization divides its chains; at most one for each chain.

    Without this key, the run chooses the number by the load and by the CPUs of the cluster.
    """
    spread: bool = False
    """Run each organization's validators on a different Ray node (Ray's `STRICT_SPREAD` placement)."""
    folder: str = "~/.local/state/gridaccord"
    """Folder on a local disk of each other machine. Nodes keep their files there until the run collects them."""
    delay_ms: Annotated[int, Field(ge=0, le=10_000)] = 0
    """Simulated one-way delay of every message between two organizations. Keep `pace.delay_ms` above it."""
    network: Literal["real", "simulated"] = "real"
    """`real`: nodes use gRPC, TLS and the machine's clock.

    `simulated`: the same nodes run in one process and in virtual time, where computing takes no time. The scenario and
    its seed then decide all counts and times.
    """

    @model_validator(mode="after")
    def _has_one_placement(self) -> Cluster:
        if self.hosts and self.spread:
            raise ValueError("with `hosts`, leave out `spread`")
        return self

    @model_validator(mode="after")
    def _simulation_has_no_machines(self) -> Cluster:
        keys = [*self.placing_keys, *(["processes"] if self.processes not in (None, 1) else [])]
        if self.is_simulated and keys:
            raise ValueError(f"`network: simulated` has one process and no addresses; leave out `{keys[0]}`")
        return self

    @property
    def is_simulated(self) -> bool:
        return self.network == "simulated"

    @property
    def placing_keys(self) -> list[str]:
        """The keys in use that tie a run to certain machines or ports."""
        return [*self.model_dump(include={"address", "host", "hosts", "port", "spread"}, exclude_defaults=True)]

    def host_of(self, organization: str) -> str:
        """Return the address of the machine with an organization's validators."""
        return self.hosts.get(organization, self.host)
