"""`af security`: hashes and secrets that can be put where they belong as they are."""

from __future__ import annotations

import asyncio
import os
import pty
import re
import subprocess
import sys
from pathlib import Path

import pytest

from app_framework.security import PasswordHash, Token, UnauthenticatedError
from app_framework.security.credentials import Credentials
from app_framework.security.password import QUICK
from app_framework.security.secret import ClusterSecret
from tests.cli.conftest import Af
from tests.olap.access.ruled_shop import EU, MODEL, RULES, opened


@pytest.fixture(autouse=True)
def _hashes_are_quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Those for `security.users` take half a second each."""
    monkeypatch.setattr(PasswordHash.of.__func__, "__defaults__", (QUICK,))  # type: ignore[attr-defined]


@pytest.mark.slow
@pytest.mark.parametrize("line", ["open sesame\n", "open sesame", "open sesame\r\n", "open sesame\nmore"])
def test_a_password_is_read_from_standard_input(af: Af, line: str) -> None:
    """One line in, one line out, which goes into `security.users` as it is."""
    done = af("security", "hash", input=line)
    assert done.exit_code == 0
    assert PasswordHash.parse(done.stdout).matches("open sesame")
    assert "sesame" not in done.output


def test_the_same_password_never_has_the_same_hash(af: Af) -> None:
    """Each has a salt of its own."""
    assert af("security", "hash", input="x").stdout != af("security", "hash", input="x").stdout


@pytest.mark.parametrize(("line", "told"), [("", "it is empty"), ("x" * 1025, "it has more than 1024 bytes")])
def test_what_cannot_be_a_password_is_refused(af: Af, line: str, told: str) -> None:
    """With the reason, and without a traceback."""
    done = af("security", "hash", input=line)
    assert (done.exit_code, done.stdout) == (1, "")
    assert f"That cannot be a password: {told}." in done.stderr


@pytest.mark.slow
def test_at_a_terminal_the_password_is_not_shown() -> None:
    """It is asked for twice, on standard error, so that the hash alone can go into a file."""
    ours, theirs = pty.openpty()
    command = [sys.executable, "-m", "app_framework", "security", "hash"]
    with subprocess.Popen(command, stdin=theirs, stdout=subprocess.PIPE, stderr=theirs) as process:
        os.close(theirs)
        seen = b""
        for question in (b"Password: ", b"Repeat for confirmation: "):
            while not seen.endswith(question):
                seen += os.read(ours, 1024)
            os.write(ours, b"open sesame\n")
        assert process.stdout is not None
        kept = process.stdout.read().decode()
    os.close(ours)
    assert PasswordHash.parse(kept).matches("open sesame")
    assert b"sesame" not in seen


def test_a_secret_will_do_for_a_token_and_for_a_cluster(af: Af) -> None:
    """Random, long enough, and of characters that need no quotes."""
    first, second = (af("security", "secret").stdout.strip() for _ in range(2))
    assert first != second
    assert ClusterSecret(first) != ClusterSecret(second)
    assert all(each.isalnum() or each in "-_" for each in first)


@pytest.mark.slow
def test_cube_rules_are_explained(af: Af, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """To administrators, who see what the users of some groups see, also if the cube does not exist for themselves."""
    monkeypatch.setenv("AF_PASSWORD", "eve-pass-1234")
    with opened(tmp_path / "shop", EU, MODEL + RULES).run() as context:
        node = ("--url", context.addresses["http"], "--user", "eve")
        seen = af("security", "explain", "sales", "--groups", "a,sales", "--attribute", "regions=EU", *node)
        nothing = af("security", "explain", "sales", "--groups", "guests", *node)
        unknown = af("security", "explain", "sale", *node)
    lines = [re.sub(" +", " ", line) for line in seen.stdout.splitlines()]
    assert lines[0] == 'rows region: ["EU"]'
    assert "hidden customer, buyer, margin, profit, latest" in lines  # three of them use the others
    assert "decides" in seen.stdout
    assert "the cube does not exist for this user" in nothing.stdout
    assert "Did you mean: sales?" in unknown.stderr


def test_a_token_can_be_configured_as_its_hash(af: Af) -> None:
    """A short one is refused, because somebody could find it from the hash."""
    token = af("security", "secret").stdout.strip()
    hashed = af("security", "hash", "--token", input=f"{token}\n").stdout.strip()
    known = Credentials(tokens=[Token("ci", hashed, ("reader",))])
    assert asyncio.run(known.authenticate(f"Bearer {token}".encode())).name == "ci"
    with pytest.raises(UnauthenticatedError):
        asyncio.run(known.authenticate(f"Bearer {hashed}".encode()))
    known.close()
    short = af("security", "hash", "--token", input="twenty-characters-xx\n")
    assert "A token of 20 characters could be guessed from its hash." in short.stderr
