"""A person logs in at a certified identity provider, is known on every node, and out on all of them after a logout."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect, sync_playwright

from app_framework.messaging.server import free_port
from tests.acceptance.cluster import ClusterNode
from tests.chromium import FLAGS, PATH, needs_chromium

pytestmark = [
    pytest.mark.acceptance,
    pytest.mark.skipif(shutil.which("npm") is None, reason="needs npm: apt-get install npm"),
    needs_chromium,
]
CONFIGURATION = """
cluster: {{secret: a secret of the nodes of this test}}
security:
  roles: {{reader: [sales]}}
  users: {{rescue: {{password: a password for emergencies, roles: admin}}}}
  oidc: {{issuer: "{issuer}", client-id: shop, client-secret: "a+secret%of/the=test", name-claim: sub}}
"""


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[tuple[str, str]]:
    """The addresses of two nodes of a cluster, whose company has a provider."""
    issuer, *ports = (free_port() for _ in range(3))
    first, second = (f"http://127.0.0.1:{port}" for port in ports)
    program = tmp_path / "provider.mjs"
    program.write_text(Path(__file__).with_name("identity_provider.mjs").read_text())
    subprocess.run(["npm", "install", "--silent", "oidc-provider@9"], cwd=tmp_path, check=True, timeout=300)
    (tmp_path / "application.yml").write_text(CONFIGURATION.format(issuer=f"http://127.0.0.1:{issuer}"))
    command = ["node", str(program), str(issuer), f"{first},{second}"]
    with subprocess.Popen(
        command, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
    ) as provider:
        assert provider.stdout is not None
        assert provider.stdout.readline() == "ready\n"
        settings = ("--config", str(tmp_path / "application.yml"))
        a = ClusterNode(tmp_path, "a", *settings, port=ports[0]).start().ready()
        b = ClusterNode(tmp_path, "b", *settings, "--peer", first, port=ports[1]).start().ready()
        try:
            yield first, second
        finally:
            for node in (b, a):
                node.kill()
            provider.terminate()


def test_a_login_holds_on_all_nodes_until_the_logout(nodes: tuple[str, str]) -> None:
    first, second = nodes
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=PATH, args=FLAGS) as browser:
        context = browser.new_context()
        page = context.new_page()
        page.goto(f"{first}/studio")
        page.get_by_role("link", name="Log in with your company account").click()
        log_in(page, "carl")
        expect(page.get_by_test_id("user")).to_have_text("carl")
        assert page.url == f"{first}/studio"
        other = context.new_page()
        other.goto(f"{second}/login/sessions")
        expect(other.get_by_role("heading", name="carl")).to_be_visible()
        other.get_by_role("button", name="Log out").click()
        other.locator("button[name=logout]").click()  # at the provider, which ends its own session, too
        expect(other.get_by_role("heading", name="Log in")).to_be_visible()
        for node in nodes:
            page.goto(f"{node}/studio")
            expect(page.get_by_role("heading", name="Log in")).to_be_visible()


def log_in(page: Page, name: str) -> None:
    """Fill in the provider's own pages: the login, then the consent."""
    page.locator("[name=login]").fill(name)
    page.locator("[name=password]").fill("anything")
    page.locator("button[type=submit]").click()
    page.locator("button[type=submit]").click()
