"""Commands that check a ledger, or prove a fact in it.

audit       `gridaccord audit`
provable    the facts that can be proven, and where a ledger has their evidence
short_form  `gridaccord prove` without a kind
prove       `gridaccord prove`, `verify`
checkpoint  `gridaccord checkpoint`, `recertify`
trace       `gridaccord trace`
"""
