"""The site of `make docs`, opened from disk: its Python reference is complete, and its search finds pages."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest
from playwright.sync_api import Browser

from docs.exports import list_exports, list_featured, list_packages
from tests.architecture.documented_packages import DOCUMENTED
from tests.chromium import chromium, needs_chromium  # noqa: F401
from tests.docs.page import ROOT

pytestmark = [pytest.mark.acceptance, pytest.mark.browser, needs_chromium]

QUESTIONS = {
    "How do I back up my data?": "back-up",
    "change the port": "web-server",
    "how to test a cluster": "test",
    "load a csv file": "load-files",
    "cron job": "schedule|jobs",
    "publish a message": "messenger",
    "year to date": "measure",
    "database migration": "migrate",
    "deploy to Kubernetes": "run-in-containers",
    "How can I connect Excel or Power BI?": "connect-your-tools",
    "DistributionTestHelper": "#app_framework.testing.DistributionTestHelper",
    "insert rows": "change-data",
    "environment variables": "reference/configuration",
    "CORS": "configure-the-web-server",
    "cron": "run-jobs",
    "year over year": "reference/measures|measure-recipes",
    "dependency injection": "concepts/components",
    "authentication": "secure-a-node",
    "health check": "run-in-production",
    "logging": "run-in-production",
    "websocket": "continuous-queries",
    "docker": "run-in-containers",
    "mock": "develop-and-test",
    "upsert": "change-data|query-from-python",
    "pagination": "reference/queries",
    "troubleshooting": "recover",
    "query cube from component": "query-from-python",
    "TTL": "keyed-tables",
    "distributed lock": "keyed-tables",
    "autocomplete yaml": "reference/configuration",
    "cache": "use-your-libraries",
    # Topics of FastAPI's manual
    "handling errors": "configure-the-web-server",
    "middleware": "configure-the-web-server",
    "SQL databases": "use-a-relational-database",
    "background tasks": "run-jobs",
    "static files": "write-routes",
    "lifespan events": "write-routes",
    "behind a proxy": "configure-the-web-server",
    "JWT tokens": "log-in",
    "server workers": "run-in-production",
    "debugging": "recover",
    "first steps": "first-node",
    "virtual environments": "install",
    "path parameters": "write-routes",
    "query parameters": "write-routes",
    "response model": "write-routes",
    "form data": "write-routes",
    "file upload": "write-routes",
    "templates": "write-routes",
    "server-sent events": "write-routes",
    "sub applications": "write-routes",
    "swagger": "write-routes",
    "async tests": "develop-and-test",
    # Topics of Spring Boot's manual
    "validation": "write-routes",
    "configuration properties": "reference/configuration",
    "log levels": "run-in-production",
    "observability": "run-in-production",
    "NoSQL": "document-databases",
    "CSRF": "configure-the-web-server",
    "externalized configuration": "reference/configuration",
    "profiles": "reference/configuration",
    "graceful shutdown": "run-in-production",
    "calling REST services": "use-your-libraries",
    "creating your own auto-configuration": "write-a-starter",
    "OAuth2": "log-in",
    "SSL": "configure-the-web-server",
    "metrics": "run-in-production",
    "tracing": "run-in-production",
    "container images": "run-in-containers",
}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("site")
    subprocess.run([sys.executable, "-m", "docs.sphinx.build_site", folder], cwd=ROOT, check=True)
    return folder


def test_every_exported_name_is_described(site: Path) -> None:
    assert {*DOCUMENTED} <= {*list_packages()}
    for package in list_packages():
        page = (site / f"reference/python/{package}.html").read_text(encoding="utf-8")
        assert [name for name in list_exports(package) if f'id="{package}.{name}"' not in page] == []


def test_the_python_reference_links_the_names_that_it_recommends(site: Path) -> None:
    page = (site / "reference/python.html").read_text(encoding="utf-8")
    featured = [*list_featured("For applications"), *list_featured("For starters")]
    assert featured
    assert [name for package, name in featured if f'#{package}.{name}"' not in page] == []


def test_guides_link_our_names_and_no_others(site: Path) -> None:
    def list_links(page: str) -> set[str]:
        return {*re.findall(r'href="[./]*reference/python/[\w.]+#([\w.]+)"', (site / page).read_text(encoding="utf-8"))}

    assert {"app_framework.sql.transactional"} <= list_links("how-to/use-a-relational-database.html")
    assert {"app_framework.component", "app_framework.Environment"} <= list_links("concepts/components.html")
    guides = {name for page in site.glob("how-to/*.html") for name in list_links(f"how-to/{page.name}")}
    assert guides.isdisjoint({"app_framework.olap.Order", "app_framework.boot.Origin"})


def test_only_constructors_that_users_call_are_shown(site: Path) -> None:
    def describe(package: str, name: str) -> str:
        page = (site / f"reference/python/{package}.html").read_text(encoding="utf-8")
        return page.split(f'id="{package}.{name}"')[1].partition('<dl class="py')[0]

    for word in ("sig-param", "Parameters"):
        assert word in describe("app_framework.database", "Table")
        assert word not in describe("app_framework.tables", "KeyedTables")


def test_everyday_questions_have_their_page_among_the_first_three(site: Path, chromium: Browser) -> None:  # noqa: F811
    page, requested, missed = chromium.new_page(offline=True), [], {}
    page.on("request", lambda request: requested.append(request.url))
    for question, wanted in QUESTIONS.items():
        page.goto((site / "index.html").as_uri())
        page.get_by_placeholder("Search").fill(question)
        page.keyboard.press("Enter")
        page.locator(".search-summary").filter(has_text=re.compile("finished|did not match")).wait_for()
        links = [link.get_attribute("href") for link in page.locator("ul.search a").all()[:3]]
        if not any(re.search(wanted, link) for link in links):
            missed[question] = links
    assert missed == {}
    assert [url for url in requested if not url.startswith(("file:", "data:"))] == []
