"""The key `cluster` of a scenario file."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field, model_validator

from coordinator.node.setup.home import Name, Strict


class Cluster(Strict):
    """The machines on which the actors run."""

    address: str | None = None
    """Address of the Ray cluster. `local` starts one on this machine and ends it with the run. `auto` uses the cluster
    that is running. The default is the environment variable `RAY_ADDRESS`, or `local` if that is not set.
    """
    host: str = "127.0.0.1"
    """Address at which all validators listen, if they are on one machine."""
    hosts: dict[Name, str] = Field(default_factory=dict)
    """Address of the Ray node that runs each organization's validators. Use this key with several machines."""
    port: Annotated[int, Field(ge=1, le=65_000)] | None = None
    """Port of the first organization's node. Each further organization uses the next higher port.

    Without this key, the run chooses free ports on this machine.
    """
    spread: bool = False
    """Run each organization's validators on a different Ray node (Ray's `STRICT_SPREAD` placement)."""

    @model_validator(mode="after")
    def _hosts_have_ports(self) -> Cluster:
        if self.hosts and (self.port is None or self.spread):
            raise ValueError("with `hosts`, also give `port` (it must be free on each host), and leave out `spread`")
        return self

    def host_of(self, organization: str) -> str:
        """Return the address of the machine with an organization's validators."""
        return self.hosts.get(organization, self.host)
