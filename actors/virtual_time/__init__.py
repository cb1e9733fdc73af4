"""A simulated computer and network, on which real nodes run side by side in one thread.

Computing takes no time there: the clock moves only when every task waits. The machine's load therefore changes no
result. Runs with `cluster.network: simulated` use this package, and so do tests and benchmarks.

clock      virtual time
processes  programs as groups of tasks
network    gRPC in memory
loop       the event loop that moves the clock
computer   gives nodes this clock, seeded randomness, and shared checks of signatures
"""
