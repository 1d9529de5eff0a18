"""Plain passwords of the configuration are hashed when they are used, and otherwise behave like their hashes."""

import hashlib
from unittest import mock

import pytest

from app_framework import Application
from app_framework.security.password import QUICK, PasswordHash, PlainPassword
from app_framework.testing import Client, ContextRunner

SALT = b"0123456789abcdef"


@pytest.mark.slow
def test_a_start_hashes_no_password_and_each_login_hashes_one() -> None:
    """An attempt with a known name must not take longer than one with an unknown name, even the first."""
    users = {name: {"password": f"the password of {name}", "roles": ["reader"]} for name in ("ana", "bob")}
    runner = ContextRunner.of(Application("shop")).properties({"server.enabled": False, "security.users": users})
    with mock.patch.object(hashlib, "scrypt", wraps=hashlib.scrypt) as scrypt, runner.run() as context:
        assert scrypt.call_count == 0
        for count, (name, status) in enumerate([("bob", 401), ("nobody", 401), ("ana", 200)], start=1):
            assert Client(context, auth=(name, "the password of ana")).get("/cubes").status_code == status
            assert scrypt.call_count == count


@pytest.mark.promise
@pytest.mark.parametrize("attempt", ["open sesame", "open barley", "open sesame\0", ""])
def test_a_plain_password_matches_and_ends_sessions_like_its_hash(attempt: str) -> None:
    """Sessions depend on the text, so it must be that of other nodes, whatever was tried here."""
    plain = PlainPassword("open sesame", SALT)
    assert plain.matches(attempt) == (attempt == "open sesame")
    assert str(plain) == str(PasswordHash.of("open sesame", QUICK, salt=SALT))
    assert "sesame" not in repr(plain)
