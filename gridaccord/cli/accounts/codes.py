"""The codes of diagnostics about payments, and sales of resources."""

from gridaccord_base.diagnostics import Code, Kind

AMOUNT_WITHOUT_CURRENCY = Code(
    "amount-without-currency",
    Kind.SUSPECT_INPUT,
    "an amount is a plain number, which counts in millionths",
    "write the amount with its currency, such as 12.50EUR",
    ("payments",),
)
CONTRACT_OUTLASTS_SALE = Code(
    "contract-outlasts-sale",
    Kind.EVENT,
    "a contract will still count the energy of a resource after its sale",
    "a party can end the contract with `gridaccord contract end`",
)
SALE_WITHOUT_METER = Code(
    "sale-without-meter",
    Kind.EVENT,
    "the seller's meters stop counting for a resource, and the buyer has none yet",
    "start the buyer's gateway with an offer and a new metering point",
)
OLD_BILLS_ONLY_ENERGY = Code(
    "old-bills-only-energy",
    Kind.EVENT,
    "after `late_limit_s`, a region's ledger has an owner's bills for energy, but not its other payments",
    "export `bills --json --with-contracts` regularly",
)
BILLS_ERASED = Code(
    "bills-erased",
    Kind.EVENT,
    "a node has `retain_days` or joined from a snapshot, so `bills` shows fewer intervals than you asked for",
    "for earlier days, restore an older backup",
)
