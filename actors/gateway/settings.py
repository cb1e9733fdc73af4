"""An old path, for tools that look for files. Imports find it through `gridaccord_base.moved`."""

from gridaccord.gateway.settings import *  # noqa: F403
