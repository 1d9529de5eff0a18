"""The settings of Sphinx for the manual's site."""

from __future__ import annotations

from pygments.lexers.special import TextLexer
from sphinx.application import Sphinx

from app_framework import __version__
from docs.sphinx.constructors import hide_arguments, hide_signature
from docs.sphinx.python_pages import convert_docstring
from docs.sphinx.search_weights import add_search_weights

project = "app-framework"
release = __version__
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon"]

myst_heading_anchors = 4
myst_enable_extensions = ["html_image"]
smartquotes = False
suppress_warnings = ["misc.highlighting_failure", "ref.python"]  # examples leave parts out; members share names

default_role = "literal"
add_module_names = False
autodoc_member_order = "bysource"
autodoc_preserve_defaults = True
autodoc_use_type_comments = False
autodoc_default_options = {"exclude-members": "model_config, model_post_init"}
maximum_signature_line_length = 100
napoleon_numpy_docstring = False
napoleon_use_ivar = True
python_use_unqualified_type_names = True
toc_object_entries_show_parents = "hide"

html_theme = "furo"
html_title = project
html_copy_source = html_show_copyright = html_domain_indices = html_use_index = False
html_static_path = ["static"]
html_show_search_summary = False  # a page on disk cannot fetch others
html_theme_options = {
    f"{theme}_css_variables": {f"color-brand-{use}": accent for use in ("primary", "content", "visited")}
    for theme, accent in (("light", "#0b5fb0"), ("dark", "#79b6f5"))
}


def setup(app: Sphinx) -> None:
    app.add_lexer("csv", TextLexer)
    app.connect("autodoc-process-docstring", convert_docstring, priority=100)  # before Napoleon
    app.connect("autodoc-process-docstring", hide_arguments, priority=99)
    app.connect("autodoc-process-signature", hide_signature)
    app.connect("html-page-context", add_search_weights)
