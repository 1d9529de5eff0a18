"""The injected object has the defaults below all sources, and what is shown of it is the object."""

import json
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field, is_dataclass, make_dataclass, replace
from enum import Enum
from random import Random
from typing import Annotated, Literal, NamedTuple

import pytest
import yaml
from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Secret,
    SecretBytes,
    SecretStr,
    create_model,
    model_validator,
)

from app_framework.boot import ConfigProperties, Field
from app_framework.boot.config.property_source import segments
from app_framework.testing import ContextRunner


class Currency(Enum):
    EUR = "EUR"
    USD = "USD"


SCALARS = {
    int: lambda chance: chance.randrange(100),
    bool: lambda chance: chance.random() < 0.5,
    str: lambda chance: chance.choice(["a", "b", "c d"]),
}
MAP_KEYS = {str: ["x", "y"], int: [1, 2], Currency: list(Currency)}
SOURCES = ("file", "variable", "json", "argument", "test")


class Drawn:
    """A random settings class, with a random configuration and the object that they should give."""

    def __init__(self, seed):
        self.chance = Random(seed)
        self.fields = {}
        self.settings = {}
        self.model = self._draw_class(2, is_root=True)
        self.expected = self._configure(self.model(), ("shop",))

    def _draw_class(self, depth, *, is_root=False):
        kinds = {f"field_{name}": self._draw_type(depth) for name in "abc"}
        base = ConfigProperties if is_root else self.chance.choice([BaseModel, ConfigProperties, None])
        declare = field if base is None else Field
        declared = {}
        for name, kind in kinds.items():
            default = self._draw_value(kind)
            if self.chance.random() < 0.5 or (base is None and kind not in SCALARS):
                declared[name] = (kind, declare(default_factory=lambda default=default: default))
            else:
                declared[name] = (kind, declare(default=default))
        if base is None:
            created = make_dataclass("Part", [(name, *declaration) for name, declaration in declared.items()])
        else:
            options = {"prefix": "shop"} if is_root else {}
            created = create_model("Part", __base__=base, __cls_kwargs__=options, **declared)
        self.fields[created] = kinds
        return created

    def _draw_type(self, depth):
        if depth and self.chance.random() < 0.6:
            return self._draw_class(depth - 1)
        return self.chance.choice([*SCALARS, *(dict[key, int] for key in MAP_KEYS)])

    def _draw_value(self, kind):
        if kind in SCALARS:
            return SCALARS[kind](self.chance)
        if kind in self.fields:
            given = self.chance.sample(list(self.fields[kind].items()), self.chance.randrange(4))
            return kind(**{name: self._draw_value(inner) for name, inner in given})
        keys = self.chance.sample(MAP_KEYS[kind.__args__[0]], self.chance.randint(1, 2))
        return {key: self.chance.randrange(100) for key in keys}

    def _configure(self, default, path):
        """Set some keys below a default object, and return the object with these values."""
        changed = {}
        for name, kind in self.chance.sample(list(self.fields[type(default)].items()), 2):
            here = (*path, name.replace("_", "-"))
            if kind in self.fields:
                changed[name] = self._configure(getattr(default, name), here)
                continue
            changed[name] = value = self._draw_value(kind)
            entries = {(*here, write_key(key)): value[key] for key in value} if kind not in SCALARS else {here: value}
            self.settings |= entries
        return replace(default, **changed) if is_dataclass(default) else default.model_copy(update=changed)

    def load(self, folder):
        by_source = {source: {} for source in SOURCES}
        for path, value in self.settings.items():
            by_source[self.chance.choice(SOURCES)][".".join(path)] = value
        folder.write("application.yml", yaml.safe_dump(by_source["file"]))
        variables = {
            "APP_" + key.upper().replace(".", "_").replace("-", "_"): write_text(value)
            for key, value in by_source["variable"].items()
        }
        return folder.load(
            models=[self.model],
            environ={**variables, "APP_APPLICATION_JSON": json.dumps(by_source["json"])},
            arguments=[f"--{key}={write_text(value)}" for key, value in by_source["argument"].items()],
            properties=by_source["test"],
        )


def write_key(key):
    return key.value if isinstance(key, Enum) else str(key)


def write_text(value):
    return str(value).lower()


def flatten(value, path):
    """Return the innermost values of an object, or of shown data, by their paths."""
    if isinstance(value, BaseModel) or is_dataclass(value):
        value = {name.replace("_", "-"): inner for name, inner in vars(value).items()}
    if not isinstance(value, dict):
        return {path: value}
    return {at: leaf for key, inner in value.items() for at, leaf in flatten(inner, (*path, write_key(key))).items()}


@pytest.mark.promise
@pytest.mark.parametrize("seed", range(12))
def test_the_shown_values_are_those_of_the_injected_object(folder, seed):
    drawn = Drawn(seed)
    environment = drawn.load(folder)
    injected = flatten(environment.bind(drawn.model), ("shop",))
    assert injected == flatten(drawn.expected, ("shop",))

    shown = {}
    for key, setting in environment.effective(defaults=True).items():
        if key.startswith("shop."):
            shown |= flatten(setting.value, segments(key))
            assert setting.source.startswith("default") == (segments(key) not in drawn.settings)
    assert shown == injected
    assert {path: environment.explain(path)[0].value for path in injected} == injected
    assert flatten(environment.explain("shop")[0].value, ("shop",)) == injected


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(12, 500))
def test_the_same_for_many_classes(folder, seed):
    test_the_shown_values_are_those_of_the_injected_object(folder, seed)


class Gateway(BaseModel):
    kind: Literal["gateway"] = "gateway"
    url: str
    hosts: Annotated[list[str], BeforeValidator(lambda text: text.split(","))] = "localhost"
    header: Annotated[str, AfterValidator(lambda text: f"Bearer {text}")] = ""
    low: int = Field(default=0, alias="lowest")
    high: int = 1

    def model_post_init(self, context):
        if self.low > self.high:
            raise ValueError("low is above high")


class Cash(BaseModel):
    kind: Literal["cash"] = "cash"
    high: int = 2


@dataclass
class Branch:
    bank: Gateway = field(default_factory=lambda: Gateway(url="branch", high=9))


BANK = Gateway(url="bank", hosts="a,b", header="t", lowest=5, high=6)


class Payments(ConfigProperties, prefix="pay"):
    region: str = "eu"
    bank: Gateway = BANK
    either: Gateway | Cash | None = BANK
    regional: Gateway = Field(default_factory=lambda known: Gateway(url=known["region"]))
    branches: dict[str, Branch] = Field(default={})
    fees: dict[Currency, int] = Field(default={})
    code: Annotated[str, AfterValidator(str.upper)] = "x"


def bind(folder, **properties):
    return folder.load(models=[Payments], properties={"pay": properties}).bind(Payments)


def test_kept_values_are_not_validated_twice(folder):
    assert bind(folder, bank={"high": 7}).bank == BANK.model_copy(update={"high": 7})
    assert BANK.high == 6


def test_a_rule_of_the_model_sees_the_kept_values(folder):
    problems = folder.problems(models=[Payments], properties={"pay.bank.high": 4, "pay.either.high": "many"})
    assert [problem.partition(": ")[2] for problem in problems] == [
        "pay.bank: low is above high",
        "pay.either.high: 'many' is not a whole number",
    ]


def test_another_member_of_a_union_gets_nothing_of_the_default(folder):
    assert bind(folder, either={"kind": "cash"}).either == Cash()
    assert bind(folder, either={"lowest": 1}).either == BANK.model_copy(update={"low": 1})


def test_defaults_of_entries_and_of_dependent_factories_are_kept(folder):
    bound = bind(folder, region="us", regional={"high": 3}, branches={"north": {"bank": {"lowest": 8}}})
    bank = bound.branches["north"].bank
    assert (bound.regional.url, bound.regional.high) == ("us", 3)
    assert (type(bank), bank.url, bank.low, bank.high) == (Gateway, "branch", 8, 9)


def test_a_value_is_shown_as_its_validator_has_changed_it(folder):
    setting = folder.load(models=[Payments], properties={"pay.code": "at"}).effective()["pay.code"]
    assert (setting.value, setting.written) == ("AT", "at")


def test_an_error_about_a_key_names_the_key(folder):
    (problem,) = folder.problems(models=[Payments], environ={"APP_PAY_FEES_GBP": "2"})
    assert "pay.fees: the key 'gbp' is not one of: EUR, USD" in problem


class Server(BaseModel):
    host: str = "a"
    port: int = 1
    url: str | None = None
    paths: list[str] = []

    @model_validator(mode="after")
    def complete(self):
        self.url = self.url or f"http://{self.host}:{self.port}"
        self.paths.append("/api")
        return self


@dataclass
class Timer:
    name: str = ""
    seconds: int = 2

    def __post_init__(self):
        self.seconds *= 1000


class Mail(BaseModel):
    retries: int = 1


class Sms(Mail):
    pass


class Hooked(ConfigProperties, prefix="hooked"):
    model_config = ConfigDict(validate_default=False)

    server: Server = Server(port=80)
    usual: Timer = Timer()
    slow: Timer = Timer(seconds=5)
    channel: Mail | Sms = Sms()
    numbers: Iterable[int] = ()


def test_what_the_hooks_of_a_class_derive_follows_the_set_keys(folder):
    settings = {"server.host": "prod", "usual.name": "u", "channel.retries": 4, "numbers": [1, 2]}
    environment = folder.load(models=[Hooked], properties={f"hooked.{key}": value for key, value in settings.items()})
    assert environment.effective()["hooked.numbers"].value == [1, 2]
    bound = environment.bind(Hooked)
    assert (bound.server.url, bound.server.paths) == ("http://prod:80", ["/api"])
    assert (bound.usual.seconds, bound.channel, list(bound.numbers)) == (2000, Sms(retries=4), [1, 2])


def test_a_default_that_a_hook_would_change_twice_must_be_set(folder):
    (problem,) = folder.problems(models=[Hooked], properties={"hooked.slow.name": "s"})
    assert "hooked.slow.seconds must be set too, because Timer would change" in problem
    assert folder.load(models=[Hooked], properties={"hooked.slow.seconds": 7}).bind(Hooked).slow.seconds == 7000


class Account(NamedTuple):
    word: SecretStr


class Keys(BaseModel, extra="allow"):
    __pydantic_extra__: dict[str, SecretStr]


class Pin(Secret[int]):
    def _display(self):
        return str(self.get_secret_value())


class Phrase(SecretStr):
    pass


class Seed(SecretBytes):
    pass


@pytest.mark.promise
@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Secret[str], 4711),
        (Secret[list[int]], [4711]),
        (Pin, 4711),
        (Phrase | None, "4711"),
        (list[Seed], ["4711"]),
        (dict[str, Pin | bool], {"a": 4711}),
        (deque[Secret[str]], ["4711"]),
        (Account, ["4711"]),
        (Keys, {"a": "4711"}),
    ],
    ids=str,
)
def test_every_type_of_secret_is_masked(kind, value):
    fields = {"set_here": (kind, ...), "by_default": (Pin, Pin(4711))}
    model = create_model("Vault", __base__=ConfigProperties, __cls_kwargs__={"prefix": "vault"}, **fields)
    environment = ContextRunner().properties({"vault.set-here": value}).sources(model)
    with environment.run() as context:
        settings = [*context.environment.effective(defaults=True).values(), *context.environment.explain("vault")]
        assert "4711" not in repr(settings)
        assert "******" in repr(context.environment.explain("vault.set-here")[0].value)
