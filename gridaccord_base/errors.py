"""The base class of GridAccord's errors."""


class GridAccordError(Exception):
    """Input was refused, or a check failed. The message names the cause and, if there is one, the remedy."""
