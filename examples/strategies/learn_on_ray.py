"""Units learn their mark-ups in the PettingZoo environment, with the episodes of each round as Ray tasks.

    python examples/strategies/learn_on_ray.py [nodal | zonal | pay-as-bid]

The method is the cross-entropy method: try random mark-ups, and move towards those that have earned most. Each unit
learns for itself. RAY_ADDRESS selects a running cluster; without it, Ray starts on this machine.
"""

from __future__ import annotations

import sys

import numpy as np
import ray
from numpy.typing import NDArray

import gridaccord as ga

AGENTS = ["steam", "diesel"]
ROUNDS, TASKS, EPISODES_OF_TASK, BEST = 6, 4, 8, 8
Values = NDArray[np.float64]


def rollouts(study: ga.Study, pricing: str, policies: Values) -> Values:
    """Return the profit of each agent in an episode with each row of mark-ups."""
    environment, profits = study.environment(AGENTS, pricing), np.zeros_like(policies)
    for mark_ups, earned in zip(policies, profits, strict=True):
        environment.reset()
        while environment.agents:
            _, rewards, *_ = environment.step(dict(zip(AGENTS, mark_ups, strict=True)))
            earned += [rewards[agent] for agent in AGENTS]
    return profits


def learned(study: ga.Study, pricing: str) -> Values:
    """Return the mark-up per MWh of each agent."""
    random, remote = np.random.default_rng(0), ray.remote(rollouts)
    mean, spread = np.zeros(len(AGENTS)), np.full(len(AGENTS), 8.0)
    for _ in range(ROUNDS):
        tried = random.normal(mean, spread, (TASKS * EPISODES_OF_TASK, len(AGENTS)))
        profits = np.vstack(ray.get([remote.remote(study, pricing, part) for part in np.split(tried, TASKS)]))
        best = np.take_along_axis(tried, np.argsort(-profits, axis=0, kind="stable")[:BEST], axis=0)
        mean, spread = best.mean(axis=0), best.std(axis=0) + 0.1
    return mean


if __name__ == "__main__":
    market, rule = ga.example("strategies", strategies=[]), sys.argv[1] if sys.argv[1:] else "pay-as-bid"
    with ga.connected(None):
        found = learned(market, rule)
    before, after = rollouts(market, rule, np.array([np.zeros(len(AGENTS)), found]))
    for name, mark_up, at_cost, profit in zip(AGENTS, found, before, after, strict=True):
        print(f"{name}: mark-up {mark_up:.0f}, profit {profit:,.0f} instead of {at_cost:,.0f}")
