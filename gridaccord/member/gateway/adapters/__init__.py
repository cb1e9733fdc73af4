"""The gateway's connections to meters and devices.

adapter         the interface of all adapters, and their shared helpers
csv_file        meters and set points in CSV files
mqtt_broker     the connection to an MQTT broker
mqtt            meters and set points on MQTT topics
modbus          registers over Modbus TCP
modbus_value    a level or a switch in the registers of any Modbus device
sunspec_models  finds and decodes the SunSpec models of a device
sunspec_controls  the points that steer a SunSpec device
sunspec         inverters, batteries and meters with SunSpec models
connections     the keys for reading a meter, and for setting the power of a device
reports         the keys for reading the level of a store, and whether a device is in service
"""
