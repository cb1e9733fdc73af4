# Four weeks of a windy north and a dear south, with one tie-line of 200 MW. All data is synthetic.
# docs/guides/investments.md values a second line, which line.yaml adds.
name: One tie-line
case: grid
devices: {flexible_share: 0}
