"""The file of refusals, and the table of the manual that is generated from it."""

from __future__ import annotations

import re
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

import yaml

from app_framework.errors import UserError

FILE = Path(__file__).with_suffix(".yml")
REFERENCE = Path(__file__).parents[3] / "docs/reference/queries.md"
OUTPUT_WORDS = {
    "any": "",
    "drillthrough": "drillthrough",
    "members": "members",
    "continuous query": "follow",
    "`POST /sql`": "/sql",
    "MCP": "MCP",
}
"""The reference's words for outputs, each with a part of their names in `OUTPUTS`."""
CUBE_WORDS = {
    "plain": "any",
    "whole": "cube with `parts`",
    "query_cube": "query cube",
    "placed": "placed cube",
    "postgresql": "PostgreSQL",
    "clickhouse": "ClickHouse",
}
"""The reference's words for the kinds that get the model with every key."""
INTERNAL = re.compile(r"""[`'"]#|'(value|rows) (before|after)'|Traceback|Binder Error|psycopg|report this bug""")
OBJECTED = re.compile(r"(?:[Ll]eave(?: out)?|Remove) `([\w-]+)`")
ANY_MEASURE = "any measure"
HEAD = "| cube | output | refused | the error says |\n| --- | --- | --- | --- |\n"


@dataclass(frozen=True)
class FieldRefusal:
    """A field of requests that a family of cubes refuses in an output."""

    cube: str
    output: str
    field: str
    says: str
    instead: str
    example: list
    case: str = ""  # when the field is refused, if not always

    def fits(self, family, output, error):
        return self.cube in ("any", family) and OUTPUT_WORDS[self.output] in output and self.says in str(error)


def is_clear(error, request):
    """Return whether an error is a refusal without internal names that objects to no field that the request lacks."""
    text = str(error)
    return isinstance(error, UserError) and not INTERNAL.search(text) and {*OBJECTED.findall(text)} <= request.keys()


def read_file():
    return yaml.safe_load(FILE.read_text(encoding="utf-8"))


def read_field_refusals():
    return [FieldRefusal(**row) for row in read_file()["fields"]]


def write_file(kind, refusals):
    """Return the text of the file with other refusals of a kind. Each is an output, a feature and a message."""
    features = defaultdict(lambda: defaultdict(list))
    for output, feature, says in sorted(refusals):
        features[output][says].append(feature)
    recorded = read_file()["model"] | {kind: {output: {**messages} for output, messages in features.items()}}
    by_hand = FILE.read_text(encoding="utf-8").partition("\nmodel:")[0]
    return f"{by_hand}\n" + yaml.safe_dump({"model": recorded}, allow_unicode=True, width=1_000)


def write_reference():
    """Return the page of the manual with the table of the present file."""
    before, _, rest = REFERENCE.read_text(encoding="utf-8").partition(HEAD)
    after = re.sub(r"\A(\|.*\n)*", "", rest)
    assert after, "the page has lost its table"
    rows = [
        (each.cube, each.output, f"the field `{each.field}`{each.case}", f'"{each.says}". {each.instead}')
        for each in read_field_refusals()
    ]
    cubes = defaultdict(list)
    recorded = read_file()["model"]
    for kind, cube in CUBE_WORDS.items():
        for output, messages in recorded.get(kind, {}).items():
            for says, features in messages.items():
                refused = ANY_MEASURE if ANY_MEASURE in features else ", ".join(features)
                cubes[output, refused, f'"{says}"'].append(cube)
    rows += [(", ".join(names), *row) for row, names in cubes.items()]
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |\n" for row in rows]
    return f"{before}{HEAD}{''.join(lines)}{after}"
