# The meters and devices of beta in the region valley. Paths are relative to the folder of this file. Run it with:
#   gridaccord gateway examples/gateway/valley.yaml
home: ../../quick/beta
chain: valley
devices:
  # A wind park: its inverter has the meter, and obeys instructions.
  unit-breeze:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7502"}}
    control: {sunspec: {address: "127.0.0.1:7502"}, lowest_w: 0, highest_w: 30000000, safe_w: 0}
    offer: {steps: [{power_w: 30000000, price_per_mwh: 1.50}]}
  # A town: its meter publishes the register over MQTT.
  load-town:
    meters:
      withdrawn: {mqtt: {broker: {address: "127.0.0.1:7883"}, topic: town/register}}
    offer: {fixed_w: -20000000}
