"""Independent tasks on the cores of this machine or on a Ray cluster, for sweeps and long studies.

machines  watches the CPUs of a cluster, and says that the work waits for one
task      a task and its messages
ray_queue  runs tasks on Ray, and starts one again if its worker is lost
pool      runs tasks in this process, or on Ray
progress  says how much of the work is done, and how much time is left
options   the options that choose the workers
holders   actors that keep programs between calls
feeders   spreads the feeders of one study over such actors
"""
