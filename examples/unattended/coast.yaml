# The gateway of coast. Paths are relative to the copy of this file in the consortium's folder.
home: nodes/coast
chain: coast
plan: {forecast: grid, day_ahead: true, day_s: 300, lead_s: 30}  # A day of five minutes.
devices:
  load-harbour:
    meters:
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 21}}
    offer: {forecast: forecasts/load-harbour.csv}
  unit-solar:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 22}}
    control: {sunspec: {address: "127.0.0.1:7345", device_id: 22}, lowest_w: 0, highest_w: 2_000_000, safe_w: 0}
    offer: {available: forecasts/unit-solar.csv, steps: [{power_w: 2_000_000, price_per_mwh: 5}]}
  storage-battery:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 23}}
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 23}}
    control: {sunspec: {address: "127.0.0.1:7345", device_id: 23}, lowest_w: -200_000, highest_w: 200_000, safe_w: 0}
    store: {capacity_wh: 800_000, charge_w: 200_000, discharge_w: 200_000, charge_efficiency: 0.9, discharge_efficiency: 1}
    level: {sunspec: {address: "127.0.0.1:7345", device_id: 23}}
  tie-south:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 24}}
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 24}}
