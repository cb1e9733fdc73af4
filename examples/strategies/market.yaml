# Six units learn how much more than their cost they can ask for. `gridaccord run` of this file takes about a minute.
# The strategy is in learner.py; docs/guides/python.md explains it.
name: Learning bidders
case: grid
load_profile: {start: 2030-01-01T00:00:00+00:00, factors: [0.8, 1.0, 0.9, 1.1, 0.8, 1.0]}
seed: 1
devices: {meters: 50, flexible_share: 0}
strategies:
  - units: [steam, boiler, turbine, engine, diesel, peaker]
    class: learner:Learner
    parameters: {epsilon: 0.2}
