"""Finds free ports for nodes that are about to start."""

from actors.cluster.machines.ports import free_ports

__all__ = ["free_ports"]
