"""The settings of the documentation's site. `make docs` builds it."""

from __future__ import annotations

import sys
from importlib.metadata import version as installed_version
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

project = "GridAccord"
version = release = installed_version("gridaccord")
project_copyright = "the authors of GridAccord, Apache License 2.0"

extensions = ["myst_parser", "docs.extension"]
exclude_patterns = ["extension", "generators"]
myst_enable_extensions = ["dollarmath"]
myst_heading_anchors = 4

html_theme = "furo"
html_title = "GridAccord"
html_static_path = ["site.css"]
html_css_files = ["site.css"]
html_copy_source = False
html_show_sphinx = False
