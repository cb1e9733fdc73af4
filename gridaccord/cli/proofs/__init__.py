"""Commands that check a ledger, or prove a fact in it.

audit       `gridaccord audit`
provable    the facts that can be proven, and the sentence that describes each fact
short_form  `gridaccord prove` without a kind
prove       `gridaccord prove`, `verify`
checkpoint  `gridaccord checkpoint`, `recertify`
trace       `gridaccord trace`
"""
