"""The verification of a run or a node from its ledgers alone.

verdict              the results of checks
audits               audits of all ledgers, in several processes
ledgers              are the ledgers valid, and do the copies agree?
completeness         do the ledgers hold every interval, offer and bill of the run?
meter_rules          recomputes a meter's energy from its readings and its log, by the documented rules
bill_rules           recomputes a resource's metered energy and bill, by the documented rules
transfer_rules       recomputes the payments between regions, by the documented rules
room                 do responders get the rent of the room that they have not sold a day ahead?
lines                does the dispatch survive outages, produce its losses, and keep its voltages?
slope_rounding       how far the marginal losses in schedules can miss the prices
market               are the outcomes feasible, optimal and priced correctly?
market_days          runs these checks day by day, so that the days can be tasks
feeders              do bidding feeders divide their instructions feasibly, and within their gaps?
stuck_rules          recomputes the energy of stuck registers, by the documented rules
contract_rules       recomputes the payments of contracts, by the documented rules
grant_rules          divides the energy of meters among contracts again
sheet_rules          settles a hub's sheet again, by the documented rules
declaration_rules    computes a region's line on a sheet from its bills, by the documented rules
registers            meter readings, as they were known at any block
energy               does the energy in bills follow from the readings?
metered_balance      does the metered energy of each connected grid add up?
economy              do contracts, certificates and shipments follow from the transactions?
pools                do the regions state their shared charges, and does the hub even them out?
plans/               do units keep their limits, and are positions and side payments right?
suspension_prices    do the schedules have the suspension price, and the price of lost load only in real scarcity?
declarations         do the regions declare what they billed, and book the hub's results?
hub_money            do the hub's results follow from the agreement and the declarations, and are they paid?
exchange_before_v10  recomputes the payments for metered exchange in intervals without a sheet
payments_before_v10  recomputes the payments for suspensions and deviations in intervals without a sheet
region_money         do a region's bills, shared sums and contracts follow from its own ledger?
feeder_money         do feeders' books fit their accounts in their parents, and do payments arrive in full?
money                is everything paid for, and do payments sum to zero?
chain_tasks          all work that needs only the folder of one chain
examination          gives each chain to a task, and merges the results
seams                does each part of a run begin where the part before has ended?
verification         all checks
security             the overloads after every outage, secured or not; no part of the verdict
ac                   voltages, loadings and losses in an AC power flow; needs the case, and is no part of the verdict
"""
