"""`gridaccord gateway`: connects an organization's meters and devices to its node.

adapter    the interface of all adapters, and their shared helpers
csv_file   meters and set points in CSV files
mqtt_broker  the connection to an MQTT broker
mqtt       meters and set points over MQTT
modbus     registers over Modbus TCP
sunspec_models  finds and decodes the SunSpec models of a device
sunspec    inverters and meters with SunSpec registers over Modbus TCP
settings   the configuration file
ledger     reads resources, devices and final readings from the node's ledger
store      saves readings, offers and instructions, so that nothing is lost if the gateway is killed
meter_keys  the keys of meters that cannot sign
metering   reads the meters at the end of each interval, and delivers the readings
offering   submits offers for coming intervals
dispatch   verifies dispatch instructions, and sets the devices' power
plan       checks the configuration against the chain
gateway    runs these parts side by side
command    the command `gridaccord gateway`
"""
