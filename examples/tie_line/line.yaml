# base.yaml with a second circuit beside the tie-line.
name: Two tie-lines
case: grid
devices: {flexible_share: 0}
changes:
  - {add: line, id: tie-2, like: tie}
