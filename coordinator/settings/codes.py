"""The codes of diagnostics about the terms of contracts."""

from gridaccord_base.diagnostics import Code, Kind

CONTRACT_PRICE_WITHOUT_UNIT = Code(
    "contract-price-without-unit",
    Kind.SUSPECT_INPUT,
    "a price in a contract is below a cent, because plain numbers count in millionths",
    "write the price with its unit, such as `40 EUR/MWh`, and give `currency`",
    ("payments",),
)
CONTRACT_WITHOUT_ZONE = Code(
    "contract-without-zone",
    Kind.SUSPECT_INPUT,
    "a contract begins at a local time, but its formula counts hours and days in UTC",
    "give a `zone`, or write `begins` in UTC",
    ("payments",),
)
CONTRACT_ON_CONVERTER = Code(
    "contract-on-converter",
    Kind.SUSPECT_INPUT,
    "a contract uses the meter of a converter, on which drawn energy counts as injected",
    "check the formula, and then accept this code for the contract",
    ("payments",),
)
CONTRACT_PRICE_OF_OTHER_CARRIER = Code(
    "contract-price-of-other-carrier",
    Kind.SUSPECT_INPUT,
    "a contract for heat or another carrier uses a price of electricity",
    "use `price` in the formula",
    ("payments",),
)
CONTRACT_WITHOUT_OWNER = Code(
    "contract-without-owner",
    Kind.SUSPECT_INPUT,
    "a contract replaces the market's price for a resource whose owner is no party",
    "make the owner the payer or the payee",
    ("payments",),
)
OVERLAPPING_CONTRACTS = Code(
    "overlapping-contracts",
    Kind.SUSPECT_INPUT,
    "two contracts replace the market's price for the same energy",
    "give each its share in `covers_percent`, or leave one out",
    ("payments",),
)
CONTRACT_PARTY_UNKNOWN = Code(
    "contract-party-unknown",
    Kind.SUSPECT_INPUT,
    "a party of a contract is not known as a participant of the region that is to keep its money",
    "register the party there, or remove `payer_region` or `payee_region`; accept the code if your node cannot see it",
    ("payments",),
)
