"""The diagnostics about the energy on invoices. Their subjects are meters."""

from gridaccord_base.diagnostics import Code, Kind

REGISTER_LEAP = Code(
    "register-leap",
    Kind.SUSPECT_INPUT,
    "a register rises far faster than at other times",
    "if it is wrong, correct the files or record the meter's exchange",
    ("invoices",),
)
RATE_REGISTER_GAP = Code(
    "rate-register-gap",
    Kind.SUSPECT_INPUT,
    "the register of a rate lacks readings, so the clock chooses the rate",
    "add the readings",
    ("invoices",),
)
RATE_REGISTERS_UNMATCHED = Code(
    "rate-registers-unmatched",
    Kind.SUSPECT_INPUT,
    "a meter's registers fit no rates of its tariff, so the clock prices their sum",
    "give the rates their `register`",
    ("invoices",),
)
RATE_REGISTERS_DIFFER = Code(
    "rate-registers-differ",
    Kind.SUSPECT_INPUT,
    "the registers of the rates do not add up to the meter's total",
    "correct the meter's files",
    ("invoices",),
)
RATE_REGISTERS_ASSUMED = Code(
    "rate-registers-assumed",
    Kind.SUSPECT_INPUT,
    "register 1 is taken for the day, and 2 for the night",
    "give the rates their `register`",
    ("invoices",),
)
ENERGY_SPREAD_OVER_RATES = Code(
    "energy-spread-over-rates",
    Kind.INEXACT_RESULT,
    "the energy between rare readings is spread evenly over a tariff's rates",
    "give hourly values, or a register for each rate",
    ("invoices",),
)
ENERGY_SHARED_EVENLY = Code(
    "energy-shared-evenly",
    Kind.INEXACT_RESULT,
    "a community or a sale shares the energy between rare readings evenly, also at night",
    "give hourly values",
    ("invoices",),
)
READING_INTERPOLATED = Code(
    "reading-interpolated",
    Kind.EVENT,
    "a meter has no reading where the period, the customer or a price changes, so its energy is divided by time",
    "add a reading of that time if you have one",
    is_note=True,
)
BILLED_TO_OTHER = Code(
    "billed-to-other",
    Kind.SUSPECT_INPUT,
    "the market has billed this energy to somebody other than the supplier, so it may be paid twice",
    "if that is the customer, name it in the column `market_party` of customers.csv; otherwise check the dates",
    ("invoices",),
)
CONTRACT_ENERGY_UNSURE = Code(
    "contract-energy-unsure",
    Kind.INEXACT_RESULT,
    "a contract's energy is uncertain, because its bills differ from the readings, or its formula has another form",
    "import the readings and wait for their bills; write the formula as ENERGY * (YOUR_PRICE - price)",
    ("invoices",),
)
CONTRACT_NOT_CLEARED = Code(
    "contract-not-cleared",
    Kind.INEXACT_RESULT,
    "the market has not cleared all the time of a contract, so the tariff prices that energy",
    "let the market clear and bill its next interval, and run this again. To keep the tariff's price, add"
    " `accept: [contract-not-cleared]` to tariffs.yaml. `sales` in that file need no market",
    ("invoices",),
)
UNLIKELY_SALE = Code(
    "unlikely-sale",
    Kind.SUSPECT_INPUT,
    "a listed sale seems to have its seller and buyer swapped, or a price in cents with the currency's unit",
    "correct the entry under `sales` in tariffs.yaml",
    ("invoices",),
)
SELLER_WITHOUT_EXPORT = Code(
    "seller-without-export",
    Kind.SUSPECT_INPUT,
    "a listed seller has no values of export, so it sells nothing",
    "add the files of its export, or correct the sale under `sales` in tariffs.yaml",
    ("invoices",),
)
PEAK_NOT_MEASURED = Code(
    "peak-not-measured",
    Kind.INEXACT_RESULT,
    "a tariff charges for a peak, but the readings are too far apart to show it, so their mean power counts",
    "give values for each hour or quarter of an hour",
    ("invoices",),
)
FORMULA_LACKS_MONTH = Code(
    "formula-lacks-month",
    Kind.INEXACT_RESULT,
    "a tariff's formula reads earlier months, and one of them has no invoice",
    "invoice that month, and then this period again",
    ("invoices",),
)
SHARED_ENERGY_IGNORED = Code(
    "shared-energy-ignored",
    Kind.SUSPECT_INPUT,
    "a meter file states shared energy that the invoice does not use",
    "give the contract a community with the key `by_operator`, or remove the column",
    ("invoices",),
)
SHARED_ENERGY_TOO_HIGH = Code(
    "shared-energy-too-high",
    Kind.SUSPECT_INPUT,
    "a meter's shared energy exceeds its import or export",
    "correct the meter's files",
    ("invoices",),
)
