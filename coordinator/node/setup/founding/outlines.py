"""The public facts about regions, for a validator of the hub that has no seat there.

Such a validator must register the regions, but must not see their genesis documents. It has the file
`chains/<hub>/regions.json` instead.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

from pydantic import Field, ValidationError

from coordinator.escrow.chain.handlers import NewRegion
from coordinator.escrow.chain.registration import Registration
from coordinator.node.setup.home import Key
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.settings import Strict
from gridaccord_base.stamps import Format, FormatError

OUTLINES = "regions.json"
_FORMAT = Format("regions")


class RegionOutline(Strict):
    """All that a hub needs to register a region."""

    region: str
    chain_id: Annotated[str, Field(pattern="^([0-9a-f]{64})?$")]
    """The id is a hash over private data. If it is empty, the node asks the region's validators."""
    epoch_length: int
    validators: tuple[Key, ...]
    limits: dict[str, int]
    openers: tuple[str, ...]

    def registration(self, chain_id: bytes) -> Registration:
        """Return the same registration that the region's genesis document gives."""
        keys = tuple(map(bytes.fromhex, self.validators))
        limits = tuple(sorted(self.limits.items()))
        region = NewRegion(self.region, chain_id, self.epoch_length, keys, limits, self.openers)
        return Registration(self.region, chain_id, region.encode())


def encode_outlines(outlines: Sequence[RegionOutline]) -> bytes:
    return json_text(_FORMAT.stamped({"regions": [one.model_dump() for one in outlines]}), indent=1).encode() + b"\n"


def read_outlines(hub: Path) -> tuple[RegionOutline, ...]:
    """Return the outlines in a hub's folder, if it has any. Raises ConfigurationError."""
    path = hub / OUTLINES
    try:
        return tuple(map(RegionOutline.model_validate, _FORMAT.read_json(path)["regions"])) if path.exists() else ()
    except FormatError as error:
        raise ConfigurationError(str(error)) from None
    except ValidationError, LookupError, TypeError:
        raise ConfigurationError(f"{path}: is damaged; restore it from a backup") from None
