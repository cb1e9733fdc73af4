"""An old path, for tools that look for files. Imports find it through `gridaccord_base.moved`."""

from gridaccord.study.output import *  # noqa: F403
