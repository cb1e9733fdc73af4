# The gateway of town. Paths are relative to the copy of this file in the consortium's folder.
home: nodes/town
chain: town
plan: {forecast: grid, day_ahead: true, day_s: 300, lead_s: 30}  # A day of five minutes.
devices:
  load-square:
    meters:
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 11}}
    offer: {forecast: forecasts/load-square.csv}
  unit-engine:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 12}}
    control: {sunspec: {address: "127.0.0.1:7345", device_id: 12}, lowest_w: 0, highest_w: 1_000_000, safe_w: 0}
    in_service: {sunspec: {address: "127.0.0.1:7345", device_id: 12}}
    offer: {}  # The plan has its costs, its minimum and its ramps.
  tie-north:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 13}}
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 13}}
  tie-south:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 14}}
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 14}}
