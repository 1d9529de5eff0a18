"""The public surface of this version, and the comparison with that of a release.

`python -m tests.compatibility.surface tests/compatibility/VERSION/surface.json` writes it down for a release.
"""

from __future__ import annotations

import importlib
import inspect
import json
import pkgutil
import sys
from collections.abc import Iterator, Mapping
from enum import EnumType
from pathlib import Path
from typing import Any

import click

import app_framework
from app_framework import Application, errors
from app_framework.boot.config.schema import json_schema
from app_framework.cli.program import program
from app_framework.engines.properties import EnginesProperties
from app_framework.sql.properties import SqlProperties
from app_framework.testing import Client, ContextRunner

Surface = Mapping[str, Mapping[str, Any]]
"""Part (python, commands, settings, routes) to name to what may be given to it; None for what takes nothing."""

_ANY_NUMBER = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
_BY_NAME = (inspect.Parameter.POSITIONAL_OR_KEYWORD, inspect.Parameter.KEYWORD_ONLY)


def surface() -> Surface:
    """Return what the installed version offers."""
    with ContextRunner.of(Application(name="surface")).yaml(_EVERYTHING).run() as context:
        described = Client(context).get("/openapi.json").json()
        schema = json_schema([*context.environment.models, EnginesProperties, SqlProperties])
    return {
        "python": dict(_python()),
        "commands": dict(_commands(program, "af")),
        "settings": dict.fromkeys(sorted(set(_settings(schema, schema)))),
        "routes": dict(_routes(described)),
    }


def broken(released: Surface, current: Surface) -> Iterator[str]:
    """Yield a line for each promise of a release that the current version does not keep."""
    for part, names in released.items():
        for name, before in names.items():
            if name not in current[part]:
                yield f"{part}: {name} is gone"
            elif before is None:
                continue
            elif part == "python":
                yield from _broken_calls(name, before, current[part][name])
            else:
                yield from (f"{part}: {name} has no {each}" for each in before if each not in current[part][name])


def _broken_calls(name: str, before: str, now: str | None) -> Iterator[str]:
    """Try the calls that the release allowed: the shortest, all arguments by position, and all by name."""
    if now is None:
        yield f"python: {name} cannot be called"
        return
    parameters = [each for each in _signature(before).parameters.values() if each.kind not in _ANY_NUMBER]
    required = [each for each in parameters if each.default is each.empty]
    for given, by_name in (
        (required, _BY_NAME),
        (parameters, (inspect.Parameter.KEYWORD_ONLY,)),
        (parameters, _BY_NAME),
    ):
        args = [each.name for each in given if each.kind not in by_name]
        kwargs = {each.name: each.name for each in given if each.kind in by_name}
        try:
            bound = _signature(now).bind(*args, **kwargs).arguments
        except TypeError as error:
            yield f"python: {name}({', '.join([*args, *(f'{each}=…' for each in kwargs)])}) fails: {error}"
            return
        moved = [each for each in args if bound.get(each, each) != each]
        if moved:
            yield f"python: {name} takes {', '.join(moved)} at another position"
            return


def _signature(text: str) -> inspect.Signature:
    return inspect.signature(eval(f"lambda {text}: 0"))


def _python() -> Iterator[tuple[str, str | None]]:
    """Yield every exported name, and of classes their public members, also the inherited ones."""
    for package, names in _exported().items():
        module = importlib.import_module(package)
        for name in dict.fromkeys([*names, *_released(package)]):
            value = getattr(module, name, None)
            if value is None or inspect.ismodule(value):
                continue
            yield f"{package}.{name}", _parameters(value)
            if inspect.isclass(value):
                for member in _members(value):
                    yield f"{package}.{name}.{member}", _parameters(getattr(value, member, None))


def _members(owner: type) -> list[str]:
    """Return the public members of a class. Those of other libraries' bases change with their versions."""
    ours = [each for each in owner.__mro__ if each.__module__.startswith("app_framework")]
    return sorted({member for each in ours for member in vars(each) if not member.startswith("_")})


def _released(package: str) -> list[str]:
    """Return the names of a package in earlier releases: those that were renamed still work, and are not documented."""
    found: dict[str, None] = {}
    for path in Path(__file__).parent.glob("*/surface.json"):
        for name in json.loads(path.read_text(encoding="utf-8"))["python"]:
            if name.startswith(f"{package}."):
                found[name.removeprefix(f"{package}.").partition(".")[0]] = None
    return list(found)


def _exported() -> dict[str, list[str]]:
    """Return the names in `__all__` of every package, and the errors that all packages share."""
    packages = [each.name for each in pkgutil.iter_modules(app_framework.__path__, "app_framework.") if each.ispkg]
    found = {name: list(getattr(importlib.import_module(name), "__all__", ())) for name in ["app_framework", *packages]}
    own = [name for name, value in vars(errors).items() if getattr(value, "__module__", "") == errors.__name__]
    return found | {errors.__name__: [name for name in own if not name.startswith("_")]}


def _parameters(value: object) -> str | None:
    """Return the parameters of something that can be called, with 0 for every default; None for anything else."""
    if not callable(value) or isinstance(value, EnumType):  # the signature of an enumeration is Python's, and changes
        return None
    try:
        signature = inspect.signature(value)
    except (TypeError, ValueError):
        return None
    plain = [
        each.replace(annotation=each.empty, default=each.empty if each.default is each.empty else 0)
        for each in signature.parameters.values()
    ]
    return str(inspect.Signature(plain))[1:-1]


def _commands(command: click.Command, path: str) -> Iterator[tuple[str, list[str]]]:
    """Yield every command with its options, and its arguments as ``<name>``."""
    names = [
        name
        for parameter in command.params
        for name in ([f"<{parameter.name}>"] if isinstance(parameter, click.Argument) else parameter.opts)
    ]
    yield path, sorted(names)
    if isinstance(command, click.Group):
        context = click.Context(command, info_name=path)
        for name in command.list_commands(context):
            below = command.get_command(context, name)
            assert below is not None
            yield from _commands(below, f"{path} {name}")


def _settings(schema: Mapping[str, Any], node: object, path: str = "", above: tuple[str, ...] = ()) -> Iterator[str]:
    """Yield the path of every setting that `application.yml` may have; ``*`` stands for names of the user's choice."""
    if not isinstance(node, Mapping):
        return
    reference = str(node.get("$ref", "")).rpartition("/")[2]
    if reference and reference not in above:
        yield from _settings(schema, schema["definitions"][reference], path, (*above, reference))
    for choice in (*node.get("anyOf", ()), *node.get("oneOf", ()), *node.get("allOf", ())):
        yield from _settings(schema, choice, path, above)
    for below in (node.get("additionalProperties"), node.get("items")):
        yield from _settings(schema, below, f"{path}.*", above)
    for name, below in node.get("properties", {}).items():
        full = f"{path}.{name}" if path else name
        yield full
        yield from _settings(schema, below, full, above)


def _routes(described: Mapping[str, Any]) -> Iterator[tuple[str, list[str]]]:
    """Yield every HTTP operation with its parameters and the fields of its body."""
    schemas = described["components"]["schemas"]
    for path, operations in described["paths"].items():
        for method, operation in operations.items():
            names = [f"{each['in']} {each['name']}" for each in operation.get("parameters", ())]
            for media in operation.get("requestBody", {}).get("content", {}).values():
                schema = media["schema"]
                body = schemas[schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema
                names += [f"body {field}" for field in body.get("properties", ())]
            yield f"{method.upper()} {path}", sorted(set(names))


_EVERYTHING = """
server: {enabled: false}
database: {tables: {facts: {columns: {name: text, value: bigint}}}}
schemas: {Facts: {base: facts, cubes: {facts: auto}}}
management: {endpoints.web.exposure.include: ["*"]}
"""


if __name__ == "__main__":
    Path(sys.argv[1]).write_text(json.dumps(surface(), indent=0, sort_keys=True) + "\n", encoding="utf-8")
