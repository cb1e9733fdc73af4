"""`gridaccord gateway`: connects an organization's meters and devices to its node.

adapter    the interface of all adapters, and their shared helpers
csv_file   meters and set points in CSV files
mqtt       meters and set points over MQTT
sunspec    inverters with SunSpec registers over Modbus TCP
settings   the configuration file
ledger     reads resources, devices and final readings from the node's ledger
store      saves readings, offers and instructions, so that nothing is lost if the gateway is killed
metering   reads the meters at the end of each interval, and delivers the readings
offering   submits offers for coming intervals
dispatch   verifies dispatch instructions, and sets the devices' power
plan       checks the configuration against the chain
gateway    runs these parts side by side
command    the command `gridaccord gateway`
"""
