"""The actors of devices. Each runs some fleets of `actors.fleet`, and answers its region's gateway.

fleet_handle  the interface of a fleet in this process or another one
remote_fleet  a fleet in another process
device_fleet  fleets as a Ray actor
"""
