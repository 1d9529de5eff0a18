"""The weight of each word on each page (BM25), by which `static/ranking.js` orders the results of a search."""

from __future__ import annotations

import json
import math
import re
from collections import Counter, defaultdict
from functools import cache

from docutils import nodes
from sphinx.application import Sphinx
from sphinx.search.en import SearchEnglish

SATURATION = 3.0
HEADING, TITLE = 4, 12
"""How many occurrences a word in a heading or in the title of a page counts for."""
SHARES = {"decisions/|internals/|project/|index$|.*upgrade": 0.5, "reference/python/": 0.6, "reference/": 0.9}
"""Guides come first."""

_stem = cache(SearchEnglish({}).stem)


def add_search_weights(app: Sphinx, page: str, *_: object) -> None:
    """Add the weights to the search page, which cannot fetch a file when it is opened from disk."""
    if page != "search":
        return
    names = sorted(app.env.found_docs)
    counts = [_count_words(app.env.get_doctree(name)) for name in names]
    average = sum(each.total() for each in counts) / len(counts)
    pages_with = Counter(word for each in counts for word in each)
    words = defaultdict(list)
    for number, (name, counted) in enumerate(zip(names, counts, strict=True)):
        share = next((share for pattern, share in SHARES.items() if re.match(pattern, name)), 1.0)
        damping = SATURATION * (0.4 + 0.6 * counted.total() / average)
        for word, count in counted.items():
            rarity = math.log(1 + len(names) / pages_with[word])
            words[word].append((number, math.ceil(100 * share * rarity * count / (count + damping))))
    weights = {"pages": [(name, app.env.titles[name].astext()) for name in names], "words": words}
    body = json.dumps(weights, separators=(",", ":")).replace("<", r"\u003c")
    app.add_js_file(None, body=body, type="application/json", id="search-weights")
    app.add_js_file("ranking.js")


def _count_words(page: nodes.document) -> Counter[str]:
    headings = [each.astext() for each in page.findall(nodes.title)]
    text = " ".join([page.astext(), *headings * HEADING, *headings[:1] * TITLE])
    return Counter(map(_stem, re.findall(r"\w+", text.lower())))
