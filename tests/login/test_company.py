"""People log in with the account of their company, and programs with its tokens."""

from __future__ import annotations

import hmac
import json
import re
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import httpx
import pytest
from joserfc import jwt
from joserfc.jwk import KeySet, RSAKey

from app_framework.boot import ApplicationContext
from app_framework.client.saved_login import ProgramLogin
from app_framework.login.company import CompanyLogin
from app_framework.security.password import encoded
from tests.examples import sample
from tests.login.company import API, issuer as issuer, runner
from tests.login.own_users import BROWSER

pytestmark = pytest.mark.filterwarnings("ignore:get_jwt_config:DeprecationWarning")  # of the provider for tests


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory, issuer: str) -> Iterator[ApplicationContext]:
    with runner(tmp_path_factory.mktemp("node"), issuer).run() as context:
        yield context


def log_in(client: httpx.Client, name: str, goal: str = "/studio") -> httpx.Response:
    """Log in at the provider's own page, and return the response to its redirect."""
    begun = client.get("/login/company", params={"next": goal})
    form = httpx.get(begun.headers["location"])
    assert form.status_code == 200, form.text
    answer = httpx.post(begun.headers["location"], data={"sub": name})
    return client.get(answer.headers["location"])


def test_a_company_login_begins_a_session(node: ApplicationContext) -> None:
    with httpx.Client(base_url=node.addresses["http"], headers=BROWSER) as client:
        assert "/login/company?next=/studio" in client.get("/login").text
        answer = log_in(client, "carl", "/studio/cubes/till")
        assert answer.headers.get("location") == "/studio/cubes/till", answer.text
        assert client.get("/studio/status").json()["user"] == "carl"
        assert client.get("/login/sessions", params={"format": "json"}).json()["groups"] == ["sales"]


@pytest.mark.slow
def test_somebody_without_a_role_sees_why(node: ApplicationContext) -> None:
    """With 403: the login page would lead them round in a circle."""
    with httpx.Client(base_url=node.addresses["http"], headers=BROWSER) as client:
        log_in(client, "zoe")
        refused = client.get("/studio")
        assert refused.status_code == 403
        assert "none of the groups of this user has a role here" in refused.text


def test_a_foreign_or_late_response_logs_nobody_in(node: ApplicationContext) -> None:
    """The response belongs to the browser that began the login."""
    with (
        httpx.Client(base_url=node.addresses["http"], headers=BROWSER) as ours,
        httpx.Client(base_url=node.addresses["http"], headers=BROWSER) as theirs,
    ):
        begun = ours.get("/login/company")
        answer = httpx.post(begun.headers["location"], data={"sub": "carl"}).headers["location"]
        theirs.get("/login/company")
        assert theirs.get(answer).status_code == 401
        assert ours.get(re.sub("state=[^&]*", "state=other", answer)).status_code == 401
        assert ours.get(answer.replace("code=", "code=x")).status_code == 401
        assert not any("session" in name for name in (*ours.cookies, *theirs.cookies))


@pytest.mark.slow
@pytest.mark.parametrize("slash", sample(1, ["/", ""]))
def test_programs_send_tokens_of_the_provider(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, slash: str) -> None:
    """Known keys are enough while the provider is away. A new key is found, and a removed one no longer accepted.

    Some providers, such as Auth0 and Authentik, write a slash at the end of their name.
    """
    from app_framework.login import provider as module

    issuer, keys, answers = "http://localhost:1", [RSAKey.generate_key(2048, {"kid": "1"})], [True]

    async def document(self: Any, address: str) -> dict[str, Any]:
        if not answers[0]:
            raise httpx.ConnectError("away")
        if address.endswith(module.DISCOVERY):
            return {"issuer": f"{issuer}{slash}", "jwks_uri": f"{issuer}/keys"}
        return dict(KeySet(list(keys)).as_dict(private=False))

    monkeypatch.setattr(module.IdentityProvider, "_document", document)
    monkeypatch.setattr(module, "READ_AGAIN_S", 0.0)

    def token(key: RSAKey, **changed: object) -> dict[str, str]:
        claims = {
            "iss": f"{issuer}{slash}",
            "aud": API,
            "sub": "robot",
            "exp": int(time.time()) + 60,
            "groups": ["sales"],
        } | changed
        text = jwt.encode({"alg": "RS256", "kid": key.kid}, {k: v for k, v in claims.items() if v is not None}, key)
        return {"authorization": f"Bearer {text}"}

    with runner(tmp_path, f"{issuer}{slash}").run() as node, httpx.Client(base_url=node.addresses["http"]) as client:

        def status(headers: dict[str, str]) -> int:
            return client.get("/cubes", headers=headers).status_code

        first, second = keys[0], RSAKey.generate_key(2048, {"kid": "2"})
        assert status(token(first)) == 200
        wrong = {"aud": "shop", "iss": "https://other", "exp": int(time.time()) - 120, "groups": None}
        assert [status(token(first, **{name: value})) for name, value in wrong.items()] == [401, 401, 401, 403]
        assert "not valid here (Invalid claim: 'aud')" in client.get("/cubes", headers=token(first, aud="shop")).text
        assert status(token(second)) == 401
        keys[:] = [second]
        assert [status(token(second)), status(token(first))] == [200, 401]
        forged = signed_with_public_key(second, {"iss": issuer, "aud": API, "exp": 9e9, "groups": ["platform"]})
        assert status({"authorization": f"Bearer {forged}"}) == 401
        answers[0] = False
        assert status(token(second)) == 200
        assert client.get("/cubes", auth=("ana", "ana-pass-1234")).status_code == 200
        away = client.get("/login/company", headers=BROWSER)
        assert (away.status_code, "The identity provider is not responding." in away.text) == (503, True)
    with runner(tmp_path, f"{issuer}{slash}").run() as node:  # an offline start
        assert httpx.get(f"{node.addresses['http']}/cubes", headers=token(second)).status_code == 200


def signed_with_public_key(key: RSAKey, claims: dict[str, Any]) -> str:
    """Return a token that takes the public key for a shared secret, a well-known attack on JWT."""
    parts = [encoded(json.dumps(each).encode()) for each in ({"alg": "HS256", "kid": key.kid}, claims)]
    text = ".".join(parts)
    return f"{text}.{encoded(hmac.digest(key.as_pem(private=False), text.encode(), 'sha256'))}"


@pytest.mark.slow
def test_the_provider_ends_the_sessions_of_somebody_who_leaves(
    node: ApplicationContext, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Also those of `af login`, with a signed logout token. An ID token does not do that."""
    key, company = RSAKey.generate_key(2048, {"kid": "left"}), node[CompanyLogin]
    with httpx.Client(base_url=node.addresses["http"], headers=BROWSER) as client:
        log_in(client, "carl")
        program = ProgramLogin(node.addresses["http"])  # of `af login`
        asked = client.get(program.url)
        allowed = client.post("/login/cli", data=dict(re.findall(r'name="(\w+)" value="([^"]*)"', asked.text)))
        code = re.search(r'data-testid="code">([^<]+)<', allowed.text)
        assert code is not None
        monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
        saved = {"authorization": f"Bearer {program.finish(code[1])['token']}"}
        monkeypatch.setattr(company.provider, "_keys", KeySet([key]))
        claims = {"iss": company.provider.issuer, "aud": "shop", "sub": "carl", "exp": int(time.time()) + 60}
        event = {"events": {"http://schemas.openid.net/event/backchannel-logout": {}}}
        statuses = []
        for each in (claims, claims | event | {"aud": "other"}, claims | event | {"sub": "zoe"}, claims | event):
            token = jwt.encode({"alg": "RS256", "kid": "left"}, each, key)
            answer = httpx.post(f"{node.addresses['http']}/login/ended", data={"logout_token": token})
            known = client.get("/studio/status"), httpx.get(f"{node.addresses['http']}/cubes", headers=saved)
            statuses.append((answer.status_code, *(each.status_code for each in known)))
        assert statuses == [(401, 200, 200), (401, 200, 200), (200, 200, 200), (200, 303, 401)]


@pytest.mark.slow
def test_a_logout_leads_to_the_provider_only_if_it_responds(
    node: ApplicationContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else the browser would show an error of its own."""
    goals = []
    with httpx.Client(base_url=node.addresses["http"], headers=BROWSER) as client, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for address in (node[CompanyLogin].provider.issuer, f"http://127.0.0.1:{closed.getsockname()[1]}"):
            log_in(client, "carl")
            monkeypatch.setattr(node[CompanyLogin].provider, "issuer", address)
            goals.append(client.post("/logout").headers["location"])
            assert client.get("/studio/status").status_code == 303
    assert "end_session" in goals[0]
    assert goals[1] == "/login?why=done"


@pytest.mark.slow
def test_users_of_the_same_name_do_not_see_each_other(node: ApplicationContext, issuer: str) -> None:
    """One of the application, and one of the provider."""
    httpx.put(f"{issuer}/users/ana", json={"groups": ["sales"]}).raise_for_status()
    with (
        httpx.Client(base_url=node.addresses["http"], headers=BROWSER) as own,
        httpx.Client(base_url=node.addresses["http"], headers=BROWSER) as theirs,
    ):
        own.post("/login", data={"name": "ana", "password": "ana-pass-1234"})
        log_in(theirs, "ana")
        listed = [each.get("/login/sessions", params={"format": "json"}).json()["sessions"] for each in (own, theirs)]
        assert [[session["current"] for session in each] for each in listed] == [[True], [True]]
        theirs.post(f"/login/sessions/{listed[0][0]['id']}/end")
        assert own.get("/studio/status").status_code == 200


@pytest.mark.parametrize(
    ("changed", "sentence"),
    [
        ({"security.oidc.issuer": "http://login.example.com"}, "must be an https address"),
        ({"security.oidc.audience": "shop"}, "must have an audience other than client-id"),
        ({"security.roles.reader": [], "security.roles.admin": []}, "must have roles for the groups of oidc"),
    ],
)
def test_dangerous_registrations_are_refused(tmp_path: Path, changed: dict[str, object], sentence: str) -> None:
    report = runner(tmp_path, "https://login.example.com").properties(changed).fails()
    assert sentence in report.description


def test_the_request_to_the_provider_has_a_challenge(node: ApplicationContext) -> None:
    """PKCE, state and nonce, each new for every login."""
    url = f"{node.addresses['http']}/login/company"
    asked = [parse_qs(urlsplit(httpx.get(url).headers["location"]).query) for _ in range(2)]
    assert asked[0]["code_challenge_method"] == ["S256"]
    assert all(asked[0][name] != asked[1][name] for name in ("state", "nonce", "code_challenge"))


def test_an_assistant_finds_the_provider(node: ApplicationContext, issuer: str) -> None:
    url = node.addresses["http"]
    metadata = f"{url}/.well-known/oauth-protected-resource"
    refused = httpx.post(f"{url}/mcp", json={})
    assert refused.headers.get_list("www-authenticate")[0] == f'Bearer resource_metadata="{metadata}/mcp"'
    for path in ("", "/mcp"):
        found = httpx.get(metadata + path).json()
        assert (found["resource"], found["authorization_servers"]) == (url + path, [issuer])
