"""A suggested command can be pasted into a shell, whatever the names in it are."""

from __future__ import annotations

import json
import shlex
from pathlib import Path
from unittest.mock import Mock

import pytest

from app_framework._internal.system import terminal
from app_framework.cli.opened_files import summary
from app_framework.database.model.schema import Reference
from tests.inference.conftest import open_files, write
from tests.studio.scripts import run_scripts

WORDS = ["plain", "", "Customer ID", 'a."b c" -> d', "it's", "a,b;c", "C:\\my data\\", 'a\\"b', "x&y|z"]


def split_for_windows(line: str) -> list[str]:
    """Split a line by the rules of Microsoft's C runtime. The command prompt must see no operator outside quotes."""
    assert not {*"&|<>^"} & {*"".join(line.split('"')[::2])}
    words = [""]
    is_quoted = False
    while line:
        slashes = len(line) - len(line.lstrip("\\"))
        if slashes and line[slashes : slashes + 1] == '"':
            words[-1] += "\\" * (slashes // 2) + '"' * (slashes % 2)
            line = line[slashes + slashes % 2 :]
        elif is_quoted and line.startswith('""'):
            words[-1] += '"'
            line = line[2:]
        else:
            if line[0] == '"':
                is_quoted = not is_quoted
            elif line[0] == " " and not is_quoted:
                words.append("")
            else:
                words[-1] += line[0]
            line = line[1:]
    return words


@pytest.mark.parametrize("platform", ["linux", "win32"])
def test_every_word_arrives_as_one_argument(platform: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(terminal, "sys", Mock(platform=platform))
    split = split_for_windows if platform == "win32" else shlex.split
    assert split(terminal.join_command(WORDS)) == WORDS


@pytest.mark.slow
def test_the_advised_join_ends_its_line_and_can_be_pasted(tmp_path: Path) -> None:
    orders = write(tmp_path / "orders.csv", {"Customer ID": [f"C{row % 40}" for row in range(160)]})
    vips = write(tmp_path / "vips.csv", {"Customer ID": [f"C{row}" for row in range(8)], "tier": [*"ab"] * 4})
    line = next(line for line in summary(open_files(orders, vips)).splitlines() if "--reference" in line)
    _, join = shlex.split(line[line.index("--reference") :])
    assert Reference.parse(join).source_columns == ("Customer ID",)


@pytest.mark.slow
def test_the_command_of_a_pivot_table_has_its_query() -> None:
    query = {"levels": [*WORDS, "%PATH% $HOME `id`!"]}
    url = "http://[::1]:8080/cubes/it's/query"
    with run_scripts("pivot/query/query_dialog") as evaluate:
        posix, windows = evaluate("[false, true].map((flag) => writeCurl(url, query, flag))", url=url, query=query)
    assert not {*"%$`!"} & {*windows}
    for words in (shlex.split(posix), split_for_windows(windows)):
        assert [*words[1:3], json.loads(words[3])] == [url, "-d", query]
