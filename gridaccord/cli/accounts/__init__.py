"""Commands for payments, bills and contracts.

pay       `gridaccord pay`, `outcome`
bills     `gridaccord bills`
contract  `gridaccord contract`
origin    `gridaccord origin`
"""
