# The gateway of coast. Paths are relative to the copy of this file in the consortium's folder.
home: nodes/coast
chain: coast
devices:
  load-harbour:
    meters:
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 21}}
    offer: {forecast: forecasts/load-harbour.csv}
  unit-solar:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 22}}
    control: {sunspec: {address: "127.0.0.1:7345", device_id: 22}, lowest_w: 0, highest_w: 2_000_000, safe_w: 0}
  storage-battery:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 23}}
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 23}}
    control: {sunspec: {address: "127.0.0.1:7345", device_id: 23}, lowest_w: -200_000, highest_w: 200_000, safe_w: 0}
  tie-south:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 24}}
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 24}}
