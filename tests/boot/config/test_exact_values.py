"""Decimals and bytes keep their values, from every source and in every report."""

from decimal import Decimal
from typing import Annotated

import pytest
from pydantic import SecretBytes

from app_framework.boot import ConfigProperties, Field
from app_framework.testing import Client, ContextRunner

LONG = "1234567890.123456789012"


class Prices(ConfigProperties, prefix="prices"):
    limit: Annotated[Decimal, Field(gt=0)] | None = None
    rates: dict[str, list[Decimal]] = Field(default_factory=dict)
    magic: bytes = b"\xff\xd8"
    key: SecretBytes | None = None


PRICES = ContextRunner(sources=[Prices])


@pytest.mark.slow
@pytest.mark.parametrize("text", [LONG, "0.10", "1E-400", "1E+400", "7"])
def test_a_decimal_has_the_digits_that_were_written(text: str) -> None:
    for runner in (
        PRICES.yaml(f"prices: {{limit: {text}, rates: {{usd: ['${{prices.limit}}']}}}}"),
        PRICES.environ({"APP_PRICES_LIMIT": text, "APP_PRICES_RATES": f"{{usd: [{text}]}}"}),
        PRICES.arguments(f"--prices.limit={text}", f"--prices.rates.usd={text}"),
        PRICES.properties({"prices.limit": Decimal(text), "prices.rates.usd": [text]}),
    ):
        prices = runner.prepare().environment.bind(Prices)
        assert (str(prices.limit), str(prices.rates["usd"][0])) == (text, text)


def test_bytes_may_look_like_numbers_or_be_no_text() -> None:
    prices = PRICES.yaml("prices: {magic: 0x10}").environ({"APP_PRICES_KEY": "1.50"}).prepare().environment.bind(Prices)
    assert (prices.magic, prices.key) == (b"0x10", SecretBytes(b"1.50"))
    assert PRICES.properties({"prices.magic": b"\x89PNG"}).prepare().environment.bind(Prices).magic == b"\x89PNG"


@pytest.mark.slow
def test_the_actuator_shows_bytes_that_are_no_text_in_base64() -> None:
    settings = {
        "server.enabled": False,
        "management.endpoints.web.exposure.include": ["configprops", "env"],
        "management.endpoint.configprops.show-values": "always",
    }
    with PRICES.installed().only("web").properties(settings).run() as context, Client(context) as client:
        assert '"magic":"/9g="' in client.get("/actuator/configprops").text
        assert client.get("/actuator/env").status_code == 200
