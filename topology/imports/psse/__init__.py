"""Reads PSS/E RAW files of the versions 32 to 36.

The libraries that parse this format drop records without a word, or lack some of these versions. So none is used.

layouts       the sections and fields of each version, and what is known about them
records       splits a file into records
network       the buses that a file's records refer to
transformers  transformers with two and three windings, and their tables of impedance
converters    DC lines and FACTS devices
substations   finds buses that open switches have split
reading       builds the case
"""

from topology.imports.psse.reading import read_psse

__all__ = ["read_psse"]
