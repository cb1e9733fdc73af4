# A sunny day in a village with 18 solar roofs, under a 110 kV grid with wind and gas. All data is made up.
name: Solar village
case: grid
voltage: true
groups: 10  # The village then goes upward as one offer curve.
seed: 1
devices: {meters: 50, flexible_share: 0}
