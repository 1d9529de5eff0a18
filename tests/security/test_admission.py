"""The functions that admit a request or a login, and that end a connection whose login is over."""

import asyncio
import hashlib
import hmac
from dataclasses import replace
from types import SimpleNamespace

import pytest

from app_framework.errors import ServiceUnavailableError
from app_framework.security import (
    AccessRule,
    ForbiddenError,
    PasswordHash,
    Principal,
    Token,
    UnauthenticatedError,
    User,
    ViewerTokens,
    login_watch,
)
from app_framework.security.access_rule import ANYONE
from app_framework.security.access_rules import AccessRules
from app_framework.security.authorization import Authorization
from app_framework.security.credentials import Credentials, hash_token
from app_framework.security.cube_rules import CubeRule, CubeRules
from app_framework.security.data_use import DataDeclarations, DataUse
from app_framework.security.password import PASSWORD_BYTES_MAX, Cost
from app_framework.security.protected_data import ProtectedData
from app_framework.security.scram import ITERATIONS, SALT, ScramProof, ScramVerifier
from app_framework.security.secret import ClusterSecret
from app_framework.security.sessions import PROGRAM, admit
from app_framework.testing.virtual_time import run_virtually

pytestmark = pytest.mark.promise
ANA = Principal.of("ana", ["reader"], ["sales"])
CHEAP = Cost(2, 1, 1)
TOKEN = "0123456789abcdef"
BEARER = f"Bearer {TOKEN}".encode()


@pytest.mark.parametrize(
    ("path", "credentials", "cookies", "outcome"),
    [
        ("/open", None, None, None),
        ("/open", BEARER, None, "ci"),
        ("/open", b"Bearer wrong", None, UnauthenticatedError),
        ("/cubes", None, None, UnauthenticatedError),
        ("/cubes", None, b"ended", UnauthenticatedError),
        ("/cubes", None, b"open", "ana"),
        ("/cubes", PROGRAM + b"open", None, "ana"),
        ("/cubes", BEARER, b"open", "ci"),
        ("/cubes", b"Bearer wrong", b"open", UnauthenticatedError),
        ("/backups", BEARER, None, ForbiddenError),
        ("/team", None, None, UnauthenticatedError),
        ("/team", BEARER, None, ForbiddenError),
        ("/team", None, b"open", "ana"),
        ("/export", None, None, UnauthenticatedError),
        ("/export", BEARER, None, ForbiddenError),
        ("/export", None, b"open", "ana"),
    ],
)
def test_a_request_needs_credentials_or_a_session_with_the_rights_for_its_path(path, credentials, cookies, outcome):
    """`/team` needs a group, and `/export` has the data of a cube that only this group may read."""
    rules = [AccessRule("/team", ANYONE, groups=ANA.groups), AccessRule("/open", ANYONE), AccessRule("/export", ANYONE)]
    declarations = DataDeclarations([{DataUse.READS_EVERYTHING: ["GET /export"]}])
    protected = ProtectedData(CubeRules([CubeRule("sales", ANA.groups)]), lambda cube: (), (), declarations)
    doors = AccessRules(rules, protected=protected)
    authorization = Authorization(Credentials(tokens=[Token("ci", hash_token(TOKEN), ("reader",))]), doors)
    sessions = SimpleNamespace(identify=lambda proof: asyncio.sleep(0, ANA if proof.endswith(b"open") else None))

    def send():
        return run_virtually(admit, authorization, sessions, "GET", path, credentials, cookies)

    if isinstance(outcome, type):
        with pytest.raises(outcome):
            send()
    else:
        assert getattr(send(), "name", None) == outcome


def test_without_sessions_a_cookie_is_no_login():
    authorization = Authorization(Credentials(tokens=[Token("ci", hash_token(TOKEN), ("reader",))]))
    assert run_virtually(admit, authorization, None, "GET", "/cubes", BEARER, b"open").name == "ci"
    with pytest.raises(UnauthenticatedError):
        run_virtually(admit, authorization, None, "GET", "/cubes", None, b"open")


def prove(secret):
    """Return the proof of a client, as RFC 5802 describes it."""
    client_key = hmac.digest(hashlib.pbkdf2_hmac("sha256", secret.encode(), SALT, ITERATIONS), b"Client Key", "sha256")
    signature = hmac.digest(hashlib.sha256(client_key).digest(), b"transcript", "sha256")
    return ScramProof(b"transcript", bytes(a ^ b for a, b in zip(client_key, signature, strict=True)))


def test_a_scram_proof_needs_the_secret_and_not_its_hash():
    users = [User(name, PasswordHash.of(name, CHEAP), ("reader",), scram=ScramVerifier.of(name)) for name in "ab"]
    tokens = [Token("ci", TOKEN, ("reader",)), Token("old", hash_token("another"), ("admin",))]
    known = Credentials(users, tokens)

    async def main():
        assert (await known.authenticate_proof("a", prove("a")))[0].name == "a"
        assert (await known.authenticate_proof("a", prove(TOKEN)))[0].name == "ci"
        for name, secret in [("a", "b"), ("nobody", "a"), ("old", hash_token("another"))]:
            with pytest.raises(UnauthenticatedError):
                await known.authenticate_proof(name, prove(secret))

    try:
        asyncio.run(main())
    finally:
        known.close()
    assert [known.offers_scram(name) for name in ("a", "ci", "old", "nobody")] == [True, True, False, True]


@pytest.mark.parametrize(
    ("typed", "sent"),
    [
        ("a\u1680b\u00ad", "a b"),
        ("\u0627\u00ad\u0628", "\u0627\u0628"),
        ("\u0627\u00ad1", "\u0627\u00ad1"),
        ("\u0627\u00ada\u0628", "\u0627\u00ada\u0628"),
    ],
)
def test_a_scram_secret_is_prepared_as_clients_do(typed, sent):
    """SASLprep maps spaces and drops soft hyphens. A secret that mixes directions stays as it is."""
    assert ScramVerifier.of(typed).accepts(prove(sent))


def test_the_longest_password_logs_in():
    longest = "x" * PASSWORD_BYTES_MAX
    kept = PasswordHash.of(longest, CHEAP)
    assert [kept.matches(password) for password in (longest, longest[1:], f"{longest}x")] == [True, False, False]


def test_a_proof_of_the_cluster_holds_for_one_secret_purpose_and_payload():
    secret, other = ClusterSecret("a" * 32), ClusterSecret("b" * 32)
    proof = secret.proof("join", b"node")
    assert secret.verify("join", b"node", proof)
    assert not secret.verify("join", b"other", proof)
    assert not secret.verify("leave", b"node", proof)
    assert not other.verify("join", b"node", proof)
    assert [secret == rival for rival in (ClusterSecret("a" * 32), other, "a" * 32)] == [True, False, False]


@pytest.mark.parametrize(
    ("present", "expires_s", "ends"),
    [
        (ANA, 200, False),
        (ANA, 102, True),
        (ANA, 99, False),  # it was admitted although the clocks differ
        (None, 200, True),
        (Principal.of("ana", ["reader"]), 200, True),
        (UnauthenticatedError("unknown token"), 200, True),
        (KeyError("a defect"), 200, True),
        (ServiceUnavailableError("the directory is down"), 200, False),
    ],
)
def test_a_connection_ends_with_its_login_or_its_rights(monkeypatch, present, expires_s, ends):
    async def check():
        if isinstance(present, Exception):
            raise present
        return present

    async def main():
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        monkeypatch.setattr(login_watch, "time", SimpleNamespace(time=lambda: 100 + loop.time() - began_s))
        ended = asyncio.Event()
        watch = login_watch.LoginWatch(replace(ANA, expires_s=expires_s), check, ended.set)
        await asyncio.sleep(3.5)
        watch.cancel()
        assert (watch.has_ended, ended.is_set()) == (ends, ends)

    run_virtually(main)


@pytest.mark.parametrize(("is_issued", "checks"), [(True, 3), (False, 70)])
def test_only_an_issued_token_is_checked_rarely_and_it_ends_on_time(monkeypatch, is_issued, checks):
    tokens = ViewerTokens([ClusterSecret(TOKEN)], "shops")
    rights = {"tenant": "alp", "groups": ["customer"]}
    viewer = tokens._read(tokens.issue("ana", **rights)) if is_issued else Principal.viewer("ana", **rights)
    checked = []

    async def check():
        checked.append(viewer)
        return viewer

    async def main():
        loop = asyncio.get_running_loop()
        monkeypatch.setattr(login_watch, "time", SimpleNamespace(time=loop.time))
        expires_s = loop.time() + 70.5
        ended = asyncio.Event()
        watch = login_watch.LoginWatch(replace(viewer, expires_s=expires_s), check, ended.set)
        await ended.wait()
        watch.cancel()
        assert 0 <= loop.time() - expires_s < 1

    run_virtually(main)
    assert len(checked) == checks


def test_a_login_is_checked_again_and_again_but_never_twice_at_once():
    began = []

    async def check():
        began.append(len(began))
        return await asyncio.sleep(2.5, ANA)

    async def main():
        watch = login_watch.LoginWatch(ANA, check, lambda: None)
        await asyncio.sleep(5.5)
        watch.cancel()

    run_virtually(main)
    assert began == [0, 1]
