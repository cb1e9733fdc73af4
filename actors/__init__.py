"""The command `gridaccord`, and the actors that it runs on Ray: validators, gateways and device fleets.

Each package or module in this list uses only those above it. Most modules of this folder are commands.

fleet/        devices of a region: offers, dispatch, readings
scenario/     turns a scenario file into a market and a consortium
study/        couples the regions of a case, without chains or devices
cluster/      the actors, on Ray or in one process
runner/       runs a scenario, interval after interval
results/      tables and checks from the ledgers of a run
report/       the report of a run, as a web page
sweep/        runs a scenario with many combinations of parameters
gateway/      `gridaccord gateway`: connects meters and devices to a node
openadr/      `gridaccord openadr`: serves prices to devices, and receives their usage reports
audit         `gridaccord audit`
contents      encodes the JSON that users give to `submit` and `signal`
serve         `gridaccord init`, `serve`, `status`, `submit`
members       `gridaccord keys`, `admit`, `join`, `rotate`, `dismiss`, `signal`
certificates  `gridaccord renew`, `request`, `certify`, `install`, `revoke`, `extend`
pay           `gridaccord pay`, `outcome`
bills         `gridaccord bills`
contract      `gridaccord contract`
provable      the facts that can be proven, and the sentence that describes each fact
prove         `gridaccord prove`, `verify`
trace         `gridaccord trace`
origin        `gridaccord origin`
simulate      `gridaccord simulate`
run           `gridaccord run`
cli           the entry point, which loads the command that the user typed
"""
