"""`gridaccord gateway`: connects an organization's meters and devices to its node.

alerts        passes problems and their remedies to the node
store         saves readings, offers and instructions, so that nothing is lost if the gateway is killed
adapters/     connections to meters and devices: CSV files, MQTT and SunSpec
bidding/      makes offers with the bidders of studies, from forecasts, devices and the day's plan
settings      the configuration file
draft         drafts that file from a member's grid
region_copy   the region's state, as the node sends it
meter_alerts  the alerts about meters that are unread or refused
metering      reads the meters at the end of each interval, and delivers the readings
offering      submits offers for coming intervals
controlled    a device whose power the gateway sets
limiting      keeps the devices behind a connection within its limits
clock_watch   notices that the gateway's clock is behind its chain
dispatch      verifies instructions and limits, and sets the devices' power
contact       notices that the gateway is cut off from its node
restarting    chooses the moment of a planned restart
day_planning  plans each day by the clock
plan          checks the configuration against the chain
gateway       runs these parts side by side
"""
