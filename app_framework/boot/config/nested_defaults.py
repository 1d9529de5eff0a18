"""Keeps the other values of a default object, such as ``bank: Gateway = Gateway(verify=True)``, if one key is set.

Pydantic would create a new object from the configured keys and the defaults of the class. A default `dict` is no
such object, and is replaced as a whole.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from copy import deepcopy
from dataclasses import MISSING, fields, is_dataclass
from typing import Any, Literal, get_args, get_origin

from pydantic import BaseModel, Field, RootModel, ValidationError, create_model
from pydantic.dataclasses import is_pydantic_dataclass
from pydantic.fields import FieldInfo
from pydantic_core import ErrorDetails

from app_framework.boot.config.property_source import KeyPath
from app_framework.boot.config.shape import Shape, class_of, fields_of, key_of, model_of, written_key

Validate = Callable[[type[BaseModel], dict[str, Any]], BaseModel]


class NestedDefaults:
    """Completes the input of one model.

    Args:
        validate: returns the object of a model for its input.

    Attributes:
        errors: those of the nested objects that it has validated, each with its place in the whole input.
    """

    def __init__(self, validate: Validate) -> None:
        self._validate = validate
        self.errors: list[ErrorDetails] = []

    def complete(self, data: Any, shape: Shape | None, place: KeyPath = (), default: object = None) -> object:
        """Return the input for a place, in which each map for a default object has the other values of that object."""
        if shape is None:
            return data
        if isinstance(data, list):
            return [self.complete(item, shape.items, (*place, at)) for at, item in enumerate(data)]
        if not isinstance(data, dict):
            return data
        if _is_section(default) and (len(shape.models) < 2 or _accepts(type(default), data)):
            return self._change_default(default, data, shape, place)
        if shape.values is not None:
            return {key: self.complete(value, shape.values, (*place, key)) for key, value in data.items()}
        kinds = [class_of(model) for model in shape.models]
        fitting = [kind for kind in kinds if len(kinds) == 1 or _accepts(kind, data)]
        return self._complete_fields(fitting[0], data, place, {}) if fitting else data

    def _change_default(self, default: Any, data: dict[str, Any], shape: Shape, place: KeyPath) -> object:
        """Return the input for a default object with some other values, or the changed object itself."""
        kind = type(default)
        own = self._find_inputs(default)
        keys = _list_keys(kind)
        data = self._complete_fields(kind, data, place, own)
        kept = {name: value for name, value in own.items() if keys.get(name, name) not in data}
        if not kept and [kind] == [*map(class_of, shape.models)]:
            return data
        if changed := self._list_changed_again(default, own, kept):
            self.errors += [_describe_unkept((*place, keys.get(name, name)), kind) for name in changed]
            return default
        if _needs_input(kind):
            return _write_input(kind, kept) | data
        try:
            return self._create(kind, data, kept)
        except ValidationError as error:
            self.errors += [{**detail, "loc": (*place, *detail["loc"])} for detail in error.errors(include_url=False)]
            return default

    def _find_inputs(self, default: Any) -> dict[str, object]:
        """Return the values with which a default object was created, without those that its class derives."""
        inputs = _read_own_values(default)
        if _has_hooks(type(default)):
            for name in reversed(list(inputs)):  # derived fields usually come last
                others = {other: value for other, value in inputs.items() if other != name}
                if getattr(self._rebuild(type(default), others), name, MISSING) == inputs[name]:
                    inputs = others
        return inputs

    def _list_changed_again(self, default: Any, inputs: Mapping[str, object], kept: Iterable[str]) -> list[str]:
        """Return the kept fields whose finished values the class would change a second time."""
        if not _has_hooks(type(default)):
            return []
        rebuilt = self._rebuild(type(default), inputs)
        return [name for name in kept if getattr(rebuilt, name, MISSING) != inputs[name]]

    def _rebuild(self, kind: Any, values: Mapping[str, object]) -> object:
        """Return an object with some values of a default; None if its class refuses them."""
        try:
            if isinstance(kind, type) and is_dataclass(kind):
                return kind(**_copy_values(values))
            if _needs_input(kind):
                return self._validate(kind, _write_input(kind, values))
            return self._create(kind, {}, values)
        except Exception:  # the hooks of the class may fail in any way
            return None

    def _complete_fields(
        self, kind: type, data: dict[str, Any], place: KeyPath, own: Mapping[str, object]
    ) -> dict[str, Any]:
        """Return the input of a class with complete fields. `own` has the values that replace its defaults."""
        model = model_of(kind)
        shape = Shape(models=(model,))
        keys = _list_keys(kind)
        declared = fields_of(model)
        nested = [name for name, key in keys.items() if isinstance(data.get(key), dict | list)]
        dependent = [name for name in nested if declared[name].default_factory_takes_validated_data and name not in own]
        completed = {key: value for key, value in data.items() if key not in map(keys.get, dependent)}
        for name in sorted(nested, key=dependent.__contains__):
            if name in dependent:
                default = self._compute_default(model, name, completed, own)
            else:
                default = own[name] if name in own else _read_default(kind, name)
            inner = shape.fields[key_of(name, declared[name])]
            completed[keys[name]] = self.complete(data[keys[name]], inner, (*place, keys[name]), default)
        return completed

    def _compute_default(
        self, model: type[BaseModel], name: str, others: dict[str, Any], own: Mapping[str, object]
    ) -> object:
        """Return the default of a field whose factory reads the other fields; None if these are invalid."""
        keys = _list_keys(model)
        kept = {other: value for other, value in own.items() if keys.get(other, other) not in others}
        try:
            return getattr(self._create(model, others, kept), name)
        except ValidationError:  # the validation of the whole input reports it
            return None

    def _create(self, model: type[BaseModel], data: dict[str, Any], kept: Mapping[str, object]) -> BaseModel:
        """Return an object from input and from values that are valid already.

        These become the defaults of a subclass, because a validator may change or refuse its own result.
        """
        declared = fields_of(model)
        copied = _copy_values(kept)
        defaults: dict[str, Any] = {name: _define_field(value) for name, value in copied.items() if name in declared}
        extra = {name: value for name, value in kept.items() if name not in declared}
        with_defaults = create_model(model.__name__, __base__=model, __module__=model.__module__, **defaults)
        created = self._validate(with_defaults, extra | data)
        object.__setattr__(created, "__class__", model)
        created.model_fields_set.update(defaults)
        return created


def _read_default(kind: type, name: str) -> object:
    """Return the default of a field of a model or a dataclass."""
    if issubclass(kind, BaseModel):
        return _call_factory(fields_of(kind)[name])
    if not is_dataclass(kind):
        return None
    declared = next(declared for declared in fields(kind) if declared.name == name)
    default = declared.default if declared.default_factory is MISSING else declared.default_factory()
    return _call_factory(default) if isinstance(default, FieldInfo) else default


def _call_factory(info: FieldInfo) -> object:
    """Return the default of a field, unless it depends on other fields."""
    if info.default_factory is None or info.default_factory_takes_validated_data:
        return info.default
    return info.get_default(call_default_factory=True)


def _define_field(value: object) -> tuple[object, object]:
    """Return a field for `create_model` that has a value as it is."""
    return Any, Field(default_factory=lambda: value, validate_default=False)


def _has_hooks(kind: Any) -> bool:
    """Return whether code of a class may change its fields after they were given."""
    if isinstance(kind, type) and is_dataclass(kind):
        return hasattr(kind, "__post_init__") or is_pydantic_dataclass(kind)
    return _needs_input(kind) or kind.model_post_init is not BaseModel.model_post_init


def _needs_input(kind: Any) -> bool:
    """Return whether a class needs its values as input. A model's own validators would run again on an object."""
    if is_dataclass(kind):
        return True
    return any(validator.info.mode != "before" for validator in kind.__pydantic_decorators__.model_validators.values())


def _write_input(kind: type, values: Mapping[str, object]) -> dict[str, object]:
    keys = _list_keys(kind)
    return {keys.get(name, name): value for name, value in _copy_values(values).items()}


def _copy_values(values: Mapping[str, object]) -> dict[str, object]:
    """Return values that a hook may change without changing the default."""
    copied = dict(values)
    for name, value in values.items():
        with suppress(TypeError):  # a lock, for example
            copied[name] = deepcopy(value)
    return copied


def _describe_unkept(place: KeyPath, kind: type) -> ErrorDetails:
    reason = f"must be set too, because {kind.__name__} would change the value of its default a second time"
    return {"type": "default_not_kept", "loc": place, "msg": reason, "input": None}


def _is_section(value: object) -> bool:
    """Return whether a value is an object whose fields are keys."""
    if isinstance(value, BaseModel):
        return not isinstance(value, RootModel)
    return is_dataclass(value) and not isinstance(value, type)


def _read_own_values(default: Any) -> dict[str, object]:
    """Return the values of an object that may differ from the defaults of its class, by the names of their fields."""
    if isinstance(default, BaseModel):
        return {name: value for name, value in default if name in default.model_fields_set}
    return {declared.name: getattr(default, declared.name) for declared in fields(default) if declared.init}


def _list_keys(kind: type) -> dict[str, str]:
    """Return the key in the input for each field of a class."""
    model = model_of(kind)
    shape = Shape(models=(model,))
    return {name: written_key(shape, key_of(name, info)) for name, info in fields_of(model).items()}


def _accepts(kind: type, data: Mapping[str, object]) -> bool:
    """Return whether input is for this member of a union: the member has its keys, and its discriminator."""
    declared = fields_of(model_of(kind))
    annotations = {key: declared[name].annotation for name, key in _list_keys(kind).items()}
    for key, value in data.items():
        if key not in annotations:
            return False
        if get_origin(annotations[key]) is Literal and value not in get_args(annotations[key]):
            return False
    return True
