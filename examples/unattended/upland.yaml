# The gateway of upland. Paths are relative to the copy of this file in the consortium's folder.
home: nodes/upland
chain: upland
plan: {forecast: grid, day_ahead: true, day_s: 300, lead_s: 30}  # A day of five minutes.
devices:
  unit-hydro:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 1}}
    control: {sunspec: {address: "127.0.0.1:7345", device_id: 1}, lowest_w: 0, highest_w: 4_000_000, safe_w: 0}
    offer:
      steps:
        - {power_w: 1_000_000, price_per_mwh: 40}
        - {power_w: 500_000, price_per_mwh: 60}
        - {power_w: 2_500_000, price_per_mwh: 150}
  tie-north:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 2}}
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 2}}
