"""Commands that create and operate a consortium.

codes          the codes of diagnostics
natural_units  reads times, MW and amounts in the contents of transactions
contents       encodes the contents that users give to `submit` and `signal`
feeder_status  the lines of `status` about bidding feeders
safeguards     the lines of `status` about what a folder lacks
remote         finds the nodes of a region whose ledger is elsewhere
old_keys       reads the `--key` files of earlier releases
sending        signs and sends a command's transaction, so that it takes effect once
serve          `gridaccord serve`, `status`, `submit`
creation       `gridaccord init`, `prepare`, `assemble`
amending       `gridaccord amend`
trust_guard    refuses a change of trust that shuts out validators which a chain needs
rotation       replaces an organization's keys on all chains
feeders        makes the card for a community, and checks its request
members        `gridaccord member`, `signal`
certificates   `gridaccord tls`
grid_file      the file with a change of a region's grid
grid           `gridaccord grid`
migrate        continues chains of the first release as new chains
"""
