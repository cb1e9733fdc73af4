"""Encrypts the start of the first round with the region's secret, for the region's vote of round 0.

The start has private flows and prices. It is on the hub's chain all the same, so that a validator that restarts, or has
missed the rehearsal, needs nothing but the chains. AES-SIV takes no nonce, so all leaders get the same bytes.
"""

from __future__ import annotations

import hmac

import numpy as np
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from coordinator.interval.statements.topics import Topic
from coordinator.market.coupling.interval_state import Start
from coordinator.market.coupling.wire import expect
from coordinator.market.errors import ProtocolError
from topology.regions import RegionGrid


def sealed(start: Start, secret: bytes, vote: Topic) -> bytes:
    return _cipher(secret).encrypt(np.concatenate(start).astype(">i8").tobytes(), [vote.encode()])


def unsealed(data: bytes, secret: bytes, vote: Topic, grid: RegionGrid, ties: int) -> Start:
    """Return the start in the vote of a region, given the number of all tie-lines. Raises ProtocolError."""
    try:
        plain = _cipher(secret).decrypt(data, [vote.encode()])
    except InvalidTag:
        raise ProtocolError(grid.index, "its vote of round 0 is sealed with another secret") from None
    sites = len(grid.network.site_ids)
    ends = np.cumsum([grid.network.branch_count + ties, sites, sites, sites])
    expect(len(plain) == 8 * ends.item(-1), grid.index, "its vote of round 0 belongs to another grid")
    return Start(*np.split(np.frombuffer(plain, dtype=">i8").astype(np.int64), ends[:-1]))


def _cipher(secret: bytes) -> AESSIV:
    return AESSIV(hmac.digest(secret, b"gridaccord/v1/interval/start", "sha512"))
