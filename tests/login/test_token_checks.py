"""The functions that decide whether a token or a response of the identity provider logs somebody in."""

import asyncio
import json
import time
from types import SimpleNamespace

import httpx
import pytest
from joserfc import jws
from joserfc.jwk import KeySet

from app_framework.login.claims import GOOGLE, ClaimMapping, merge_user_info
from app_framework.login.company import CompanyLogin
from app_framework.login.errors import ProviderAwayError
from app_framework.login.forms import FORM_BYTES_MAX, read_form
from app_framework.login.provider import DISCOVERY, IdentityProvider
from app_framework.login.tokens import TOKEN_CHARS_MAX, ProviderToken, signing_keys
from app_framework.security import UnauthenticatedError
from app_framework.security.password import encoded
from app_framework.security.properties import OidcProperties, SecurityProperties
from app_framework.web.errors import BodyTooLargeError
from tests.login.fake_provider import LOGOUT, key_named

pytestmark = pytest.mark.promise
ISSUER = "https://login.example"
ADDRESSES = {
    "issuer": ISSUER,
    "jwks_uri": f"{ISSUER}/keys",
    "token_endpoint": f"{ISSUER}/token",
    "userinfo_endpoint": f"{ISSUER}/user",
}


def sign(claims, key="first", **header):
    """Return a token with the usual claims. One that is None is left out."""
    now_s = int(time.time())
    whole = {"iss": ISSUER, "sub": "u1", "aud": "shop", "iat": now_s, "exp": now_s + 3600, **claims}
    payload = json.dumps({name: value for name, value in whole.items() if value is not None})
    return jws.serialize_compact({"alg": "ES256", "kid": "first", **header}, payload, key_named(key))


def write_unsigned(header, payload):
    return ".".join(encoded(json.dumps(part).encode()) for part in (header, payload, "signature"))


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        pytest.param("x" * (TOKEN_CHARS_MAX + 1), "more than 65535 characters", id="long"),
        ("a.b", "cannot be read"),
        (write_unsigned({"alg": "ES256"}, ["u1"]), "cannot be read"),
        (write_unsigned({"alg": "none"}, {}), "the algorithm 'none'"),
        (write_unsigned({"alg": "HS256"}, {}), "the algorithm 'HS256'"),
    ],
)
def test_a_token_needs_the_signature_of_a_private_key(text, reason):
    assert ProviderToken.parse(sign({})).is_signed_by(KeySet([key_named("first")]))
    with pytest.raises(UnauthenticatedError, match=reason):
        ProviderToken.parse(text)


def test_shared_secrets_and_keys_for_encryption_sign_nothing():
    public = key_named("first").as_dict(private=False)
    unusable = [{"kty": "oct", "k": encoded(b"x" * 32)}, public | {"use": "enc"}]
    assert len(signing_keys({"keys": [*unusable, public]}).keys) == 1
    with pytest.raises(ValueError, match="no public key"):
        signing_keys({"keys": unusable})


KINDS = {
    "id": ({"nonce": "n"}, lambda token: token.check_id_token("shop", "n")),
    "access": ({"aud": "api"}, lambda token: token.check_access_token("api", "shop")),
    "logout": ({"events": LOGOUT}, lambda token: token.check_logout_token("shop")),
}


@pytest.mark.parametrize(
    ("kind", "claims", "header", "reason"),
    [
        ("id", {"exp": 1}, {}, "expired"),
        ("id", {"exp": None}, {}, "'exp'"),
        ("id", {"nonce": "another"}, {}, "'nonce'"),
        ("id", {"aud": "other"}, {}, "'aud'"),
        ("id", {}, {"typ": "at+jwt"}, "not an ID token"),
        ("id", {"aud": ["shop", "other"]}, {}, "another application"),
        ("id", {"azp": "other"}, {}, "another application"),
        ("access", {"exp": None}, {}, "'exp'"),
        ("access", {"aud": "shop"}, {}, "'aud'"),
        ("access", {"events": LOGOUT}, {}, "a logout token instead"),
        ("access", {}, {"typ": "logout+jwt"}, "a logout token instead"),
        ("access", {"nonce": "n"}, {}, "an ID token instead"),
        ("access", {"token_use": "id"}, {}, "an ID token instead"),
        ("access", {"aud": ["api", "shop"]}, {}, "an ID token instead"),
        ("access", {"cnf": {"jkt": "x"}}, {}, "bound to a key"),
        ("access", {"cnf": {"x5t#S256": "x"}}, {}, "or a certificate"),
        ("access", {"cnf": {"jwk": {"kty": "EC"}}}, {}, "bound to a key"),
        ("logout", {"events": None}, {}, "not for a logout"),
        ("logout", {"nonce": "n"}, {}, "not for a logout"),
        ("logout", {"sub": None}, {}, "not for a logout"),
        ("logout", {"exp": None, "iat": 1}, {}, "too old"),
    ],
)
def test_no_token_is_accepted_in_place_of_another(kind, claims, header, reason):
    valid, check = KINDS[kind]
    check(ProviderToken.parse(sign(valid)))
    with pytest.raises(UnauthenticatedError, match=reason):
        check(ProviderToken.parse(sign(valid | claims, **header)))


@pytest.mark.parametrize(
    ("claims", "reason"),
    [
        ({"sub": None}, "neither a user nor a client"),
        ({"email_verified": "false"}, "has not verified"),
        ({"email": "example.com"}, "no verified email address"),
        ({"hd": None}, "a private Google account"),
        ({"email": "ana@example.com@other.example"}, "the domain 'other.example'"),
        ({"hd": "other.example"}, "the domain 'other.example'"),
        ({"groups": None, "hasgroups": True}, "there are too many"),
        ({"groups": [{"name": "sales"}]}, "instead of names"),
    ],
)
def test_a_user_needs_a_verified_address_of_the_company_and_all_groups(claims, reason):
    oidc = {"issuer": GOOGLE, "client-id": "shop", "client-secret": "x", "allowed-domains": ["example.com"]}
    mapping = ClaimMapping(OidcProperties.model_validate(oidc), SecurityProperties())
    valid = {"sub": "u1", "email": "ana@Example.com", "email_verified": True, "hd": "example.com", "groups": ["sales"]}
    assert mapping.principal(valid).groups == {"sales"}
    with pytest.raises(UnauthenticatedError, match=reason):
        mapping.principal(valid | claims)


@pytest.mark.parametrize(
    ("path", "groups"),
    [
        ("access.shop.roles", {"plain"}),
        ("access.shop.example.org.roles", {"dotted"}),
        (r"access.shop\.example\.org.roles", {"dotted"}),
        ("https://example.org/claims.roles", {"namespaced"}),
        ("access.shop.example.roles", set()),
    ],
)
def test_the_names_in_the_path_of_a_claim_may_contain_dots(path, groups):
    clients = {"shop": {"roles": ["plain"]}, "shop.roles": ["other"], "shop.example.org": {"roles": ["dotted"]}}
    claims = {"sub": "u1", "access": clients, "https://example.org/claims": {"roles": ["namespaced"]}}
    oidc = {"issuer": ISSUER, "client-id": "shop", "client-secret": "x", "groups-claim": path}
    assert ClaimMapping(OidcProperties.model_validate(oidc), SecurityProperties()).principal(claims).groups == groups


def test_user_info_completes_only_the_token_of_the_same_user():
    token = {"sub": "u1", "email": "ana@example.com"}
    other_address = {"sub": "u1", "email": "ben@example.com", "email_verified": True, "groups": ["sales"]}
    assert merge_user_info(token, other_address) == token | {"groups": ["sales"]}
    with pytest.raises(UnauthenticatedError, match="another user"):
        merge_user_info(token, {"sub": "u2", "groups": ["admins"]})


def test_a_form_is_bounded():
    def read(body):
        return asyncio.run(read_form(SimpleNamespace(body=lambda: asyncio.sleep(0, body))))

    assert list(read(b"a=".ljust(FORM_BYTES_MAX, b"x"))) == ["a"]
    with pytest.raises(BodyTooLargeError):
        read(b"a=".ljust(FORM_BYTES_MAX + 1, b"x"))


@pytest.fixture
def call_provider(tmp_path_factory, monkeypatch):
    """Call a provider without a network. It responds correctly, but for the responses that are given by path."""
    monkeypatch.setattr("app_framework.login.provider.has_own_list", lambda: False)
    monkeypatch.setattr("app_framework.login.provider.create_web_context", lambda: None)
    client_class = httpx.AsyncClient

    async def call(action, responses):
        documents = {
            DISCOVERY: (200, ADDRESSES),
            "/keys": (200, {"keys": [key_named("first").as_dict(private=False)]}),
            "/token": (200, {"id_token": "id", "access_token": "access"}),
            "/user": (200, {"sub": "u1"}),
            **responses,
        }

        def respond(request):
            status, document = documents[request.url.path]
            return httpx.Response(status, json=document)

        monkeypatch.setattr(httpx, "AsyncClient", lambda **_: client_class(transport=httpx.MockTransport(respond)))
        provider = IdentityProvider(ISSUER, tmp_path_factory.mktemp("provider") / "keys.json")
        try:
            return await action(provider)
        finally:
            await provider.close()

    return lambda action, responses: asyncio.run(call(action, responses))


def test_a_token_needs_the_name_and_the_key_of_the_provider(call_provider):
    assert call_provider(lambda provider: provider.verify(sign({})), {}).claims["sub"] == "u1"
    with pytest.raises(UnauthenticatedError, match="did not sign"):
        call_provider(lambda provider: provider.verify(sign({}, key="other")), {})
    with pytest.raises(UnauthenticatedError, match="of the issuer"):
        call_provider(lambda provider: provider.verify(sign({"iss": "https://other.example"})), {})


@pytest.mark.parametrize(
    ("configured", "discovery", "published"),
    [
        (f"{ISSUER}/", (200, ADDRESSES | {"issuer": f"{ISSUER}/"}), f"{ISSUER}/"),
        (ISSUER, (200, ADDRESSES | {"issuer": f"{ISSUER}/"}), f"{ISSUER}/"),
        (f"{ISSUER}/", (200, ADDRESSES), ISSUER),
        (f"{ISSUER}/", (503, {}), f"{ISSUER}/"),
    ],
)
def test_the_issuer_is_published_as_the_provider_writes_it(call_provider, configured, discovery, published):
    oidc = OidcProperties.model_validate({"issuer": configured, "client-id": "shop", "client-secret": "x"})

    def describe(provider):
        return CompanyLogin(provider, oidc, SecurityProperties()).describe_resource("https://shop.example")

    assert call_provider(describe, {DISCOVERY: discovery})["authorization_servers"] == [published]


def exchange_code(provider):
    return provider.exchange({"code": "c"}, "shop", "secret")


@pytest.mark.parametrize(
    ("responses", "error", "reason"),
    [
        ({DISCOVERY: (200, ADDRESSES | {"issuer": "https://other.example"})}, ProviderAwayError, "calls itself"),
        ({DISCOVERY: (200, ADDRESSES | {"token_endpoint": "http://login.example/token"})}, ProviderAwayError, "https"),
        ({DISCOVERY: (200, ADDRESSES | {"token_endpoint": None})}, ProviderAwayError, "has no token_endpoint"),
        ({"/token": (500, {})}, ProviderAwayError, "status 500"),
        ({"/token": (200, ["id"])}, ProviderAwayError, "not a JSON object"),
        ({"/token": (400, {"error": "invalid_grant"})}, UnauthenticatedError, "invalid_grant"),
        ({"/token": (401, {"error": "invalid_client"})}, UnauthenticatedError, "client-id or client-secret"),
        ({"/token": (200, {"access_token": "access"})}, UnauthenticatedError, "no ID token"),
    ],
)
def test_a_code_is_exchanged_only_with_a_sound_provider(call_provider, caplog, responses, error, reason):
    assert call_provider(exchange_code, {}) == ("id", "access")
    with pytest.raises(error) as refused:
        call_provider(exchange_code, responses)
    assert reason in f"{refused.value} {caplog.text}"


def test_nobody_logs_in_without_the_groups_that_a_failing_provider_withholds(call_provider):
    assert call_provider(lambda provider: provider.read_user_info("access", "shop"), {}) == {"sub": "u1"}
    with pytest.raises(ProviderAwayError):
        call_provider(lambda provider: provider.read_user_info("access", "shop"), {"/user": (429, {})})


def test_nobody_is_sent_to_a_provider_that_is_down(call_provider):
    call_provider(IdentityProvider.check_reachable, {})
    with pytest.raises(ProviderAwayError):
        call_provider(IdentityProvider.check_reachable, {DISCOVERY: (503, {})})


def test_without_an_audience_no_token_opens_the_api(call_provider):
    def read_user(**settings):
        oidc = OidcProperties.model_validate({"issuer": ISSUER, "client-id": "shop", "client-secret": "x", **settings})
        token = sign({"aud": ["api", ""]})
        return call_provider(lambda provider: CompanyLogin(provider, oidc, SecurityProperties()).of_token(token), {})

    assert read_user(audience="api").name == "u1"
    with pytest.raises(UnauthenticatedError, match=r"without security\.oidc\.audience"):
        read_user()
