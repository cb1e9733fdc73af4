# The gateway of upland. Paths are relative to the copy of this file in the consortium's folder.
home: nodes/upland
chain: upland
devices:
  unit-hydro:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 1}}
    control: {sunspec: {address: "127.0.0.1:7345", device_id: 1}, lowest_w: 0, highest_w: 4_000_000, safe_w: 0}
    offer: {steps: [{power_w: 4000000, price_per_mwh: 40}]}
  tie-north:
    meters:
      injected: {sunspec: {address: "127.0.0.1:7345", device_id: 2}}
      withdrawn: {sunspec: {address: "127.0.0.1:7345", device_id: 2}}
