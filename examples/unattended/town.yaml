# The gateway of town. Paths are relative to the copy of this file in the consortium's folder.
home: nodes/town
chain: town
devices:
  load-square:
    meters:
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 11}}
    offer: {forecast: forecasts/load-square.csv}
  unit-engine:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 12}}
    control: {sunspec: {address: "127.0.0.1:7345", device_id: 12}, lowest_w: 0, highest_w: 1_000_000, safe_w: 0}
    offer: {steps: [{power_w: 1000000, price_per_mwh: 90}]}
  tie-north:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 13}}
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 13}}
  tie-south:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 14}}
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 14}}
