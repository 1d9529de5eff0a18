"""The keys that the property models know: the canonical spelling of a source, and the advice about unknown keys.

Keys of model fields become kebab-case (``joinTimeout`` is ``join-timeout``). Keys of maps stay as the user wrote them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence, Set as AbstractSet
from dataclasses import dataclass, field, fields, is_dataclass, replace
from decimal import Decimal
from enum import Enum
from functools import cache, cached_property, lru_cache
from pathlib import PurePath
from typing import Annotated, Any, Literal, TypeVar, Union, get_args, get_origin, get_type_hints

from pydantic import BaseModel, Secret, SecretBytes, SecretStr, create_model
from pydantic.fields import FieldInfo

from app_framework._internal.installation import install_command
from app_framework.boot.autowiring.forms import is_alias, unwrap
from app_framework.boot.config.errors import ConfigProblem
from app_framework.boot.config.missing_starters import KNOWN_STARTERS, MISSING_STARTER, OWNERS, describe_unowned
from app_framework.boot.config.properties import (
    ConfigProperties,
    KeepsDefaults,
    RelativeToOrigin,
    kebab,
    prefix_of,
)
from app_framework.boot.config.property_source import ConfigValue, KeyPath, by_variable, dotted, edit_distance, segments
from app_framework.boot.origin import Origin
from app_framework.errors import near_matches

_LISTS = (list, tuple, set, frozenset, Sequence, AbstractSet, Iterable)
_MAPS = (dict, Mapping)
_STAND_INS: dict[type[BaseModel], type] = {}
"""The dataclass or `TypedDict` for each model of `_as_model`."""


@dataclass(eq=False)
class Shape:
    """The values that are accepted at one place. A union accepts the values of all its members."""

    scalars: tuple[object, ...] = ()  # the types of single values, such as ``int`` or ``Literal["a", "b"]``
    models: tuple[type[BaseModel], ...] = ()  # the models whose fields are the keys at this place
    sections: dict[str, Shape] = field(default_factory=dict)  # the shapes of keys that come from the prefixes of models
    of_items: tuple[object, ...] = ()  # the annotations of list items
    of_values: tuple[object, ...] = ()  # the annotations of map values. The user chooses the keys of a map.
    of_keys: tuple[object, ...] = ()  # the annotations of these keys
    anything: bool = False  # whether every value is accepted
    optional: bool = False  # whether null is accepted
    open: bool = False  # whether unknown keys are accepted, because their models are not claimed yet
    located: bool = False  # whether text is a path relative to its file
    secret: bool = False  # whether the value, and everything in it, must not be shown
    keeps_defaults: KeepsDefaults | None = None  # the marker of a list that starters add to
    description: str = ""  # the description of the field, for messages

    @cached_property
    def fields(self) -> dict[str, Shape]:
        """The known keys by their canonical name."""
        found: dict[str, Shape] = {}
        for model in self.models:
            for name, info in fields_of(model).items():
                key = key_of(name, info)
                shape = replace(shape_of(info.annotation, *info.metadata), description=info.description or "")
                found[key] = joined(found[key], shape) if key in found else shape
        for key, shape in self.sections.items():
            found[key] = joined(found[key], shape) if key in found else shape
        return found

    @cached_property
    def items(self) -> Shape | None:
        """The shape of list items, or None if no list is accepted."""
        return _build_union_shape(self.of_items)

    @cached_property
    def values(self) -> Shape | None:
        """The shape of the values of a map with free keys, or None if the keys are fixed."""
        return _build_union_shape(self.of_values)

    @cached_property
    def keys(self) -> Shape | None:
        """The shape of the free keys of a map, or None if it is not known."""
        return _build_union_shape(self.of_keys)

    @property
    def has_fields(self) -> bool:
        """True if a map with known keys is accepted."""
        return bool(self.models or self.sections)

    @property
    def is_map(self) -> bool:
        """True if a map of any kind is accepted."""
        return self.has_fields or bool(self.of_values)

    @cached_property
    def takes_other_keys(self) -> bool:
        """True if unknown keys are not an error: a model reads them itself, or their models are not claimed yet."""
        return self.open or self.anything or bool(self.of_values) or any(map(_takes_any_key, self.models))

    @cached_property
    def choices(self) -> tuple[str, ...]:
        """The accepted values, if they can be listed."""
        found: list[str] = []
        for scalar in self.scalars:
            if get_origin(scalar) is Literal:
                found.extend(str(choice) for choice in get_args(scalar))
            elif isinstance(scalar, type) and issubclass(scalar, Enum):
                found.extend(str(member.value) for member in scalar)
        return tuple(dict.fromkeys(found))

    @cached_property
    def wants_text(self) -> bool:
        """True if text is accepted, but neither numbers nor booleans."""
        return not self.anything and bool(self.scalars) and all(map(_is_text, self.scalars))

    @cached_property
    def wants_decimal(self) -> bool:
        """True if a number with a fraction becomes a `Decimal`, and not a float."""
        return Decimal in self.scalars and float not in self.scalars and not self.anything

    @cached_property
    def wants_bytes(self) -> bool:
        """True if bytes are accepted."""
        return any(isinstance(scalar, type) and issubclass(scalar, bytes | SecretBytes) for scalar in self.scalars)

    @cached_property
    def takes_boolean(self) -> bool:
        """True if booleans are accepted."""
        known = self.scalars if not self.anything else ()
        return not known or any(scalar is bool or get_origin(scalar) is Literal for scalar in known)

    @cached_property
    def _has_secret_extras(self) -> bool:
        return any(map(_has_secret_extras, self.models))

    @cached_property
    def _spellings(self) -> Mapping[str, str]:
        names = {name: name for name in self.fields}
        for model in self.models:
            for name, info in model.model_fields.items():
                names.setdefault(name, key_of(name, info))
        return names

    @cached_property
    def by_variable(self) -> Mapping[str, Sequence[str]]:
        """The known keys, grouped by their common form in environment variables."""
        return by_variable(self.fields)

    def field_named(self, key: str) -> str | None:
        """Return the canonical name of the field that a key spells, or None."""
        return self._spellings.get(key) or self._spellings.get(kebab(key))

    def child(self, step: str | int) -> Shape | None:
        """Return the shape at a key or list position, or None if it is not known."""
        if isinstance(step, int):
            return self.items or (ANYTHING if self.anything else None)
        name = self.field_named(step)
        if name is not None:
            return self.fields[name]
        if self._has_secret_extras:
            return replace(ANYTHING, secret=True)
        return self.values or (ANYTHING if self.anything else None)

    def at(self, path: Iterable[str | int]) -> Shape | None:
        """Return the shape at a path, or None if it is not known."""
        found: Shape | None = self
        for step in path:
            if found is None:
                return None
            found = found.child(step)
        return found


ANYTHING = Shape(anything=True, optional=True)


def shape_of_models(models: Iterable[type[ConfigProperties]], *, open_root: bool = False) -> Shape:
    """Return the shape of a whole configuration whose sections are the prefixes of `models`."""
    return _shape_of_sections(tuple((prefix_of(model), model) for model in models), open_root)


@lru_cache(maxsize=256)  # shapes fill themselves when they are used, and each test of a suite needs the same ones
def _shape_of_sections(sections: tuple[tuple[str, type[ConfigProperties]], ...], is_open: bool) -> Shape:
    root = Shape(open=is_open)
    for prefix, model in sections:
        shape = Shape(models=(model,))
        for part in reversed(prefix.split(".") if prefix else ()):
            shape = Shape(sections={part: shape})
        root = joined(root, shape)
    return root


@lru_cache(maxsize=256)
def model_of_key(key: str) -> type[ConfigProperties]:
    """Return a model with a single key, for a setting that only code refers to."""
    *section, name = segments(key)
    fields: dict[str, Any] = {kebab(name).replace("-", "_"): (str | float | None, None)}
    options = {"prefix": ".".join(section)}
    return create_model(f"Setting {key}", __base__=ConfigProperties, __cls_kwargs__=options, **fields)


def shape_of(annotation: object, *metadata: object) -> Shape:
    """Return the shape that a field's annotation accepts."""
    shape = _build_shape(annotation)
    for extra in metadata:
        if isinstance(extra, KeepsDefaults):
            shape.keeps_defaults = extra
        elif isinstance(extra, RelativeToOrigin):
            shape.located = True
    return shape


def joined(one: Shape, other: Shape) -> Shape:
    """Return the shape that accepts the values of both shapes."""
    sections = dict(one.sections)
    for key, shape in other.sections.items():
        sections[key] = joined(sections[key], shape) if key in sections else shape
    return Shape(
        scalars=(*one.scalars, *other.scalars),
        models=tuple(dict.fromkeys((*one.models, *other.models))),
        sections=sections,
        of_items=(*one.of_items, *other.of_items),
        of_values=(*one.of_values, *other.of_values),
        of_keys=(*one.of_keys, *other.of_keys),
        anything=one.anything or other.anything,
        optional=one.optional or other.optional,
        open=one.open or other.open,
        located=one.located or other.located,
        secret=one.secret or other.secret,
        keeps_defaults=one.keeps_defaults or other.keeps_defaults,
        description=one.description or other.description,
    )


def _build_shape(annotation: object) -> Shape:
    origin = get_origin(annotation)
    arguments = get_args(annotation)
    if origin is Annotated:
        return shape_of(arguments[0], *arguments[1:])
    if origin is Union:
        return _build_union_shape(arguments) or ANYTHING
    if annotation is None or annotation is type(None):
        return Shape(optional=True)
    if annotation is Any or annotation is object or isinstance(annotation, TypeVar):
        return Shape(anything=True, optional=True)
    if is_alias(annotation):
        core, labels = unwrap(annotation)
        return shape_of(core, *labels)
    if hasattr(annotation, "__supertype__"):
        return _build_shape(annotation.__supertype__)
    return _build_class_shape(annotation, origin or annotation, arguments)


def _build_class_shape(annotation: object, kind: object, arguments: tuple[object, ...]) -> Shape:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        root = annotation.model_fields.get("root") if annotation.__pydantic_root_model__ else None
        return shape_of(root.annotation, *root.metadata) if root else Shape(models=(annotation,))
    if isinstance(annotation, type) and (is_dataclass(annotation) or hasattr(annotation, "__required_keys__")):
        return Shape(models=(_as_model(annotation),))
    if kind in _MAPS:
        return Shape(of_values=(arguments[1] if len(arguments) == 2 else Any,), of_keys=arguments[:1])
    if kind in _LISTS:
        items = tuple(argument for argument in arguments if argument is not Ellipsis)
        return Shape(of_items=items or (Any,))
    if isinstance(kind, type) and issubclass(kind, Secret):
        return replace(_build_shape(_find_secret_type(annotation)), secret=True)
    return Shape(scalars=(annotation,), secret=_mentions_secret(annotation))


def _find_secret_type(annotation: object) -> object:
    """Return the type inside of a `Secret`. A subclass names it in its bases."""
    if arguments := get_args(annotation):
        return arguments[0]
    bases = getattr(annotation, "__orig_bases__", ())
    return next((_find_secret_type(base) for base in bases if _mentions_secret(base)), Any)


def _mentions_secret(annotation: object, around: tuple[type, ...] = ()) -> bool:
    """Return whether a type is that of a secret, or of a collection with secrets."""
    kind = get_origin(annotation) or annotation
    if isinstance(kind, type) and issubclass(kind, Secret | SecretStr | SecretBytes):
        return True
    if isinstance(kind, type) and issubclass(kind, tuple) and hasattr(kind, "_fields"):  # a `NamedTuple`
        hints = {} if kind in around else _read_hints(kind)
        return any(_mentions_secret(hint, (*around, kind)) for hint in hints.values())
    return any(_mentions_secret(argument, around) for argument in get_args(annotation))


def _has_secret_extras(model: type[BaseModel]) -> bool:
    """Return whether a model takes the values of unknown keys for secrets."""
    is_open = model.model_config.get("extra") == "allow"
    return is_open and _mentions_secret(_read_hints(model).get("__pydantic_extra__"))


def _read_hints(kind: type) -> dict[str, object]:
    try:
        return get_type_hints(kind)
    except NameError:  # `bind` reports it
        return {}


def model_of(kind: Any) -> type[BaseModel]:
    """Return a model with the fields of a class."""
    model: type[BaseModel] = kind if issubclass(kind, BaseModel) else _as_model(kind)
    return model


def class_of(model: type[BaseModel]) -> type:
    """Return the class whose fields a model has: a dataclass, a `TypedDict`, or the model itself."""
    return _STAND_INS.get(model, model)


@cache
def _as_model(annotation: type) -> type[BaseModel]:
    """Return a model with the fields of a dataclass or a `TypedDict`."""
    try:
        hints = get_type_hints(annotation, include_extras=True)
    except NameError:  # `bind` reports it
        return create_model(annotation.__name__, __config__={"extra": "allow"})
    if is_dataclass(annotation):
        hints = {declared.name: hints[declared.name] for declared in fields(annotation) if declared.init}
    optional: dict[str, Any] = {name: (hint, None) for name, hint in hints.items()}
    model: type[BaseModel] = create_model(annotation.__name__, **optional)
    _STAND_INS[model] = annotation
    return model


def _build_union_shape(annotations: Iterable[object]) -> Shape | None:
    shapes = [_build_shape(annotation) for annotation in annotations]
    if not shapes:
        return None
    union = shapes[0]
    for shape in shapes[1:]:
        union = joined(union, shape)
    return union


def fields_of(model: type[BaseModel]) -> dict[str, FieldInfo]:
    """Return the fields of a model, also with types that were defined after it. `bind` reports undefined names."""
    if not getattr(model, "__pydantic_fields_complete__", True):
        model.model_rebuild(raise_errors=False, _parent_namespace_depth=0)
        if not getattr(model, "__pydantic_fields_complete__", True):
            _shape_of_sections.cache_clear()  # the missing name may be defined before the next application starts
    return model.model_fields


def key_of(name: str, info: FieldInfo) -> str:
    """Return the configuration key of a field."""
    return info.validation_alias if isinstance(info.validation_alias, str) else info.alias or kebab(name)


def written_key(shape: Shape, key: str) -> str:
    """Return the key as the model at a place spells it. Only `ConfigProperties` accept several spellings."""
    for model in shape.models:
        if issubclass(model, ConfigProperties):
            return key
        for name, info in model.model_fields.items():
            if key_of(name, info) == key:
                return info.validation_alias if isinstance(info.validation_alias, str) else info.alias or name
    return key


def _takes_any_key(model: type[BaseModel]) -> bool:
    """Return whether a model handles unknown keys itself: it allows them, or reads them before validation."""
    if model.model_config.get("extra") == "allow":
        return True
    return any(validator.info.mode == "before" for validator in model.__pydantic_decorators__.model_validators.values())


def _is_text(scalar: object) -> bool:
    if get_origin(scalar) is Literal:
        return all(isinstance(choice, str) for choice in get_args(scalar))
    if isinstance(scalar, type) and issubclass(scalar, Enum):
        return all(isinstance(member.value, str) for member in scalar)
    return isinstance(scalar, type) and issubclass(scalar, (str, bytes, PurePath, SecretStr, SecretBytes))


_KEYS_LISTED_MAX = 12


class Canonical:
    """One conversion of the sources of an environment.

    Args:
        shape: the combined shape of the claimed models.

    Attributes:
        problems: the errors that were found.
        unknown: the unknown keys and sections.
    """

    def __init__(self, shape: Shape) -> None:
        self.problems: list[ConfigProblem] = []
        self.unknown: list[ConfigProblem] = []
        self.shape = shape

    def root(self, root: ConfigValue) -> ConfigValue:
        """Return the root of a source in canonical spelling."""
        return self.value(root, self.shape, ())

    def value(self, value: ConfigValue, shape: Shape | None, path: KeyPath) -> ConfigValue:
        """Return a value in canonical spelling, according to the shape at its place."""
        if shape is None:
            return value
        if isinstance(value.value, dict):
            return self._map(value, value.value, shape, path)
        if isinstance(value.value, list) and shape.items is not None:
            items = [self.value(child, shape.items, (*path, at)) for at, child in enumerate(value.value)]
            return replace(value, value=items)
        if value.value is None and shape.is_map and not shape.optional:
            return replace(value, value={}, text=None)  # a section with all its keys commented out
        return value

    def _map(self, value: ConfigValue, keys: dict[str, ConfigValue], shape: Shape, path: KeyPath) -> ConfigValue:
        if shape.values is None and not shape.has_fields:
            return value
        found: dict[str, ConfigValue] = {}
        for key, child in keys.items():
            if shape.values is None:
                self._place(found, key, child, shape, path)
            else:
                name, entry = _entry(key, child, shape.values)
                self._put(found, name, self.value(entry, shape.child(name), (*path, name)), path)
        return replace(value, value=found)

    def _place(self, found: dict[str, ConfigValue], key: str, child: ConfigValue, shape: Shape, path: KeyPath) -> None:
        """Add one entry of a model's map under its canonical key."""
        name = shape.field_named(key)
        if name is None and "." in key:
            head, _, tail = key.partition(".")
            if shape.field_named(head) or not path:
                inner = ConfigValue({tail: child}, child.key_origin, child.key_origin)
                return self._place(found, head, inner, shape, path)
        if name is None:
            if not shape.takes_other_keys:
                below = [
                    ".".join(step for step in leaf_path if isinstance(step, str)) for leaf_path, _ in child.leaves()
                ]
                self.unknown.append(unknown_key(key, shape, path, child.key_origin, self.shape, below))
            name = key
        self._put(found, name, self.value(child, shape.child(name), (*path, name)), path)
        return None

    def _put(self, found: dict[str, ConfigValue], key: str, child: ConfigValue, path: KeyPath) -> None:
        found[key] = self._combined(found[key], child, (*path, key)) if key in found else child

    def _combined(self, first: ConfigValue, second: ConfigValue, path: KeyPath) -> ConfigValue:
        """Merge two spellings of one map. Two values for the same key are an error."""
        if not (isinstance(first.value, dict) and isinstance(second.value, dict)):
            message = f"{dotted(path)} is written twice; the first is at {first.key_origin}"
            action = f"Keep one of the two values of {dotted(path)}."
            self.problems.append(
                ConfigProblem("duplicate-key", message, second.key_origin, action=action, key=dotted(path))
            )
            return first
        keys = dict(first.value)
        for key, child in second.value.items():
            keys[key] = self._combined(keys[key], child, (*path, key)) if key in keys else child
        return replace(first, value=keys)


def _entry(key: str, child: ConfigValue, values: Shape) -> tuple[str, ConfigValue]:
    """Return the key and value that one line sets in a map: ``users.ana.password: x`` belongs to ``ana``.

    Keys of maps may contain dots, so a key is split only if its value cannot be a complete entry.
    """
    if "." not in key or values.scalars or values.anything or values.items:
        return key, child
    if isinstance(child.value, dict) and (not child.value or any(map(values.field_named, child.value))):
        return key, child
    parts = key.split(".")
    for at in range(1, len(parts)):
        if values.field_named(parts[at]):
            inner = ConfigValue({".".join(parts[at:]): child}, child.key_origin, child.key_origin)
            return ".".join(parts[:at]), inner
    return key, child


def unknown_key(
    key: str, shape: Shape, path: KeyPath, origin: Origin | None, root: Shape, below: Iterable[str] = ()
) -> ConfigProblem:
    """Return the problem for a key that the models at its place do not have. `below` are the keys that it contains."""
    from app_framework._internal.foreign_names import DATA_KEYS, REMOVED_SETTINGS, find_advice, find_setting

    problem = _describe_unknown(key, shape, path, origin, root)
    if advice := find_advice(REMOVED_SETTINGS, problem.key):
        return replace(problem, near=(), action=advice)
    is_about_data = path[0] in ("database", "schemas") if path else "database" in root.fields
    if is_about_data and (meant := find_advice(DATA_KEYS, key)):
        return replace(problem, near=(), action=f"Write {meant} instead of {problem.key}.")
    written = dict.fromkeys(".".join(filter(None, (dotted(path), key, suffix))) for suffix in below or [""])
    replacements = {spelling: found for spelling in written if (found := find_setting(spelling)) not in ("", spelling)}
    if replacements and {*replacements.values()} == {find_setting(whole := dotted((*path, key)))}:
        written, replacements = {whole: None}, {whole: find_setting(whole)}  # the keys below it stay as they are
    suggested = {dotted((*path, near_key)) for near_key in problem.near[:1] if path}
    if suggested.issuperset(replacements.values()) or problem.code == MISSING_STARTER:
        return problem
    changes = ", ".join(f"{found} instead of {spelling}" for spelling, found in replacements.items())
    rest = "" if len(replacements) == len(written) else f" Remove the other keys of '{problem.key}'."
    return replace(problem, near=(), action=f"Write {changes}.{rest}")


def _describe_unknown(key: str, shape: Shape, path: KeyPath, origin: Origin | None, root: Shape) -> ConfigProblem:
    if not path:
        return unknown_section(key, shape, origin)
    where = dotted(path)
    if (section := f"{where}.{key.partition('.')[0]}") in OWNERS:
        return describe_unowned(section, OWNERS[section], origin)
    near = near_matches(key, shape.fields) or _elsewhere(key, root)
    known = sorted(shape.fields)
    shown = ", ".join(known[:_KEYS_LISTED_MAX]) + (", …" if len(known) > _KEYS_LISTED_MAX else "")
    if near:
        action = f"Write '{near[0]}' instead of '{key}'."
    else:
        action = f"Remove '{key}': '{where}' knows {shown}." if known else f"Remove '{key}' below '{where}'."
    message = f"unknown key '{key}' in '{where}'"
    return ConfigProblem("unknown-key", message, origin, near, action, key=dotted((*path, key)))


def unknown_section(key: str, root: Shape, origin: Origin | None) -> ConfigProblem:
    """Return the problem for a top-level key that no installed starter and no component claims."""
    distribution = KNOWN_STARTERS.get(key)
    if distribution:
        return describe_unowned(key, distribution, origin)
    near = near_matches(key, root.fields) or _elsewhere(key, root)
    absent = () if near else tuple(name for name in KNOWN_STARTERS if edit_distance(key, name, 1) <= 1)
    if near:
        action = f"Write '{near[0]}' instead of '{key}'."
    elif absent:
        command = install_command(KNOWN_STARTERS[absent[0]])
        action = f"Write '{absent[0]}' instead of '{key}', and install its owner: {command}"
    else:
        action = (
            f"Remove the section '{key}', install the starter that owns it, or declare it in a ConfigProperties class "
            "that is scanned, listed or injected."
        )
    message = f"unknown section '{key}': no installed starter uses it"
    return ConfigProblem("unknown-section", message, origin, near or absent, action, key=key)


def _elsewhere(key: str, root: Shape) -> tuple[str, ...]:
    """Return the full keys that match a key one level below the root: ``port`` probably means ``server.port``."""
    homes = [
        f"{section}.{name}" for section, shape in root.fields.items() if (name := shape.field_named(key)) is not None
    ]
    return tuple(homes[:3]) if len(homes) <= 3 else ()
