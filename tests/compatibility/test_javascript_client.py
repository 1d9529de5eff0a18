"""The JavaScript client and its types still have the names that a release offered."""

import json
import re

import pytest

from tests.architecture.source_tree import ROOT
from tests.compatibility.releases import list_releases

CLIENT = ROOT / "app_framework" / "studio" / "static" / "embed"


def read_source(name):
    return (CLIENT / name).read_text(encoding="utf-8")


def is_exported(name, source):
    return re.search(rf"^export (async )?(function|class|const|interface|type) {name}\b", source, re.MULTILINE)


def has_member(owner, member, types):
    """Return whether an interface or a class declares a member, or inherits it."""
    declared = re.search(rf"^(?:export )?(?:interface|class) {owner}\b(.*) \{{\n((?:.*\n)*?)\}}", types, re.MULTILINE)
    if declared is None:
        return False
    if re.search(rf'^  "?{re.escape(member)}"?\??[:(<]', declared[2], re.MULTILINE):
        return True
    parent = re.search(r"(?:^|>) extends (\w+)", declared[1])
    return parent is not None and has_member(parent[1], member, types)


def is_declared(name, types):
    owner, _, member = name.partition(".")
    return is_exported(owner, types) and (not member or has_member(owner, member, types))


def is_implemented(name, script):
    if method := name.partition("connect().")[2]:
        return re.search(rf"^    (async )?{method}[:(,]", script, re.MULTILINE)
    return is_exported(name, script)


@pytest.mark.parametrize("release", list_releases("0.10.0"), ids=lambda path: path.name)
@pytest.mark.parametrize(("file", "is_offered"), [("client.js", is_implemented), ("client.d.ts", is_declared)])
def test_every_released_name_is_still_there(release, file, is_offered):
    released = json.loads((release / "client.json").read_text(encoding="utf-8"))[file]
    source = read_source(file)
    absent = ["Client.unknown", "connect().unknown", "unknown"]

    assert [name for name in [*released, *absent] if not is_offered(name, source)] == absent
