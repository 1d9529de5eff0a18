"""`@bean(each="http.clients")`: one component for each entry of a section, selected by the name of the entry."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

from app_framework.boot import ConfigProperties, Environment, Field, Named, bean, component
from app_framework.testing import ContextRunner


class ClientProperties(ConfigProperties):
    """One client."""

    url: str = Field(description="Its address.")


class HttpProperties(ConfigProperties, prefix="http"):
    """The clients of a service."""

    clients: dict[str, ClientProperties] = Field(default_factory=dict, description="The clients by name.")


class HttpClient:
    """A client for one address."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.is_closed = False


class Account:
    """Another type of component for the same entries."""

    def __init__(self, name: str) -> None:
        self.name = name


@bean(each="http.clients")
def client(name: str, properties: HttpProperties) -> Iterator[HttpClient]:
    made = HttpClient(properties.clients[name].url)
    yield made
    made.is_closed = True


def account_names(environment: Environment) -> list[str]:
    return ["billing"] if environment.contains("http.clients.billing") else []


@bean(each=account_names)
def account(name: str) -> Account:
    return Account(name)


@component
class Invoices:
    """Takes its client by the name of the parameter, by `Named`, and all of them."""

    def __init__(
        self,
        billing: HttpClient,
        other: Annotated[HttpClient, Named("crm-eu")],
        crm_eu: HttpClient,
        account: Account,
        clients: dict[str, HttpClient],
    ) -> None:
        self.found = (billing.url, other.url, crm_eu.url, account.name)
        self.clients = clients


TWO = "http: {clients: {billing: {url: b}, crm-eu: {url: c}}}"
runner = ContextRunner(sources=[client, account])


def test_the_name_of_an_entry_selects_its_component() -> None:
    with runner.sources(Invoices).yaml(TWO).run() as context:
        invoices = context[Invoices]
        assert invoices.found == ("b", "c", "c", "billing")
        assert list(invoices.clients) == ["billing", "crm-eu"]
        assert context.get(HttpClient, "billing") is invoices.clients["billing"]
        assert context.get(Account, "billing").name == "billing"
    assert all(each.is_closed for each in invoices.clients.values())


def test_a_single_entry_needs_no_name() -> None:
    with runner.yaml("http: {clients: {billing: {url: b}}}").run() as context:
        assert context[HttpClient].url == "b"


def test_without_an_entry_the_refusal_names_the_section() -> None:
    class Wanting:
        def __init__(self, client: HttpClient) -> None: ...

    failure = runner.sources(Wanting).yaml("http: {clients: {}}").fails()
    assert "each(http.clients) found no entry" in failure.description


def test_an_unclear_choice_lists_the_names_of_the_entries() -> None:
    class Wanting:
        def __init__(self, client: HttpClient) -> None: ...

    failure = runner.sources(Wanting).yaml(TWO).fails()
    assert "name the parameter 'billing' or 'crm-eu'" in failure.action


def test_a_factory_without_the_name_is_refused() -> None:
    @bean(each="http.clients")
    def nameless() -> HttpClient:
        return HttpClient("")

    failure = ContextRunner(sources=[nameless]).fails()
    assert "needs a parameter `name: str`" in failure.description
