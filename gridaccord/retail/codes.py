"""The diagnostics of invoices, payments, bank orders and imports of readings."""

from gridaccord_base.diagnostics import Code, Kind

# Prices.

HIGH_DAILY_PRICE = Code(
    "high-daily-price",
    Kind.SUSPECT_INPUT,
    "a price per day is so high that it may be in cents",
    "state its unit, as in 45 ct/day, and give --reprice if the month is invoiced",
    ("invoices",),
)
HIGH_PRICE_COMPONENTS = Code(
    "high-price-components",
    Kind.SUSPECT_INPUT,
    "a levy, or the sum of a tariff's prices per kWh, is so high that a price may be in cents",
    "state each unit, as in 0.277 ct/kWh, and give --reprice if the month is invoiced",
    ("invoices",),
)
NEGATIVE_FEED_IN_PRICE = Code(
    "negative-feed-in-price",
    Kind.SUSPECT_INPUT,
    "customers pay for their export",
    "write a credit without a minus sign",
    ("invoices",),
)
COMMUNITY_LOSES_MONEY = Code(
    "community-loses-money",
    Kind.SUSPECT_INPUT,
    "a community pays more for each kWh than it gets",
    "write `buy_per_kwh` and `sell_per_kwh` as the members see them",
    ("invoices",),
)
PRICE_ENDS_EARLY = Code(
    "price-ends-early",
    Kind.SUSPECT_INPUT,
    "a price stops within the period, or its `until` looks like a last day",
    "give the first day without the price as `until`, and let another price follow, which may be 0",
    ("invoices",),
)
YEAR_WITHOUT_HOLIDAYS = Code(
    "year-without-holidays",
    Kind.SUSPECT_INPUT,
    "a rate applies on holidays, but the period's year has none",
    "add that year's dates to `holidays`, or a code such as AT",
    ("invoices",),
)
COARSE_ROUNDING = Code(
    "coarse-rounding",
    Kind.SUSPECT_INPUT,
    "`round_to` rounds each line and the VAT to a step that is usual only for totals",
    "use `round_total_to`",
    ("invoices",),
)
LOW_FILE_PRICES = Code(
    "low-file-prices",
    Kind.SUSPECT_INPUT,
    "the prices in a file are so low that their unit may be wrong",
    "correct the file's `unit`",
    ("invoices",),
)
PRICES_INCLUDE_VAT = Code(
    "prices-include-vat",
    Kind.SUSPECT_INPUT,
    "a column of prices seems to include VAT, which invoices add again",
    "give prices without VAT, or a `scale` below 1",
    ("invoices",),
)
HIGH_PRICE_MARGIN = Code(
    "high-price-margin",
    Kind.SUSPECT_INPUT,
    "`plus` is far above the prices to which it is added",
    "state its unit, as in 0.9 ct/kWh",
    ("invoices",),
)
LOW_HOURLY_SHARES = Code(
    "low-hourly-shares",
    Kind.SUSPECT_INPUT,
    "a community's hourly shares never reach 99 % in all",
    "write 30 for 30 %",
    ("invoices",),
)
PEAK_CHARGED_TWICE = Code(
    "peak-charged-twice",
    Kind.INEXACT_RESULT,
    "by the rules before protocol version 8, each rate of a price per kW has its own peak",
    "give --reprice",
    ("invoices",),
)
EARLIER_INVOICE_RULES = Code(
    "earlier-invoice-rules",
    Kind.INEXACT_RESULT,
    "the rules before protocol version 9 give other totals for sales, or for formulas with `register`",
    "give --reprice",
    ("invoices",),
)
CARRIED_VALUE_LOST = Code(
    "carried-value-lost",
    Kind.SUSPECT_INPUT,
    "an invoice has carried a balance forward, but the next month's tariff does not read it",
    "keep its `as` and the formula that reads it until it is 0; give --reprice if the period is invoiced",
    ("invoices",),
)
CARRIED_VALUE_EXPIRED = Code(
    "carried-value-expired",
    Kind.EVENT,
    "a balance has expired, because its customer has changed to a tariff that does not read it",
    "to pay it out, let the old tariff settle it with `is_last`, and give --reprice",
)
CARRIED_CREDIT_TAXED = Code(
    "carried-credit-taxed",
    Kind.SUSPECT_INPUT,
    "a credit that is carried forward has the VAT of charges, although the feed-in that it comes from has another",
    "give the lines that carry and use it a `vat_percent`, such as 0; give --reprice if the period is invoiced",
    ("invoices",),
)
PRICES_KEPT = Code(
    "prices-kept",
    Kind.EVENT,
    "an invoiced period keeps its prices, although the files have changed",
    "if they were wrong for it, give --reprice",
)

# Customers and periods.

LOW_FIXED_SHARES = Code(
    "low-fixed-shares",
    Kind.SUSPECT_INPUT,
    "a community's fixed shares add up to less than 99 %",
    "correct `share_percent`",
    ("invoices",),
)
MISNAMED_BILLING_COLUMN = Code(
    "misnamed-billing-column",
    Kind.SUSPECT_INPUT,
    "an unknown column of customers.csv or payments.csv probably stands for one that the file lacks",
    "give it the known name, or `note` if it is for people",
    ("invoices",),
)
VACANT_METER = Code(
    "vacant-meter",
    Kind.SUSPECT_INPUT,
    "a meter has no customer for a part of the period",
    "give the first day without supply as `until`, and add the next customer",
    ("invoices",),
)
RIVAL_BANK_DETAILS = Code(
    "rival-bank-details",
    Kind.SUSPECT_INPUT,
    "the running contracts of a customer have different bank details",
    "give each account its own customer id",
    ("payments",),
)
NO_SENDER = Code(
    "no-sender",
    Kind.SUSPECT_INPUT,
    "the invoices name no sender",
    "add `supplier` to tariffs.yaml",
    ("invoices",),
)
PERIOD_NOT_OVER = Code(
    "period-not-over",
    Kind.SUSPECT_INPUT,
    "the invoiced period has not ended yet",
    "check --month and the clock, or wait for its end",
    ("invoices",),
)
EMPTY_SUPPLY_CONTRACT = Code(
    "empty-supply-contract",
    Kind.EVENT,
    "a contract ends when it begins, so nothing is supplied",
    "correct its dates, unless you want to cancel it",
)
UNLISTED_SUPPLY_CONTRACTS = Code(
    "unlisted-supply-contracts",
    Kind.EVENT,
    "invoiced contracts still count, although customers.csv lacks them",
    "to cancel one, list it with `until` equal to `from`",
)
PERIOD_OUTDATED = Code(
    "period-outdated",
    Kind.EVENT,
    "other invoices may no longer follow from the files",
    "run `gridaccord invoice` for their period",
)
PERIOD_SKIPPED = Code(
    "period-skipped",
    Kind.EVENT,
    "an earlier month has contracts, but no invoices",
    "run `gridaccord invoice` for that month",
)
PREVIEW_WOULD_STOP = Code(
    "preview-would-stop",
    Kind.EVENT,
    "a preview has skipped an error that stops final invoices",
    "correct the meter files, or give the options that the message names",
)
SOLE_INVOICE_VALIDATOR = Code(
    "sole-invoice-validator",
    Kind.EVENT,
    "the folder's ledger has one validator, so customers must trust its holder",
    "add other validators",
    is_note=True,
)

# Readings.

MISSING_READINGS = Code(
    "missing-readings",
    Kind.SUSPECT_INPUT,
    "a meter lacks readings, so its energy is estimated",
    "add the files to meters/, or give --estimate and correct the invoices later",
    ("invoices",),
)
MISSING_DIRECTION = Code(
    "missing-direction",
    Kind.SUSPECT_INPUT,
    "a meter lacks its import or the start of its export, which counts as 0",
    "add the files, set `only_exports`, or record the new plant",
    ("invoices",),
)
METER_FILE_MISNAMED = Code(
    "meter-file-misnamed",
    Kind.SUSPECT_INPUT,
    "a file is named after one meter, but its rows state another",
    "rename the file, or replace it",
    ("readings", "invoices"),
)
EXCHANGE_ASSUMED = Code(
    "exchange-assumed",
    Kind.SUSPECT_INPUT,
    "a file begins with a lower register, which is taken for a new meter",
    "confirm it with `gridaccord readings exchange`, or correct the file",
    ("readings", "invoices"),
)
CONFLICTING_READINGS = Code(
    "conflicting-readings",
    Kind.SUSPECT_INPUT,
    "values are left out, because they do not fit other files or the ledger",
    "correct or remove the wrong values",
    ("readings", "invoices"),
)
FALLING_REGISTER = Code(
    "falling-register",
    Kind.SUSPECT_INPUT,
    "values are left out, because the register falls",
    "correct them, or record the exchange or rollover",
    ("readings", "invoices"),
)
IMPOSSIBLE_READINGS = Code(
    "impossible-readings",
    Kind.SUSPECT_INPUT,
    "values are left out, because the meter cannot have measured them",
    "correct the values, their unit or their times",
    ("readings", "invoices"),
)
READINGS_TOO_OLD = Code(
    "readings-too-old",
    Kind.SUSPECT_INPUT,
    "values are left out, because they are older than the chain allows",
    "check their dates, or remove them from the file",
    ("readings", "invoices"),
)
READINGS_SUPERSEDED = Code(
    "readings-superseded",
    Kind.EVENT,
    "values are left out, because a later file or interval values count instead",
    "remove the values that should not count",
)
ESTIMATES_LEFT_OUT = Code(
    "estimates-left-out",
    Kind.EVENT,
    "values are left out, because their file marks them as estimates",
    "give --with-estimates to bill them as measured",
)
LEFT_OUT_OF_OTHER_PERIOD = Code(
    "left-out-of-other-period",
    Kind.EVENT,
    "values outside the invoiced period are left out",
    "correct them before you invoice their period",
)
SUBSTITUTE_VALUES = Code(
    "substitute-values",
    Kind.EVENT,
    "an invoice has the substitute values of a meter's operator, and marks them",
    "invoice the period again once measured values arrive",
)
READINGS_TAKEN_BACK = Code(
    "readings-taken-back",
    Kind.EVENT,
    "no file has a register's values any more, so they are taken back",
    "restore the file if they should count",
)
METER_FILES_REMOVED = Code(
    "meter-files-removed",
    Kind.EVENT,
    "the invoiced values of removed files still count",
    "to correct them, add a file with the right values",
)
READINGS_AMENDED = Code(
    "readings-amended",
    Kind.EVENT,
    "invoices use amendments instead of some readings of a meter",
    "change them by files in meters/",
)
METER_FILES_NOT_IMPORTED = Code(
    "meter-files-not-imported",
    Kind.EVENT,
    "a command about one meter could not import the folder's meter files first",
    "correct the file that the message names",
)
METER_WITHOUT_CUSTOMER = Code(
    "meter-without-customer",
    Kind.UNUSED_INPUT,
    "a file has values of a meter that no customer has",
    "add the meter to customers.csv, or correct its name",
)
UNUSED_REGISTERS = Code(
    "unused-registers",
    Kind.UNUSED_INPUT,
    "the registers of an event change no bill, because the meter has interval values",
    "to change a bill, import other interval values",
)

# Payments and bank orders.

PAYMENT_OF_OTHER_CUSTOMER = Code(
    "payment-of-other-customer",
    Kind.SUSPECT_INPUT,
    "a payment has the number and the amount of another customer's invoice",
    "correct its customer",
    ("balances",),
)
PAYMENT_UNLIKE_ORDER = Code(
    "payment-unlike-order",
    Kind.SUSPECT_INPUT,
    "a payment names a bank order, but has another amount",
    "correct the amount, and omit a bank's fee",
    ("balances",),
)
RETURN_WITHOUT_PAYMENT = Code(
    "return-without-payment",
    Kind.SUSPECT_INPUT,
    "a negative instalment fits no earlier one, and counts for the period of its own date",
    "omit a bank's fee, or name the instalment or its period in the column `for`, as in `period 2030`",
    ("balances",),
)
PAYMENT_OF_CANCELLED_ORDER = Code(
    "payment-of-cancelled-order",
    Kind.SUSPECT_INPUT,
    "a payment names a cancelled bank order",
    "if the bank has not booked it, give its row the amount 0",
    ("balances",),
)
PAYMENT_BOOKED_TWICE = Code(
    "payment-booked-twice",
    Kind.SUSPECT_INPUT,
    "two payments fit one bank order",
    "if they are the same, give one the amount 0",
    ("balances",),
)
PAYMENT_CELL_UNUSED = Code(
    "payment-cell-unused",
    Kind.SUSPECT_INPUT,
    "a payment is booked without its `id` or its `for`, because that cell is unclear",
    "correct the cell, or name the column `note` if it is for people",
    ("balances",),
)
PAYMENTS_NOT_READ = Code(
    "payments-not-read",
    Kind.SUSPECT_INPUT,
    "a file seems to list payments, but has another name than payments.csv",
    "save the payments as payments.csv",
    ("balances",),
)
REPLACEMENT_ORDERED_IN_FULL = Code(
    "replacement-ordered-in-full",
    Kind.SUSPECT_INPUT,
    "a bank order covers a new invoice in full, although the replaced invoice may be settled",
    "add the old invoice's payment to payments.csv",
    ("payments",),
)
INVOICES_UNCHECKED = Code(
    "invoices-unchecked",
    Kind.SUSPECT_INPUT,
    "`send` cannot tell whether the invoices of a period are in doubt or out of date",
    "run `gridaccord invoice` for that period",
    ("invoices",),
)
PAYMENT_CORRECTED = Code(
    "payment-corrected",
    Kind.EVENT,
    "an edited row has corrected, replaced or taken back a recorded payment",
    "restore the row if that was a mistake",
)
UNLISTED_PAYMENTS = Code(
    "unlisted-payments",
    Kind.EVENT,
    "recorded payments still count, although payments.csv lacks them",
    "to take one back, list it with the amount 0",
)
OLDER_BALANCE = Code(
    "older-balance",
    Kind.EVENT,
    "a customer has a debt or a credit that no order settles",
    "give --whole-balance",
)
ORDER_OVERDUE = Code(
    "order-overdue",
    Kind.EVENT,
    "no payment fits a bank order that was due",
    "add its payment to payments.csv, or give --cancel",
)
ORDER_WITHOUT_MANDATE = Code(
    "order-without-mandate",
    Kind.EVENT,
    "an earlier debit has no mandate any more",
    "give --cancel if the bank does not have the file yet",
)
ORDER_TOO_HIGH = Code(
    "order-too-high",
    Kind.EVENT,
    "an earlier debit takes more than the customer now owes",
    "give --cancel if the bank does not have the file yet",
)
MANDATE_CHANGED = Code(
    "mandate-changed",
    Kind.EVENT,
    "an invoice was printed again, because a direct debit mandate was added or removed",
    "pass on the new page",
)
CURRENCY_WITHOUT_SEPA = Code(
    "currency-without-sepa",
    Kind.EVENT,
    "no files for the bank are written, because SEPA has only euros",
    "settle the invoices in another way",
)
INTERRUPTED_BATCH = Code(
    "interrupted-batch",
    Kind.EVENT,
    "`send` has only finished the batch of an interrupted run",
    "run the command again",
)

# Pages and erasure.

MISSING_TRANSLATION = Code(
    "missing-translation",
    Kind.EVENT,
    "a language, a phrase or a text has no translation",
    "add it under languages/, or under `pages` in tariffs.yaml",
)
PDF_NOT_WRITTEN = Code(
    "pdf-not-written",
    Kind.EVENT,
    "a PDF cannot show the characters of an invoice",
    "add a font under `pages`, or print the HTML page",
)
PDF_PACKAGES_MISSING = Code(
    "pdf-packages-missing",
    Kind.EVENT,
    "no PDFs are written, because their packages are not installed",
    "install `gridaccord[invoices]`, or set `pages: {pdf: false}`",
    is_note=True,
)
ERASING_OPEN_ACCOUNT = Code(
    "erasing-open-account",
    Kind.EVENT,
    "the customer to be erased has a debt or a credit",
    "settle the account first",
)
ERASING_BANK_FILE = Code(
    "erasing-bank-file",
    Kind.EVENT,
    "a bank file that names the customer to be erased may have orders of others",
    "replace it with `gridaccord send --cancel` if the bank does not have it yet",
)
