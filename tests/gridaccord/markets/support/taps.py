"""The case of a tap changer that keeps its position."""

from pathlib import Path

MEMORY = Path(__file__).parent / "tap_cases" / "tap_memory"
