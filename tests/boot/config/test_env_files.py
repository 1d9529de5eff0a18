"""Files with environment variables: read when they are named, below the variables of the process."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.boot.config.env_files import EnvFile
from tests.boot.config.conftest import ConfigFolder


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("X=ana", "ana"),
        ("export X = ana", "ana"),
        ("X=ana   # a comment", "ana"),
        ("X=a#b", "a#b"),
        ("X=# nothing", ""),
        ("X='pa$$ #1 ${Y} \\n'  # a comment", "pa$$ #1 ${Y} \\n"),
        ("X='it\\'s'", "it's"),
        ("X='C:\\data\\'", "C:\\data\\"),
        ('X="a \\"b\\"\\n${Y}"', 'a "b"\nyes'),
        (r"X='\\server\a'", r"\\server\a"),
        (r'X="C:\files\bin\\"', "C:\\files\\bin\\"),
        ("X='C:\\data\\'\nZ='1'", "C:\\data\\"),
        ('X="one\ntwo"', "one\ntwo"),
        ("X=${Y}/${NOTHING:-no}", "yes/no"),
        ("X=old\nX=new", "new"),
        ('X={"a": 1}', '{"a": 1}'),
        ("X=größe\r\nZ=1\r\n", "größe"),
        ("\ufeffX=1", "1"),
    ],
)
def test_values_are_read_as_people_write_them(folder: ConfigFolder, line: str, value: str) -> None:
    folder.write(".env", f"{line}\n")
    folder.write("application.yml", "server: {host: '${X}'}")
    environment = folder.load(environ={"APP_ENV_FILE": ".env", "Y": "yes"})
    environment.check()
    assert environment.get("server.host") == value


def test_the_process_wins_over_the_file_and_the_file_over_yaml(folder: ConfigFolder) -> None:
    folder.write("application.yml", "server: {port: 1, host: yaml}")
    folder.write("a.env", "\nAPP_SERVER_PORT=2\nAPP_SERVER_HOST=a\nAPP_PROFILES_ACTIVE=dev")
    folder.write("b.env", "APP_SERVER_HOST=b")
    environment = folder.load(environ={"APP_SERVER_PORT": "3"}, arguments=["--app.env-file=a.env,b.env"])
    shown = [(each.value, str(each.origin)) for each in environment.explain("server.port")]
    assert shown[:3] == [(3, "environment variable APP_SERVER_PORT"), (2, "a.env:2"), (1, "application.yml:1:16")]
    assert [str(each.origin) for each in environment.explain("server.host")][:2] == ["b.env:1", "a.env:3"]
    assert environment.active_profiles == ("dev",)


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("A=1\nPASSWORD hunter2", ".env:2: the line is not a variable"),
        ("A=1\r\n\r\n# a comment\r\n\r\nPASSWORD:hunter2", ".env:5: the line is not a variable"),
        ("PASSWORD='hunter2", ".env:1: the quote opened with ' is not closed"),
        ("PASSWORD='hunter2' x", ".env:1: nothing but a comment may follow the closing '"),
        ("\nAPP_SERVER_PROT=1", ".env:2: no property has the name APP_SERVER_PROT. Did you mean: APP_SERVER_PORT"),
    ],
)
def test_errors_name_the_line_and_show_no_secret(folder: ConfigFolder, text: str, told: str) -> None:
    folder.write(".env", text)
    (problem,) = folder.problems(environ={"APP_ENV_FILE": ".env"})
    assert problem == told
    assert "hunter2" not in problem


def test_a_missing_file_is_an_error_unless_it_is_optional(folder: ConfigFolder) -> None:
    folder.write("prod.env", "")
    (problem,) = folder.problems(arguments=["--app.env-file=prd.env"])
    assert problem == "command line: there is no file prd.env. Did you mean: prod.env"
    assert folder.problems(arguments=["--app.env-file=optional:prd.env"]) == []


def test_a_file_cannot_be_named_in_yaml(folder: ConfigFolder) -> None:
    folder.write("application.yml", "app: {env-file: .env}")
    (problem,) = folder.problems()
    assert problem.startswith("application.yml:1:7: app.env-file has no effect in a file")


@pytest.mark.slow
def test_a_long_file_is_read_in_one_pass() -> None:
    """Counting the lines again for each variable, or looking for a comment after each space, took minutes."""
    file = EnvFile(".env")
    file.add("A=x\n" * 50_000 + f"B=x{' ' * 50_000}y # comment", Path(".env"), {})
    assert (file.values["A"], file.values["B"].split()) == ("x", ["x", "y"])
    assert file.origins["B"].line == 50_001
