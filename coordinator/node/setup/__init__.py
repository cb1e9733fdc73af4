"""The folder of a node, and the documents that a consortium shares.

This package also has the log, the metrics and the errors, which all parts of a node share.

errors             the errors of a node
trading            refuses work on a chain that is too old to trade
pauses             keeps garbage collection from stalling a node, and returns free memory
log                structured logs
metrics            metrics for Prometheus
succession         proves that a validator's new key follows its former keys
identity           certificates, each bound to one key and its roles
credential_files   reads a TLS key and its certificates, and notices their renewal
home               the folder of a node
first_approvers    the approvers that are in force from a chain's first block
modules            the modules of the state machine
dismissed          the notes about dismissed organizations
mirror_files       the files that tie a node to its mirror
authorities        the certificate authorities that a node trusts, and their revocation lists
certificates       issues, renews and revokes the certificates in a node's folder
bound_files        compares the files of a chain with the digests on its ledger
interval_files     reads the grid files in a node's folder
timing             derives the deadlines of a market from the length of its intervals
interval_settings  the section `intervals` of a consortium file
feeder_cards       the public files with which a community joins a running region
roles              the role of a chain: hub, group or region
feeder_genesis     prepares the feeders that bid in their parent regions
interval_genesis   prepares market intervals for a new consortium
members            the keys of an organization, and how it joins a consortium
day_ahead_genesis  prepares the day-ahead stage for a new consortium
tree_genesis       prepares a tree of groups for a new consortium
founding/          builds a consortium from its terms and from a part for each region
consortium         creates the folders of all organizations from one file
"""
