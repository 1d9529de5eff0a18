"""Each person is one user, and no two are the same."""

from base64 import b64encode

import pytest

from app_framework._internal.current_user import identify_user
from app_framework.login.claims import ClaimMapping
from app_framework.security.properties import OidcProperties, SecurityProperties
from tests.login.fake_provider import Behaviour, fake_provider
from tests.login.openid_login import ME, log_in, new_browser, runner

PERSON = {"sub": "u1", "client_id": "portal"}


def read_user(claims, *, is_login=False, **settings):
    oidc = {"issuer": "https://login.example", "client-id": "shop", "client-secret": "x", **settings}
    mapping = ClaimMapping(OidcProperties.model_validate(oidc), SecurityProperties())
    return mapping.principal(claims, is_login=is_login)


@pytest.mark.promise
@pytest.mark.parametrize(
    ("claims", "name"),
    [
        (PERSON, "u1"),
        ({"sub": "u1", "azp": "portal"}, "u1"),
        ({**PERSON, "preferred_username": "ana"}, "ana"),
        ({**PERSON, "gty": "password", "idtyp": "user", "type": "access_token"}, "u1"),
        ({"client_id": "portal"}, "portal"),
        ({"azp": "portal"}, "portal"),
        ({"sub": "portal", "client_id": "portal"}, "portal"),
        ({"sub": "portal@clients", "azp": "portal", "gty": "client-credentials"}, "portal"),
        ({"sub": "7f3a", "azp": "portal", "idtyp": "app"}, "portal"),
        ({**PERSON, "clientHost": "10.0.0.7"}, "portal"),
        ({**PERSON, "grant_type": "client_credentials"}, "portal"),
        ({"sub": "7f3a", "idtyp": "app"}, "7f3a"),
    ],
)
def test_only_the_token_of_a_program_is_named_after_its_client(claims, name):
    assert read_user(claims).name == name


@pytest.mark.promise
def test_a_login_is_never_that_of_a_program():
    assert read_user({**PERSON, "idtyp": "app"}, is_login=True).name == "u1"


@pytest.mark.promise
def test_keys_follow_the_account_and_not_its_name():
    tokens = [PERSON, {**PERSON, "preferred_username": "ana"}, {"sub": "u2", "preferred_username": "ana"}]
    first, renamed, namesake = (identify_user(read_user(claims)) for claims in tokens)
    assert first == renamed != namesake
    assert identify_user(read_user({"client_id": "a"})) != identify_user(read_user({"client_id": "b"}))


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    namesakes = {
        "security.users.carl": {"password": "a long password", "roles": ["reader"]},
        "security.tokens.carl": {"token": "0123456789abcdef0123", "roles": ["reader"]},
    }
    with (
        fake_provider() as provider,
        runner(tmp_path_factory.mktemp("node"), provider).properties(namesakes).run() as context,
    ):
        yield provider, context.addresses["http"]


@pytest.mark.slow
def test_nobody_sees_the_sessions_of_a_namesake(node):
    provider, url = node
    provider.says = Behaviour()
    with new_browser(url) as local, new_browser(url) as company, new_browser(url) as program:
        local.post("/login", data={"name": "carl", "password": "a long password"}).raise_for_status()
        log_in(company).raise_for_status()

        def list_sessions(client, authorization=""):
            found = client.get(ME, headers={"Authorization": authorization} if authorization else {}).json()
            assert found["name"] == "carl"
            return [session["id"] for session in found["sessions"]]

        assert len({*list_sessions(local), *list_sessions(company)}) == 2
        assert list_sessions(program, f"Basic {b64encode(b'carl:a long password').decode()}") == list_sessions(local)
        assert list_sessions(program, "Bearer 0123456789abcdef0123") == []
        for subject, expected in (("u1", list_sessions(company)), ("u2", [])):
            token = provider.access_token(sub=subject, preferred_username="carl")
            assert list_sessions(program, f"Bearer {token}") == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    "refusal", [(403, {"error": "unauthorized_client"}), (400, {"error": "invalid_request"}), (403, "")]
)
def test_a_secret_that_the_provider_does_not_decode_is_posted(node, refusal):
    provider, url = node
    provider.says = Behaviour(method="post", refusal=refusal)
    with new_browser(url) as browser:
        assert log_in(browser).json()["name"] == "carl"
