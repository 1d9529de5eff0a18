"""Secrets are recognised by their form, and ordinary words stay readable."""

from typing import Any, Literal

import pytest

from app_framework.boot import ConfigProperties
from app_framework.boot.config.masking import mask_urls, scrub
from app_framework.boot.management.redaction import Redactor, known_secrets
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.promise


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("https://canary@errors.example/1", "https://#@errors.example/1"),
        ("redis://:canary@cache:6379/0", "redis://#@cache:6379/0"),
        ("s3://key:can/a?ry@sales/a.csv", "s3://#@sales/a.csv"),
        ("amqp://ana@example.org:can@ary@queue", "amqp://#@queue"),
        ("nats://a:canary@one:4222,nats://b:canary@two", "nats://#@one:4222,nats://#@two"),
        ("https://files.example/a.csv?sv=1&code=canary", "https://files.example/a.csv?#"),
        ("https://files.example:8443?to=a@b&c=canary", "https://files.example:8443?#"),
        ("postgresql://shop@/shop?host=db&password=can ary", "postgresql://#@/shop?#"),
        ("host=db password=can;ary user=ana", "host=db password=# user=ana"),
        (r"host=db password = 'can\' a=ry' user=ana", "host=db password = # user=ana"),
        ("Server=db;PWD={can;a=ry};User Id=ana", "Server=db;PWD=#;User Id=ana"),
        ("User Id=ana;Password=can ary", "User Id=ana;Password=#"),
        ("AccountName=shop;AccountKey=canary==;Suffix=net", "AccountName=shop;AccountKey=#;Suffix=net"),
        ("jdbc:sqlserver://db;password=canary;", "jdbc:sqlserver://db;password=#;"),
        ("ana:can@ary@tcp(db:3306)/shop", "#@tcp(db:3306)/shop"),
        ("dsn=ana:can/ary@unix(/run/db.sock)/shop", "dsn=#@unix(/run/db.sock)/shop"),
        ("mysql://ana:canary@tcp(db)/shop", "mysql://#@tcp(db)/shop"),
        ("jdbc:oracle:thin:ana/canary@//db:1521/shop", "jdbc:oracle:thin:#@//db:1521/shop"),
        ('jdbc:oracle:oci:ana/"can@ ary"@shop', "jdbc:oracle:oci:#@shop"),
        ("options=-Dtrust.password=canary", "options=-Dtrust.password=#"),
    ],
)
def test_a_secret_is_masked_by_its_form(text, shown):
    assert scrub(text) == shown.replace("#", "******")
    assert scrub(scrub(text)) == scrub(text)


@pytest.mark.parametrize(
    "text",
    [
        "http://[::1]:8080/people/ana@example.org",
        "http://shop:8080/people/ana@example.org",
        '{"url":"http://shop:8080","mail":"ana@example.org"}',
        "Did you mean http://shop/orders? Then write it.",
        "jdbc:oracle:thin:@//db:1521/shop",
        "mailto:ana@example.org",
        "host=db bypass=yes keyboard=de",
        "orders.customer_key = customers.key AND l_orderkey=o_orderkey AND max_tokens = 5",
    ],
)
def test_other_texts_stay_readable(text):
    assert scrub(text) == text


@pytest.mark.parametrize("piece", ["a://a:", "a://a", "a://a?.", "?.", ":1", ",a:@", ",jdbc:oracle:a:@"])
def test_a_long_line_of_a_client_takes_linear_time(piece):
    """Quadratic time would be minutes."""
    assert mask_urls("a://" + piece * 50_000).startswith("a://")


class PartnerProperties(ConfigProperties, prefix="partner"):
    url: str = ""
    dsn: str = ""
    headers: dict[str, str] = {}  # noqa: RUF012
    extra_headers: tuple[str, ...] = ()
    tokens: dict[str, Any] = {}  # noqa: RUF012
    token_kind: Literal["subject", "client"] = "subject"


PARTNER = """
partner:
  url: postgresql://postgres:postgres@db/shop?sslmode=verify-full&password=canary%2F1
  dsn: Server=db;Pwd=canary-2;Key=region
  headers: {Accept: application/json, X-Partner: hidden-here, Authorization: Bearer canary-3, X-Shop-Key: canary-4}
  extra-headers: ["X-Tenant: hidden-here", Range]
  tokens: ${PARTNERS}
  token-kind: client
"""


@pytest.fixture
def environment():
    variables = {"PARTNERS": "{alp: {token: canary-5, groups: [customer]}}"}
    return ContextRunner(sources=[PartnerProperties]).yaml(PARTNER).environ(variables).prepare().environment


def test_the_values_of_headers_are_masked(environment):
    shown = environment.mask("partner", environment.get("partner"))
    assert set(shown["headers"].values()) == {"******"}
    assert shown["extra-headers"] == ["X-Tenant: ******", "Range"]
    assert "canary" not in str(shown)


def test_secrets_are_masked_in_other_texts_and_ordinary_words_are_not(environment):
    redactor = Redactor(known_secrets(environment))
    assert "canary" not in redactor.mask("canary/1 canary-2 canary-3 canary-4 canary-5")
    words = "a customer of the client in this region reads application/json from postgres with verify-full"
    assert redactor.mask(words) == words
