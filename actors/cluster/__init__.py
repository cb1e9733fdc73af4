"""The machines and processes on which the actors of a run live, and the connection to Ray.

settings    the machines on which the actors run
sources     packs the source code for Ray's workers, and computes its hash
address     tells which cluster an address means
connection  the connection to a Ray cluster
measurements  the file in which nodes record their work
cpu_accounts  divides the CPU time of a process among its nodes
shared_runtime  the timeouts and threads of nodes that share a process
machines/   places actors in processes, and on machines that share no folder
restarts    retries a call if its actor was killed and restarted
"""
