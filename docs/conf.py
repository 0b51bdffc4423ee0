"""Sphinx configuration for the HTML manual and the man pages."""

import sys
from pathlib import Path

from corosyncctl.commands.install import COMMANDS
from corosyncd import VERSION

sys.path.insert(0, str(Path(__file__).parents[1]))

project = "corosyncd"
release = VERSION
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinxarg.ext", "docs.directives", "docs.json_reference"]
myst_enable_extensions = ["deflist"]
myst_heading_anchors = 4
highlight_language = "none"
smartquotes = False  # It would turn --option into a dash.
sphinxarg_full_subcommand_name = True

autodoc_default_options = {"members": True, "undoc-members": True}
autodoc_member_order = "bysource"
autodoc_preserve_defaults = True
autoclass_content = "both"
maximum_signature_line_length = 100
toc_object_entries_show_parents = "hide"

html_theme = "furo"
html_title = f"corosyncd {VERSION} manual"
html_show_copyright = False
html_copy_source = False
html_static_path = ["manual.css"]
html_css_files = ["manual.css"]

today = " "  # The man pages are committed, so they must not depend on the build date.
man_pages = [
    ("reference/settings", "corosync.yaml", "corosyncd configuration file", "", 5),
    *((f"reference/commands/{name}", name, summary, "", 8) for name, summary in COMMANDS.items() if name != "corosync"),
]
