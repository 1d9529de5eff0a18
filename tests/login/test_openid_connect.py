"""The company login follows OpenID Connect Core, its logout standards and RFC 9700."""

from __future__ import annotations

import html
import json
import re
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import httpx
import pytest
from hypothesis import given, settings, strategies as st

from app_framework.login.claims import GOOGLE, ClaimMapping
from app_framework.login.tokens import ProviderToken, signing_keys
from app_framework.security import UnauthenticatedError
from app_framework.security.password import encoded
from app_framework.security.properties import OidcProperties, SecurityProperties
from tests.login.fake_provider import API, LOGOUT, Behaviour, FakeProvider, fake_provider, key_named
from tests.login.openid_login import GROUPS, ME, is_logged_in, log_in, new_browser, runner


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[FakeProvider, str]]:
    with fake_provider() as provider, runner(tmp_path_factory.mktemp("node"), provider).run() as node:
        yield provider, node.addresses["http"]


@pytest.fixture
def provider(running: tuple[FakeProvider, str]) -> FakeProvider:
    running[0].says = Behaviour()
    return running[0]


@pytest.fixture
def browser(running: tuple[FakeProvider, str]) -> Iterator[httpx.Client]:
    with new_browser(running[1]) as client:
        yield client


def ask(browser: httpx.Client, token: str) -> httpx.Response:
    return browser.get("/cubes", headers={"authorization": f"Bearer {token}", "accept": "*/*"})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("claims", "reason"),
    [
        ({"sub": None}, "Missing claim: 'sub'"),
        ({"sub": ""}, "Invalid claim: 'sub'"),
        ({"iat": None}, "Missing claim: 'iat'"),
        ({"exp": None}, "Missing claim: 'exp'"),
        ({"exp": 1}, "expired"),
        ({"nonce": "another"}, "'nonce'"),
        ({"aud": "other"}, "'aud'"),
        ({"aud": ["shop", "other"]}, "another application"),
        ({"aud": ["shop", "other"], "azp": "other"}, "another application"),
        ({"azp": "other"}, "another application"),
        ({"iss": "https://other.example"}, "issuer 'https://other.example'"),
        ({"groups": [{"name": "sales"}]}, "has objects or lists instead of names"),
        ({"groups": None, "_claim_names": {"groups": "src1"}}, "there are too many"),
        ({"groups": None, "hasgroups": True}, "there are too many"),
    ],
)
def test_a_wrong_id_token_is_refused_with_the_reason(
    provider: FakeProvider, browser: httpx.Client, claims: dict[str, Any], reason: str
) -> None:
    provider.says.claims |= claims
    answer = log_in(browser)
    assert answer.status_code == 401
    assert reason in html.unescape(answer.text)
    assert "Bearer" not in answer.text, "a person cannot send a token"
    assert not is_logged_in(browser)


@pytest.mark.slow
@pytest.mark.parametrize(
    "says",
    [
        Behaviour(claims={"aud": ["other", "shop"], "azp": "shop", "groups": "sales"}),
        Behaviour(claims={"groups": {"sales": {"17": "example.com"}}}),
        Behaviour(header={"kid": None, "ver": "1", "x5c": ["A" * 2000]}),
        Behaviour(method="post"),
        Behaviour(kid="rotated a moment ago"),
        Behaviour(claims={}, user_info={"sub": "u1", "groups": ["sales"]}),
        Behaviour(claims={"groups": ["sales"]}, user_info={"sub": "u1", "groups": ["other"]}),
        Behaviour(claims={"groups": ["sales"]}, user_info=401),
    ],
)
def test_providers_may_differ_as_the_standard_allows(
    provider: FakeProvider, browser: httpx.Client, says: Behaviour
) -> None:
    provider.says = says
    assert log_in(browser).json()["groups"] == ["sales"]


def test_user_info_has_to_be_about_the_same_user(provider: FakeProvider, browser: httpx.Client) -> None:
    """It may be signed. If it fails, the user would lack groups, so the login fails as well."""
    provider.says.claims, carl = {}, {"preferred_username": "carl", "groups": ["sales"]}
    statuses = []
    for user_info in (carl | {"sub": "u2"}, carl, 500, provider.sign(carl | {"aud": "other"})):
        provider.says.user_info = user_info
        statuses.append(log_in(browser).status_code)
    assert statuses == [401, 401, 503, 401]
    provider.says.user_info = provider.sign(carl | {"aud": "shop"})
    assert log_in(browser).json()["name"] == "carl"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("says", "reason"),
    [
        (Behaviour(redirect={"iss": "https://other.example"}), "issuer 'https://other.example'"),
        (Behaviour(redirect={"error": "access_denied", "error_description": "<b>"}), "access_denied: <b>"),
        (Behaviour(method="none"), "refuses security.oidc.client-id or client-secret"),
        (Behaviour(header={"typ": "at+jwt"}), "not an ID token"),
    ],
)
def test_a_failed_login_says_why(provider: FakeProvider, browser: httpx.Client, says: Behaviour, reason: str) -> None:
    provider.says = says
    answer = log_in(browser)
    assert (answer.status_code, reason in html.unescape(answer.text), "<b>" in answer.text) == (401, True, False)


@pytest.mark.slow
def test_each_tab_finishes_its_own_login_once(provider: FakeProvider, browser: httpx.Client) -> None:
    """Forgotten tabs do not fill the header that a proxy has to accept."""

    def begin(page: str) -> str:
        return browser.get("/login/company", params={"next": page}, follow_redirects=False).headers["location"]

    for _ in range(5):
        begin("/studio?" + "x" * 1400)
    assert sum(len(cookie.value or "") for cookie in browser.cookies.jar) < 5000
    tabs = {page: begin(page) for page in (f"{ME}&tab={number}" for number in range(10))}
    for page, address in tabs.items():
        answer = browser.get(address)
        assert (answer.status_code, answer.url.raw_path.decode()) == (200, page)
    assert "did not begin it" in browser.get(answer.history[-1].url).text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "claims", "status"),
    [
        ({"ver": "1"}, {}, 200),
        ({"typ": "at+jwt"}, {"aud": [API, "shop"]}, 200),
        ({}, {"aud": [API, "shop"], "scp": "read"}, 200),
        ({}, {"typ": "Bearer", "nonce": "of Keycloak"}, 200),
        ({}, {"sub": None, "client_id": "robot"}, 200),
        ({}, {"groups": GROUPS}, 200),
        ({}, {"sub": None}, 401),
        ({}, {"nonce": "n"}, 401),
        ({}, {"at_hash": "h"}, 401),
        ({}, {"typ": "ID"}, 401),
        ({}, {"token_use": "id"}, 401),
        ({}, {"aud": [API, "shop"], "azp": "shop"}, 401),
        ({}, {"events": LOGOUT}, 401),
        ({}, {"cnf": {"jkt": "a key"}}, 401),
        ({}, {"aud": {"a": 1}}, 401),
        ({}, {"exp": "never"}, 401),
        ({}, {"exp": None}, 401),
    ],
)
def test_only_access_tokens_open_the_api(
    provider: FakeProvider, browser: httpx.Client, header: dict[str, Any], claims: dict[str, Any], status: int
) -> None:
    log_in(browser)  # reads the present keys
    assert ask(browser, provider.access_token(header, **claims)).status_code == status


@pytest.mark.slow
@pytest.mark.parametrize(
    "header", ['["alg"]', '{"alg":"ES256","crit":5}', '{"alg":"none"}', '{"alg":["ES256"]}', "[" * 9000, "\xff"],
    ids=lambda header: header[:24],
)  # fmt: skip
def test_a_malformed_header_gets_a_401(browser: httpx.Client, header: str) -> None:
    assert ask(browser, f"{encoded(header.encode('latin-1'))}.e30.AA").status_code == 401


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.sampled_from(["ES256", "RS256", "first", "b64", "alg", ""]),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.just("alg"), inner),
    max_leaves=3,
)


@pytest.mark.slow
@settings(max_examples=60)
@given(st.dictionaries(st.sampled_from(["alg", "kid", "crit", "b64", "jwk", "x5c", "typ", "jku"]), VALUES))
def test_no_header_makes_an_unsigned_token_valid(header: dict[str, Any]) -> None:
    keys = signing_keys({"keys": [key_named("first").as_dict(private=False)]})
    try:
        token = ProviderToken.parse(f"{encoded(json.dumps({'alg': 'ES256'} | header).encode())}.e30.AA")
    except UnauthenticatedError:
        return
    assert not token.is_signed_by(keys)


@pytest.mark.slow
def test_a_version_1_token_of_entra_is_refused_with_a_hint(
    tmp_path: Path, provider: FakeProvider, caplog: pytest.LogCaptureFixture
) -> None:
    issuer = "https://sts.windows.net/tenant/"
    with runner(tmp_path, provider).run() as node, new_browser(node.addresses["http"]) as browser:
        answers = [ask(browser, provider.access_token(iss=issuer, ver="1.0", aud="api://shop")) for _ in range(2)]
    (logged,) = (each.getMessage() for each in caplog.records if each.name == "app_framework.login.provider")
    for text in (answers[1].json()["detail"], logged):
        assert issuer in text
        assert "requestedAccessTokenVersion" in text


@pytest.mark.slow
def test_the_secret_is_not_sent_over_plain_http(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with fake_provider() as provider, runner(tmp_path, provider).run() as node:
        provider.configuration = {"token_endpoint": "http://login.invalid/token"}
        with new_browser(node.addresses["http"]) as browser:
            assert [browser.get("/login/company", follow_redirects=False).status_code for _ in range(2)] == [503, 503]
    assert "its token_endpoint is 'http://login.invalid/token', which has to be an https address" in caplog.text


@pytest.mark.slow
def test_many_groups_are_all_retained_outside_the_cookie(tmp_path: Path, provider: FakeProvider) -> None:
    """Also after a restart. A user with more than the node stores is notified."""
    provider.says.claims["groups"] = groups = [*GROUPS, *map(str, range(800))]
    with runner(tmp_path, provider).run() as node, new_browser(node.addresses["http"]) as browser:
        assert log_in(browser).json()["groups"] == sorted(groups)
        assert max(len(cookie.value or "") for cookie in browser.cookies.jar) < 300
        provider.says = Behaviour(claims={}, user_info={"sub": "u2", "groups": [f"{n:040}" for n in range(7000)]})
        provider.says.claims["sub"] = "u2"
        assert "exceed 256 KiB" in log_in(browser).text
    with runner(tmp_path, provider).run() as node, new_browser(node.addresses["http"]) as again:
        again.cookies = browser.cookies
        assert again.get(ME).json()["groups"] == sorted(groups)


def test_the_logout_returns_the_id_token(provider: FakeProvider, browser: httpx.Client) -> None:
    """In the address, or in a form if it is too long for that."""
    log_in(browser)
    query = dict(parse_qsl(urlsplit(browser.post("/logout", follow_redirects=False).headers["location"]).query))
    back = str(browser.base_url.join("/login"))
    assert query == {"client_id": "shop", "post_logout_redirect_uri": back, "id_token_hint": provider.id_tokens[-1]}
    provider.says.claims["groups"] = GROUPS
    log_in(browser)
    fields = dict(re.findall(r'name="(\w+)" value="([^"]*)"', browser.post("/logout").text))
    assert fields == query | {"id_token_hint": provider.id_tokens[-1]}
    assert not is_logged_in(browser)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("claims", "status", "still_open"),
    [
        ({"sub": None, "sid": "laptop"}, 200, [False, True]),
        ({"sid": "phone", "exp": None}, 200, [True, False]),
        ({}, 200, [False, False]),
        ({"sub": "u2", "sid": "laptop"}, 200, [True, True]),
        ({"sub": None}, 401, [True, True]),
        ({"events": 5}, 401, [True, True]),
        ({"nonce": "n"}, 401, [True, True]),
        ({"exp": None, "iat": int(time.time()) - 3600}, 401, [True, True]),
    ],
)
def test_a_logout_token_ends_the_sessions_that_it_names(
    provider: FakeProvider, browser: httpx.Client, claims: dict[str, Any], status: int, still_open: list[bool]
) -> None:
    with new_browser(str(browser.base_url)) as phone:
        for provider.says.claims["sid"], each in (("laptop", browser), ("phone", phone)):
            log_in(each)
        token = provider.sign({"aud": "shop", "events": LOGOUT, **claims}, typ="logout+jwt")
        assert browser.post("/login/ended", data={"logout_token": token}).status_code == status
        assert [is_logged_in(browser), is_logged_in(phone)] == still_open


CARL = {"sub": "1", "email": "carl@Example.com", "email_verified": True}


@pytest.mark.parametrize(
    ("issuer", "claims", "reason"),
    [
        (GOOGLE, CARL | {"hd": "example.com"}, ""),
        (GOOGLE, CARL, "private Google account"),
        (GOOGLE, CARL | {"hd": "other.example"}, "'other.example' of 1 is not in"),
        ("https://login.example.com", CARL | {"email_verified": "true"}, ""),
        ("https://login.example.com", CARL | {"email_verified": "false"}, "has not verified"),
        ("https://login.example.com", {"sub": "1", "email": CARL["email"]}, "no verified email address"),
        ("https://login.example.com", CARL | {"email": "example.com"}, "no verified email address"),
        ("https://login.example.com", CARL | {"email": "carl@notexample.com"}, "is not in"),
        ("https://login.example.com", CARL | {"email": "carl@example.com@other.example"}, "is not in"),
    ],
)
def test_only_verified_addresses_of_the_allowed_domains_log_in(
    issuer: str, claims: dict[str, Any], reason: str
) -> None:
    oidc = {"issuer": issuer, "client-id": "shop", "client-secret": "s", "allowed-domains": "EXAMPLE.com"}
    mapping = ClaimMapping(OidcProperties.model_validate(oidc), SecurityProperties())
    if reason:
        with pytest.raises(UnauthenticatedError, match=reason):
            mapping.principal(claims)
    else:
        assert mapping.principal(claims).name == "1"


@pytest.mark.slow
def test_a_role_for_everybody_needs_allowed_domains(tmp_path: Path, provider: FakeProvider) -> None:
    """An unverified address is never a name, and new domains end outsiders' sessions."""
    everybody = {"security.roles.reader": "*"}
    assert "Set security.oidc.allowed-domains" in runner(tmp_path, provider).properties(everybody).fails().description
    every_account = runner(tmp_path, provider, name_claim="email", allowed_domains="*").properties(everybody)
    with every_account.run() as node, new_browser(node.addresses["http"]) as stranger:
        provider.says.claims |= {"email": "zoe@other.example"}
        provider.says.user_info |= {"email": "zoe@other.example", "email_verified": False}
        assert "has not verified" in log_in(stranger).text
        provider.says.claims |= {"email_verified": True}
        assert log_in(stranger).json()["name"] == "zoe@other.example"
    company = runner(tmp_path, provider, allowed_domains="example.com").properties(everybody)
    with company.run() as node, new_browser(node.addresses["http"]) as browser:
        browser.cookies = stranger.cookies
        assert not is_logged_in(browser)
        assert log_in(browser).status_code == 401
        assert ask(browser, provider.access_token()).status_code == 401
        assert "scope=openid+profile+email" in str(log_in(browser).history[1].url)
    assert "'@example.com' is not one" in runner(tmp_path, provider, allowed_domains="@example.com").fails().description


@pytest.mark.slow
def test_without_an_audience_no_token_of_the_provider_opens_the_api(tmp_path: Path, provider: FakeProvider) -> None:
    with runner(tmp_path, provider, audience=None).run() as node, new_browser(node.addresses["http"]) as browser:
        assert [ask(browser, provider.access_token(aud=each)).status_code for each in (API, "shop", None)] == [401] * 3


@pytest.mark.slow
def test_a_provider_that_names_another_issuer_logs_nobody_in(tmp_path: Path) -> None:
    with fake_provider() as provider:
        provider.configuration = {"issuer": "https://other.example"}
        with runner(tmp_path, provider).run() as node, new_browser(node.addresses["http"]) as browser:
            assert log_in(browser).status_code == 503
            assert not is_logged_in(browser)
