"""Collects the history and the tables of a run from its ledgers.

record     reads the history of a run
own_flows  the flows in one region, for an organization that lacks the ledgers of others
own_rows   the rows of prices and flows that such an organization knows
feeder_rows  the rows about feeders that bid in their parents
with_feeders  the record on the whole grid, with these feeders as regions
link_rows  the flows on controllable links
figure_rows  the figures of a run
rows       builds all tables and writes them
"""

from gridaccord.results.collect.record import MANIFEST, RunRecord, complete_manifest
from gridaccord.results.collect.rows import write_record

__all__ = ["MANIFEST", "RunRecord", "complete_manifest", "write_record"]
