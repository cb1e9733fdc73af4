"""Proves without a solver that positions and prices are the optimum of the day-ahead market's linear program.

They are if two things hold. At these prices, no resource could earn more than with its position: `check_region`, on
each region's chain. And the positions of all regions keep every shared limit, which has a price only if it binds:
`check_terms`, on all chains. Powers may be off by `TOLERANCE_W`, and prices by `TOLERANCE_PRICE`.

The pricing run counts a near bound as reached. So each term leaves out the power within its own bound's tolerance, up
to the `most_miss_w` of the result. Operators check that figure against the disclosures.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from coordinator.market.errors import OfferError
from coordinator.market.fixed_point import divide_half_even
from coordinator.market.near_bounds import MOST_GRAIN_W, NARROW_SHARE, own_tolerance_w
from coordinator.market.offers import MarketRules, check_offer
from coordinator.scheduling.check import check_plan
from coordinator.scheduling.disclosure import FACTOR_ONE
from coordinator.scheduling.model import Assets, CommitmentError, Output, Plan
from coordinator.scheduling.pricing.blocks import ONE, TOLERANCE_W, Block, blocks
from coordinator.scheduling.pricing.last_resort import as_cleared
from coordinator.scheduling.pricing.result import Bid, Book, Flows, Part, Priced, Terms, summed, with_positions
from coordinator.scheduling.reserves import NO_SIDES, check_reserves, shortage_price

TOLERANCE_PRICE = 100
"""In micro-units per MWh."""
_ENDLESS = 1 << 200


def check_bid(bid: Bid, count: int, rules: MarketRules) -> None:
    """Raise CommitmentError unless a bid is well-formed."""
    if len(bid.outputs) not in (1, count):
        raise CommitmentError(f"{bid.name} must have one offer, or one for each of the {count} intervals")
    try:
        for output in dict.fromkeys(bid.outputs):
            check_offer(output.offer(bid.name or "without a name", "of the bid"), rules)
    except OfferError as error:
        raise CommitmentError(str(error)) from None


def site_prices(book: Book, terms: Terms) -> tuple[tuple[str, tuple[int, ...]], ...]:
    """Return the prices of the sites whose factors a region has disclosed."""
    columns = [list(zip(*rows, strict=True)) for rows in book.factors]
    return tuple(
        (site, tuple(one.price(columns[one.network][place]) for one in terms.intervals))
        for place, site in enumerate(book.sites)
    )


def _check_shapes(assets: Assets, priced: Priced) -> None:
    """Raise CommitmentError unless a region's lists fit the terms, which have passed `check_terms`."""
    book, terms, positions = priced.book, priced.terms, priced.positions
    sizes = [len(terms.networks[one.network].rows) for one in terms.intervals]
    series = [*(own for _, own in priced.prices), *(own for one in positions for own in (one.power_w, one.up_w))]
    products = {(one.name, one.is_down) for one in terms.products}
    if not (
        book.region in terms.regions
        and (len(sizes), terms.duration_s) == (assets.count, assets.duration_s)
        and len(positions) == len(assets.units) + len(assets.stores) + len(book.bids)
        and all(len(own) == assets.count for own in (*series, *(one.down_w for one in positions)))
        and [*map(len, book.fixed_w)] == [*map(len, book.other_w)] == sizes
        and [[*map(len, rows)] for rows in book.factors]
        == [[len(book.sites) + len(one.links)] * len(one.rows) for one in terms.networks]
        and len({*book.sites}) == len(book.sites)
        and all((one.name, one.is_down) in products for one in book.reserves.requirements)
    ):
        raise CommitmentError(f"the lists in the day-ahead result of region {book.region} do not fit together")


def _check_feeders(priced: Priced) -> None:
    """Raise CommitmentError unless each feeder's bid is the export of its part. Its own chain checks that part."""
    terms = priced.terms
    bids = {bid.name: bid for bid in priced.book.bids if bid.name}
    for sale in priced.book.feeders:
        bid = bids.pop(sale.name, None)
        if (
            bid is None
            or not _fits_part(terms, sale.part)
            or bid.outputs != tuple(map(Output, terms.balance_w(sale.part)))
        ):
            raise CommitmentError(f"{sale.name[:60]!r} must have one bid, which is the export of its part")


def check_region(assets: Assets, plan: Plan, priced: Priced, rules: MarketRules) -> None:
    """Raise CommitmentError unless each resource of a region has its best position at the prices.

    The assets must have passed `check_assets`, the bids `check_bid`, and the terms `check_terms`.
    """
    _check_shapes(assets, priced)
    _check_feeders(priced)
    priced = as_cleared(priced, rules)
    book, positions, prices = priced.book, priced.positions, dict(priced.prices)
    names = [model.name for models in (assets.units, assets.stores, book.bids) for model in models]
    named = [*filter(None, names)]
    if names != [one.name for one in positions] or len({*named}) < len(named):
        raise CommitmentError("there must be one position for each unit, store and bid, in this order")
    check_reserves(book.reserves, {*named}, assets.count, rules)
    check_plan(assets, plan)
    if plan != with_positions(plan, positions):
        raise CommitmentError("the plan differs from the positions or the awards")
    if len(prices) < len(priced.prices) or any(one.site not in prices for one in positions):
        raise CommitmentError("the site of each position must have its prices, and only once")
    for site, own in site_prices(book, priced.terms):
        if prices.get(site) != own:
            raise CommitmentError(f"the prices at {site} do not follow from the shadow prices")
    _check_fixed(priced, prices)
    disclosed = {*book.sites}
    for place, block in enumerate(blocks(assets, plan, book, positions, rules)):
        position = block.position
        if position.site not in disclosed and (block.variables or place < len(positions) - len(book.bids)):
            raise CommitmentError(f"{position.name} has a choice, but its site has no factors")
        for problem in (*_broken(block), *_regret(block, prices[position.site], priced.terms)):
            raise CommitmentError(f"{position.name or 'a bid without a name'}: {problem}")
    if part_of(priced) != priced.terms.parts[priced.terms.regions.index(book.region)]:
        raise CommitmentError("the positions and awards do not add up to the region's part of the shared result")


def _check_fixed(priced: Priced, prices: Mapping[str, Sequence[int]]) -> None:
    """Check the bids' least powers in sum, and in their worth. This covers the sites whose factors stay private."""
    book, terms = priced.book, priced.terms
    pairs = zip(book.bids, priced.positions[len(priced.positions) - len(book.bids) :], strict=True)
    own = [(bid, position.site) for bid, position in pairs if not book.is_sale_of_feeder(bid.name)]
    sites = [site for _, site in own]
    for number, cleared in enumerate(terms.intervals):
        least_w, balances = [bid.output(number).min_w for bid, _ in own], terms.networks[cleared.network].balances
        rows_w = [fixed - other for fixed, other in zip(book.fixed_w[number], book.other_w[number], strict=True)]
        by_site = sum(power_w * prices[site][number] for power_w, site in zip(least_w, sites, strict=True))
        by_row = sum(power_w * price for power_w, price in zip(rows_w, cleared.row_prices, strict=True))
        size_w = sum(map(abs, least_w))
        rounding = size_w + (2 + size_w // FACTOR_ONE) * sum(map(abs, cleared.row_prices))
        if abs(sum(least_w) - sum(rows_w[:balances])) > balances or abs(by_site - by_row) > rounding:
            raise CommitmentError(f"interval {number}: the demand or its prices differ from the disclosed sums")


def _broken(block: Block) -> Iterator[str]:
    position, tolerance_w = block.position, block.tolerance_w
    for number, choice in enumerate(block.choices):
        found = choice.fixed_w + block.value(choice.power), block.value(choice.up), block.value(choice.down)
        if found != (position.power_w[number], position.up_w[number], position.down_w[number]) or min(found[1:]) < 0:
            yield f"in interval {number}, its position or its award is outside its offer"
    ranges = [(one.value, one.low, one.high) for one in block.variables]
    for value, low, high in (*ranges, *((block.value(terms), low, high) for terms, low, high in block.constraints)):
        if (low is not None and value < low - tolerance_w) or (high is not None and value > high + tolerance_w):
            yield "it could not deliver its positions and awards"


def _regret(block: Block, prices: Sequence[int], terms: Terms) -> Iterator[str]:
    """Compare the resource's loss at its position with the bound that its duals give for all other positions."""
    loss = [one.cost * ONE for one in block.variables]
    allowed = TOLERANCE_PRICE * sum(one.high - one.low for one in block.variables)
    dearest = max((abs(one.cost) for one in block.variables), default=0)
    for number, choice in enumerate(block.choices if block.variables else ()):
        earned = (prices[number], *(terms.shadow_price(number, side.counts_for) for side in block.sides))
        for price, sold in zip(earned, (choice.power, choice.up, choice.down), strict=True):
            for variable, coefficient in sold:
                loss[variable] -= price * coefficient
        allowed += block.tolerance_w // 10 * (dearest + sum(map(abs, earned)))
    gap = sum(own * one.value for own, one in zip(loss, block.variables, strict=True))
    for row, dual in block.position.duals:
        own, low, high = block.constraints[row] if row < len(block.constraints) else ([], None, None)
        if (side := low if dual > 0 else high) is None:
            yield "it has a shadow price for a limit that it does not have"
            return
        gap -= dual * side * ONE
        for variable, coefficient in own:
            loss[variable] -= dual * coefficient
    gap -= sum(own * (one.low if own > 0 else one.high) for own, one in zip(loss, block.variables, strict=True))
    if gap > allowed * ONE and gap - _gap_near_bounds(block, loss, terms.most_miss_w) > allowed * ONE:
        yield "at these prices, it may earn more with other positions or awards"


def _gap_near_bounds(block: Block, reduced_costs: Sequence[int], most_miss_w: int) -> int:
    """Return the part of a gap that the pricing run explains: the sum of |price| * min(distance, tolerance)."""
    gap = 0
    for cost, (low, high, _, value) in zip(reduced_costs, block.variables, strict=True):
        if cost and (distance_w := value - low if cost > 0 else high - value) > 0:
            grain_w = int(min(MOST_GRAIN_W, most_miss_w, NARROW_SHARE * (high - low)))
            gap += abs(cost) * min(distance_w, max(grain_w, _tolerance_w(low, high, most_miss_w)))
    for row, dual in block.position.duals:
        own, least, most = block.constraints[row]
        side = least if dual > 0 else most
        assert side is not None, "the limit of each shadow price has been checked"
        tolerance_w = 0 if least is None or most is None else _tolerance_w(least, most, most_miss_w)
        tolerance_w = max(tolerance_w, min(MOST_GRAIN_W, most_miss_w))
        gap += min(max(dual * (block.value(own) - side), 0), abs(dual) * tolerance_w) * ONE
    return gap


def _tolerance_w(low_w: int, high_w: int, most_miss_w: int) -> int:
    return int(own_tolerance_w(float(low_w), float(high_w), most_miss_w))


def part_of(priced: Priced) -> Part:
    """Return what a region adds to the shared rows."""
    book, terms, sides, found = priced.book, priced.terms, priced.book.reserves.sides(), []
    place_of = {site: place for place, site in enumerate(book.sites)}
    required = {one.name: one.required_w for one in book.reserves.requirements}
    bids: list[Bid | None] = [*[None] * (len(priced.positions) - len(book.bids)), *book.bids]
    for number, cleared in enumerate(terms.intervals):
        feeds_w, held_w = [*[0] * len(book.sites), *cleared.link_w], {one.name: 0 for one in terms.products}
        for own, bid in zip(priced.positions, bids, strict=True):
            if own.site in place_of:
                feeds_w[place_of[own.site]] += own.power_w[number] - (bid.output(number).min_w if bid else 0)
            for side, award_w in zip(sides.get(own.name, NO_SIDES), (own.up_w, own.down_w), strict=True):
                for name in side.counts_for:
                    held_w[name] += award_w[number]
        rows = book.factors[cleared.network]
        row_w = (
            fixed_w + divide_half_even(sum(factor * w for factor, w in zip(row, feeds_w, strict=True)), FACTOR_ONE)
            for fixed_w, row in zip(book.fixed_w[number], rows, strict=True)
        )
        link_prices = (cleared.price([row[place] for row in rows]) for place in range(len(book.sites), len(feeds_w)))
        required_w = (required[name][number] if name in required else 0 for name in held_w)
        export_w = sum(book.fixed_w[number][: terms.networks[cleared.network].balances])
        for row in rows[: terms.networks[cleared.network].balances]:
            export_w += sum(row[place] * feeds_w[place] for place in place_of.values()) // FACTOR_ONE
        flows = Flows(export_w, tuple(row_w), tuple(link_prices), tuple(required_w), tuple(held_w.values()))
        found.append(summed([flows, *(sale.part[number] for sale in book.feeders)]) if book.feeders else flows)
    return tuple(found)


def _fits(terms: Terms) -> bool:
    count = len(terms.products)
    if not (
        all(0 < one.balances <= len(one.rows) for one in terms.networks)
        and all(one.network < len(terms.networks) for one in terms.intervals)
        and len({one.name for one in terms.products}) == count
        and list(terms.regions) == sorted({*terms.regions})
        and len(terms.regions) == len(terms.parts) > 0
        and len(terms.borders) in (0, len(terms.intervals))
        and all(tuple(region for region, _ in border.worth) == terms.regions for border in terms.borders)
    ):
        return False
    networks = [terms.networks[one.network] for one in terms.intervals]
    sizes = [(len(one.rows), len(one.links), count) for one in networks]
    stated = [(len(one.row_prices), len(one.link_w), len(one.reserve_prices)) for one in terms.intervals]
    return stated == sizes and all(_fits_part(terms, part) for part in terms.parts)


def _fits_part(terms: Terms, part: Part) -> bool:
    count = len(terms.products)
    sizes = [(len(one.row_prices), len(one.link_w), count, count) for one in terms.intervals]
    return [(len(one.row_w), len(one.link_prices), len(one.required_w), len(one.held_w)) for one in part] == sizes


def check_terms(terms: Terms, rules: MarketRules) -> None:
    """Raise CommitmentError unless the regions' parts keep the shared limits, and only limits that bind have a price.

    A balance, a limit or a reserve may be missed only at the price that the rules set for this.
    """
    if not _fits(terms):
        raise CommitmentError("the lists in the shared day-ahead result do not fit together")
    if terms.most_miss_w > rules.most_miss_w:
        raise CommitmentError(f"no bound may count as reached from more than {rules.most_miss_w} W away")
    tolerance_w = TOLERANCE_W * len(terms.parts)
    for number, cleared in enumerate(terms.intervals):
        network, total = terms.networks[cleared.network], terms.total(number)
        limits = [
            (row.name, total.row_w[at], row.min_w, row.max_w, price, missed_price(at >= network.balances, rules))
            for at, (row, price) in enumerate(zip(network.rows, cleared.row_prices, strict=True))
        ]
        for link, power_w, price in zip(network.links, cleared.link_w, total.link_prices, strict=True):
            limits.append((f"link {link.name}", power_w, link.min_w, link.max_w, -price, _ENDLESS))
        reserves = zip(terms.products, total.held_w, total.required_w, cleared.reserve_prices, strict=True)
        for product, held_w, required_w, price in reserves:
            limits.append((f"reserve {product.name}", held_w, required_w, _ENDLESS, price, shortage_price(rules)))
        for name, value_w, low_w, high_w, price, most in limits:
            near_w = max(tolerance_w, _tolerance_w(low_w, high_w, terms.most_miss_w)) if price else tolerance_w
            least_price = most if value_w < low_w - tolerance_w else 0 if value_w < high_w - near_w else -most
            most_price = -most if value_w > high_w + tolerance_w else 0 if value_w > low_w + near_w else most
            if not least_price - TOLERANCE_PRICE <= price <= most_price + TOLERANCE_PRICE:
                raise CommitmentError(f"interval {number}: {name} is missed, or has a price although it does not bind")


def missed_price(is_limit: bool, rules: MarketRules) -> int:
    """Return what it costs to miss a limit, or else a balance."""
    return rules.line_violation_micro_per_mwh if is_limit else rules.value_of_lost_load_micro_per_mwh
