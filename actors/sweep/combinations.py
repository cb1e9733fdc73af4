"""An old path, for tools that look for files. Imports find it through `gridaccord_base.moved`."""

from gridaccord.sweep.combinations import *  # noqa: F403
