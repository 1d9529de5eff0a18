"""Binds a part of the configuration to its model, and explains the values that the model refuses."""

from __future__ import annotations

import base64
import contextlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields, is_dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path, PurePath
from typing import Annotated, Any, get_type_hints

from pydantic import BaseModel, SecretStr, TypeAdapter, ValidationError
from pydantic.errors import PydanticSchemaGenerationError, PydanticUserError
from pydantic.fields import FieldInfo
from pydantic_core import ErrorDetails, InitErrorDetails

from app_framework._internal.text.durations import DURATION_HINT, parse_duration
from app_framework.boot.config.errors import ConfigProblem
from app_framework.boot.config.masking import MASK, scrub
from app_framework.boot.config.nested_defaults import NestedDefaults
from app_framework.boot.config.properties import ConfigProperties, Located, kebab, prefix_of
from app_framework.boot.config.property_source import Binary, ConfigValue, KeyPath, dotted
from app_framework.boot.config.shape import Shape, key_of, shape_of_models, unknown_key, written_key
from app_framework.boot.origin import Origin, describe, locate
from app_framework.errors import near_matches

_VALUE_LENGTH_MAX = 60
_LENGTH = re.compile(r"\w+ should have (?P<bound>at (least|most) \d+ \w+)")
_VERBS = ("is ", "must ", "has ", "does ", "needs ", "cannot ", "may ", "names ")
_KEY = "[key]"  # pydantic ends the place of an error about a key with it
_TYPE_ERRORS = ("_type", "_parsing", "_attributes_type", "_from_float", "_size")


@dataclass(frozen=True, slots=True)
class BindingContext:
    """The information about the environment that binding a model needs."""

    root: ConfigValue  # the merged values, with placeholders replaced
    shape: Shape  # the combined shape of all models
    directory: Path  # the base of relative paths that were not written in a file
    secret: Callable[[KeyPath], bool]  # returns whether the value at a path must not be shown
    also: Callable[[KeyPath], Sequence[Origin]]  # returns the other places that set a path


@dataclass(frozen=True, slots=True)
class Bound:
    """The result of binding one model."""

    instance: ConfigProperties | None  # the properties; None when there are problems
    problems: tuple[ConfigProblem, ...] = ()  # the values that were refused
    missing: tuple[ConfigProblem, ...] = ()  # the required values that are not set
    is_set: bool = True  # whether any source sets a value of the model


def bind(model: type[ConfigProperties], context: BindingContext) -> Bound:
    """Return the properties of `model`, or all errors in its part of the configuration."""
    prefix = tuple(prefix_of(model).split(".")) if prefix_of(model) else ()
    section = context.root.find(prefix)
    shape = shape_of_models([model]).at(prefix) or Shape(models=(model,))
    data = plain_input(section, shape, context.directory) if section else {}
    base = {"directory": context.directory}
    nested = NestedDefaults(lambda inner, values: _validate_model(inner, values, base))
    try:
        instance = _validate_model(model, nested.complete(data, shape), base)
        if errors := list(_check_defaults(instance, (), base)):
            raise ValidationError.from_exception_data(model.__name__, errors)
        refused = nested.errors
    except ValidationError as error:
        refused = [*nested.errors, *error.errors(include_url=False)]
    except PydanticUserError:
        try:
            model.model_rebuild(_parent_namespace_depth=0)
        except NameError as error:
            return Bound(None, (_describe_undefined_name(model, error),))
        raise
    if not refused:
        return Bound(instance)
    problems = _Translation(context, prefix).problems(refused)
    missing = tuple(problem for problem in problems if problem.code == "missing-value")
    is_set = bool(data) or (bool(prefix) and section is not None)
    return Bound(None, tuple(problem for problem in problems if problem not in missing), missing, is_set)


def _validate_model[M: BaseModel](model: type[M], data: object, context: dict[str, Any]) -> M:
    """Return the properties for some values. A plain `timedelta` accepts the texts of a `Duration`, too.

    Only texts that pydantic has refused are converted, so that the model's own validators see what was written.
    """
    try:
        return model.model_validate(data, context=context)
    except ValidationError as error:
        refused = [detail for detail in error.errors() if detail["type"] == "time_delta_parsing"]
        converted = [detail for detail in refused if _convert_duration(data, detail["loc"])]
        if not converted:
            raise
    return model.model_validate(data, context=context)


def _convert_duration(data: Any, place: Sequence[str | int]) -> bool:
    """Replace the text at the place of an error by its duration. Return False if it is none."""
    for step in place:
        is_key = isinstance(data, dict) and step in data
        is_index = isinstance(data, list) and isinstance(step, int) and step < len(data)
        if not (is_key or is_index):  # it names a member of a union
            continue
        if isinstance(data[step], str):
            with contextlib.suppress(ValueError):
                data[step] = parse_duration(data[step])
            return isinstance(data[step], timedelta)
        data = data[step]
    return False


def _describe_undefined_name(model: type, error: NameError) -> ConfigProblem:
    message = f"{describe(model)} has a type hint that cannot be resolved at run time: {error.name!r} is not defined"
    action = f"Import {error.name!r} outside of `if TYPE_CHECKING:`."
    return ConfigProblem("bad-value", message, locate(model), action=action)


def plain_input(value: ConfigValue, shape: Shape | None, directory: Path) -> object:
    """Return a value as input for the model: without unknown keys, and with numbers as text if text is expected."""
    inner = value.value
    if shape is None:
        return value.plain()
    if isinstance(inner, dict):
        known = shape.fields.keys() if shape.has_fields and not shape.takes_other_keys else inner.keys()
        return {
            written_key(shape, key): plain_input(child, shape.child(key), directory)
            for key, child in inner.items()
            if key in known
        }
    if isinstance(inner, list):
        return [plain_input(child, shape.items, directory) for child in inner]
    if isinstance(inner, bool) and not shape.takes_boolean:  # pydantic would take true for 1
        return value.text or str(inner).lower()
    if isinstance(inner, (int, float)) and shape.wants_text:
        return value.text if value.text is not None else str(inner)
    if isinstance(inner, float) and shape.wants_decimal and value.text is not None:
        with contextlib.suppress(ArithmeticError):  # `.inf` of YAML
            return Decimal(value.text)
    if isinstance(inner, Binary) and shape.wants_bytes:
        return base64.b64decode(inner)
    if isinstance(inner, str) and shape.located:
        return Located.at(inner, value.origin.directory or directory)
    return inner


def _check_defaults(value: object, place: KeyPath, context: Mapping[str, object]) -> Iterator[InitErrorDetails]:
    """Validate the defaults of all models below a value. Yield the errors, and store what the other defaults become.

    `ConfigProperties` do this themselves, but ordinary models and dataclasses take their defaults as they are.
    """
    for key, name, hint in _parts(value):
        inner = getattr(value, name) if name else value[key]  # type: ignore[index]
        if hint is not None:
            try:
                inner = TypeAdapter(hint).validate_python(inner, context=context)
                object.__setattr__(value, name, inner)  # also if the model is frozen
            except PydanticSchemaGenerationError:
                pass  # only the model's own configuration allows this type
            except ValidationError as error:
                for detail in error.errors():
                    loc = (*place, key, *detail["loc"])
                    yield InitErrorDetails(
                        type=detail["type"], loc=loc, input=detail["input"], ctx=detail.get("ctx", {})
                    )
                continue
        yield from _check_defaults(inner, (*place, key), context)


def _parts(value: object) -> Iterator[tuple[Any, str, Any]]:
    """Yield key, attribute and type of each part of a value. The type is None if the part was validated."""
    if isinstance(value, BaseModel):
        is_strict = value.model_config.get("validate_default", False)
        for name, info in type(value).model_fields.items():
            is_valid = is_strict or name in value.model_fields_set
            yield key_of(name, info), name, None if is_valid else _annotate(info)
    elif is_dataclass(value):
        hints = get_type_hints(type(value), include_extras=True)
        yield from ((field.name, field.name, hints[field.name]) for field in fields(value) if field.init)
    elif isinstance(value, (dict, list, tuple)):
        keys = value if isinstance(value, dict) else range(len(value))
        yield from ((key, "", None) for key in keys)


def _annotate(info: FieldInfo) -> object:
    """Return the type of a field with its rules. Outside of its model, pydantic would warn about an alias."""
    return Annotated[(info.annotation, *info.metadata)] if info.metadata else info.annotation


class _Translation:
    """Converts the errors of one validation into problems with place, value and advice."""

    def __init__(self, context: BindingContext, prefix: KeyPath) -> None:
        self._context = context
        self._prefix = prefix

    def problems(self, details: Iterable[ErrorDetails]) -> list[ConfigProblem]:
        """Return one problem for each place. The errors of all members of a union have the same place."""
        places: dict[KeyPath, list[ErrorDetails]] = {}
        for detail in details:
            if detail["type"] == "default_factory_not_called":  # the invalid field that it depends on is reported
                continue
            places.setdefault(self._path(detail), []).append(detail)
        deepest = [path for path in places if not any(_is_below(other, path) for other in places)]
        return [self._problem(path, places[path]) for path in places if path in deepest]

    def _path(self, detail: ErrorDetails) -> KeyPath:
        """Return the place of an error, without the names that pydantic gives to the members of unions."""
        value: ConfigValue | None = self._context.root.find(self._prefix)
        path = list(self._prefix)
        steps = detail["loc"]
        for at, step in enumerate(steps):
            if value is not None and isinstance(step, str) and value.at(step) is None:
                step = kebab(step)  # noqa: PLW2901
            child = value.at(step) if value else None
            if child is not None:
                path.append(step)
                value = child
            elif (at == len(steps) - 1 and detail["type"] == "missing") or self._is_field(path, step):
                path.append(step)
                value = None
        return tuple(path)

    def _is_field(self, path: Sequence[str | int], step: str | int) -> bool:
        """Return whether a place has a field of this name. If it is not configured, its default is refused."""
        shape = self._context.shape.at(path)
        return shape is not None and isinstance(step, str) and shape.field_named(step) is not None

    def _problem(self, path: KeyPath, details: Sequence[ErrorDetails]) -> ConfigProblem:
        first = details[0]
        key = dotted(path) or "the configuration"
        if first["type"] == "missing":
            return self._missing(path)
        if first["type"] == "extra_forbidden":
            where = self._context.shape.at(path[:-1]) or Shape()
            return unknown_key(str(path[-1]), where, path[:-1], self._origin(path, True), self._context.shape)
        if of_key := [detail for detail in details if detail["loc"][-1:] == (_KEY,)]:
            return self._refused_key(path, of_key)
        value = self._context.root.find(path)
        shape = self._context.shape.at(path)
        near: tuple[str, ...] = ()
        if shape and value and isinstance(value.value, str) and value.value not in shape.choices:
            near = near_matches(value.value, shape.choices)
        shown = self._shown(path, value, first["input"])
        reason = self._reason(details, shape)
        action = f"Set {key} to '{near[0]}'." if near else f"Correct the value of {key}."
        if first["type"] == "string_pattern_mismatch" and shape and shape.description:  # few people read patterns
            reason = "does not have the right form"
            action = f"{action} {shape.description}"
        message = self._scrubbed(_format_sentence(key, shown, reason) + self._elsewhere(path))
        return ConfigProblem("bad-value", message, self._origin(path), near, action, key=key)

    def _refused_key(self, path: KeyPath, details: Sequence[ErrorDetails]) -> ConfigProblem:
        """Return the problem for a key of a map that does not have the type of its keys."""
        where = dotted(path[:-1])
        around = self._context.shape.at(path[:-1])
        shape = around.keys if around else None
        near = near_matches(str(path[-1]), shape.choices) if shape else ()
        message = _format_sentence(where, f"the key '{path[-1]}'", self._reason(details, shape))
        action = f"Write '{near[0]}' instead of '{path[-1]}'." if near else f"Correct or remove this key of {where}."
        return ConfigProblem("bad-value", message, self._origin(path, of_key=True), near, action, key=dotted(path))

    def _missing(self, path: KeyPath) -> ConfigProblem:
        key = dotted(path)
        shape = self._context.shape.at(path)
        kind = f" ({expected(shape)})" if shape and expected(shape) else ""
        message = f"{key} must be set{kind}"
        return ConfigProblem(
            "missing-value", message, self._origin(path[:-1], of_key=True), action=f"Set {key}.", key=key
        )

    def _reason(self, details: Sequence[ErrorDetails], shape: Shape | None) -> str:
        """Return why a value is refused: it has the wrong type, or violates a rule for its type."""
        rules = [_rule(detail) for detail in details if not _is_about_kind(detail)]
        if len(rules) == len(details):
            return " or ".join(dict.fromkeys(rules))
        own = [
            _extract_own_message(detail).removeprefix("is not ") for detail in details if _extract_own_message(detail)
        ]
        if own and shape:
            own.extend([one_of(shape.choices)] if shape.choices else [])
        wanted = " or ".join(dict.fromkeys(own)) or (expected(shape) if shape else "")
        return f"is not {wanted}" if wanted else (rules or [_rule(details[0])])[0]

    def _shown(self, path: KeyPath, value: ConfigValue | None, given: object) -> str:
        """Return the refused value, masked if it is a secret."""
        if value is None and not isinstance(given, (str, int, float)):
            return ""
        if self._context.secret(path):
            return MASK
        if value is None:
            return f"its default '{given}'"
        if isinstance(value.value, (dict, list)):
            return ""
        if value.value is None:
            return "an empty value"
        text = scrub(value.text if value.text is not None else str(value.value))
        return f"'{text[:_VALUE_LENGTH_MAX]}…'" if len(text) > _VALUE_LENGTH_MAX else f"'{text}'"

    def _elsewhere(self, path: KeyPath) -> str:
        others = self._context.also(path)
        return f" (this property is also set in {', '.join(map(str, others))})" if others else ""

    def _scrubbed(self, message: str) -> str:
        """Remove secrets that a validator's message may contain."""
        section = self._context.root.find(self._prefix)
        if section:
            for path, leaf in section.leaves(self._prefix):
                text = leaf.text if leaf.text is not None else str(leaf.value)
                if len(text) > 3 and text in message and self._context.secret(path):
                    message = message.replace(text, MASK)
        return message

    def _origin(self, path: KeyPath, of_key: bool = False) -> Origin | None:
        while path:
            found = self._context.root.find(path)
            if found:
                return found.key_origin if of_key or isinstance(found.value, (dict, list)) else found.origin
            path = path[:-1]
        return None


def _format_sentence(key: str, shown: str, reason: str) -> str:
    """Return key, value and reason as one sentence. The reason may be a continuation or a sentence of its own."""
    goes_on = reason.startswith(_VERBS)
    if shown:
        return f"{key}: {shown} {reason}" if goes_on else f"{key}: {shown}: {reason}"
    return f"{key} {reason}" if goes_on else f"{key}: {reason}"


def _is_below(path: KeyPath, other: KeyPath) -> bool:
    return len(path) > len(other) and path[: len(other)] == other


def _is_about_kind(detail: ErrorDetails) -> bool:
    """Return whether an error says that the value has the wrong type."""
    kind = detail["type"]
    if kind.endswith(_TYPE_ERRORS) or kind in ("enum", "literal_error", "is_instance_of", "none_required"):
        return True
    return bool(_extract_own_message(detail))


def _extract_own_message(detail: ErrorDetails) -> str:
    """Return the message of one of our own validators about the type of a value: ``is not a size such as 10MB``."""
    words = str(detail.get("ctx", {}).get("error", "")) if detail["type"] == "value_error" else ""
    return words if words.startswith("is not ") else ""


def _rule(detail: ErrorDetails) -> str:
    """Return the message of a violated rule without pydantic's standard prefixes."""
    context: Mapping[str, Any] = detail.get("ctx", {})
    if detail["type"] in ("value_error", "assertion_error"):
        return str(context.get("error", detail["msg"]))
    message = detail["msg"]
    if found := _LENGTH.match(message):
        return f"must have {found['bound']}"
    for before, after in (("Input should be ", "must be "), ("Value should ", "must "), ("String should ", "must ")):
        if message.startswith(before):
            return after + message.removeprefix(before)
    return message[:1].lower() + message[1:]


def every_problem(bounds: Iterable[Bound]) -> list[ConfigProblem]:
    """Return the problems of several models. Missing values count only in models for which some value is set."""
    found: list[ConfigProblem] = []
    for bound in bounds:
        found.extend(bound.problems)
        if bound.is_set:
            found.extend(bound.missing)
    return found


_WORDS: tuple[tuple[type, str], ...] = (
    (bool, "true or false"),
    (int, "a whole number"),
    (float, "a number"),
    (Decimal, "a number"),
    (SecretStr, "text"),
    (str, "text"),
    (PurePath, "a path"),
    (timedelta, DURATION_HINT),
    (datetime, "a date with time"),
    (date, "a date"),
)


def expected(shape: Shape) -> str:
    """Return a description of the values that a place accepts. It is empty if there is none."""
    if shape.anything:
        return ""
    kinds = list(dict.fromkeys(filter(None, map(_describe_scalar_type, shape.scalars))))
    allowed = shape.choices
    if allowed:
        kinds.append(one_of(allowed))
    if shape.of_items:
        kinds.append("a list")
    if shape.is_map:
        kinds.append("a map of keys" if not shape.of_values else "a map")
    return " or ".join(kinds)


def one_of(allowed: Sequence[str]) -> str:
    """Return the description for a list of allowed values."""
    return f"one of: {', '.join(allowed)}" if len(allowed) > 1 else f"'{allowed[0]}'"


def _describe_scalar_type(scalar: object) -> str:
    if not isinstance(scalar, type) or issubclass(scalar, Enum):
        return ""
    for kind, word in _WORDS:
        if issubclass(scalar, kind):
            return word
    return f"a {scalar.__name__}" if not issubclass(scalar, ConfigProperties) else ""
