# The market of storage.yaml over a grid of parameters: `gridaccord sweep` of this file.
# A sweep has no chains, so it warns that it leaves the faults out. docs/reference/scenario.md has every key.
name: storage and tie-lines
scenario: storage.yaml
parameters:
  batteries.west.energy_mwh: [400, 800]
  study.tie_line_scale: [0.4, 1.0]
seeds: [1, 2, 3]          # they matter only where a scenario draws something, such as forecast errors
