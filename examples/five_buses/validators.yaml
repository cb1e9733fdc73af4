# How do finality and messages depend on the number of validators, the delay between them, and a faulty one?
# docs/guides/clusters.md explains these twelve runs.
name: Validators, delay and a fault
scenario: day.yaml
chains: true
parameters:
  cluster.network: [simulated]
  organizations: [4, 7, 10]
  cluster.delay_ms: [10, 50]
  faults:
    - []
    # Delta is cut off from the first interval to the end, so the others miss its votes and its turns as the leader.
    - [{kind: partition, organizations: [delta], interval: 0, intervals: 9}]
  intervals: [3]
  devices.meters: [20]
