# The two sunniest hours of day.yaml.
name: Solar village at noon
case: grid
start: 2030-06-21T12:00:00+02:00
intervals: 2
voltage: true
groups: 10  # The village then goes upward as one offer curve.
seed: 1
devices: {meters: 50, flexible_share: 0}
