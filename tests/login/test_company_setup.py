"""The login works with what companies have: an authority of their own, and the group paths of Keycloak."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.certificates import Certificates
from tests.login.fake_provider import FakeProvider, fake_provider
from tests.login.openid_login import log_in, new_browser, runner

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def company(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[FakeProvider, str]]:
    """A provider, and the address of a node at which `sales` reads."""
    rule = {"security.access-rules": [{"path": "/cubes", "groups": ["sales"]}]}
    with (
        fake_provider() as provider,
        runner(tmp_path_factory.mktemp("node"), provider).properties(rule).run() as node,
    ):
        yield provider, node.addresses["http"]


@pytest.mark.parametrize(
    ("groups", "told"),
    [
        (["/sales"], ""),
        (["/other/sales"], "These groups arrived: '/other/sales'"),
        (["//sales", "/sales/north", "/x"], "These groups arrived: '//sales', '/sales/north', '/x'"),
        ([f"g{number:02}" for number in range(30)], "'g19', and 10 more"),
        (None, "No groups arrived"),
    ],
)
def test_only_a_path_at_the_top_level_is_its_group_and_others_are_named(
    company: tuple[FakeProvider, str], groups: list[str] | None, told: str, caplog: pytest.LogCaptureFixture
) -> None:
    provider, url = company
    provider.says.claims["groups"] = groups
    with new_browser(url) as browser:
        log_in(browser)
        by_session = browser.get("/cubes", headers={"accept": "application/json"})
    with new_browser(url) as program:
        token = provider.access_token(groups=groups)
        by_token = program.get("/cubes", headers={"accept": "application/json", "authorization": f"Bearer {token}"})
    for answer in (by_session, by_token):
        assert answer.status_code == (403 if told else 200)
        assert told in answer.text
    logged = [told in line for line in caplog.messages if line.startswith("no role user=carl")]
    assert logged == ([True] if told else [])


def test_the_provider_is_trusted_once_the_system_has_its_authority(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    certificates = Certificates.made(tmp_path)
    with fake_provider(certificates) as provider:
        with runner(tmp_path, provider).run() as node, new_browser(node.addresses["http"]) as browser:
            refused = log_in(browser)
        assert refused.status_code == 503
        assert "its certificate is not trusted: unable to get local issuer" in refused.text
        assert "SSL_CERT_FILE" in caplog.text
        certificates.install(monkeypatch)
        with runner(tmp_path, provider).run() as node, new_browser(node.addresses["http"]) as browser:
            assert log_in(browser).json()["groups"] == ["sales"]
