"""The definition of a component: the type it provides, its factory, and the components that it needs."""

from __future__ import annotations

import inspect
import sys
import types
import typing
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Callable,
    Collection,
    Generator,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from dataclasses import dataclass, replace
from enum import Enum
from functools import cached_property
from pathlib import Path
from typing import Any, TypeVar

from app_framework.boot.decorators import BeanMark, mark_of
from app_framework.boot.injection import Lazy, Named, Scope
from app_framework.boot.origin import Origin

T = TypeVar("T")
_GENERATORS = (Iterator, Generator, AsyncIterator, AsyncGenerator)


_BY_METHODS: dict[type, tuple[str, ...]] = {}


def found_by_methods(protocol: type[T]) -> type[T]:
    """Mark a protocol so that every component with its methods counts as one, without inheriting from it."""
    _BY_METHODS[protocol] = tuple(
        name for name, value in vars(protocol).items() if inspect.isfunction(value) and not name.startswith("_")
    )
    return protocol


class FactoryKind(Enum):
    """The kind of a factory: function, coroutine or generator. It decides how the component is created and closed."""

    PLAIN = "plain"
    COROUTINE = "coroutine"
    GENERATOR = "generator"
    ASYNC_GENERATOR = "async generator"
    VALUE = "value"
    PROPERTIES = "properties"


class Multiplicity(Enum):
    """The number of components that a parameter accepts."""

    ONE = "one"
    OPTIONAL = "optional"
    LIST = "list"
    DICT = "dict"
    LAZY = "lazy"


@dataclass(frozen=True, slots=True)
class Parameter:
    """One parameter of a factory."""

    name: str  # the parameter's name, which also decides between several candidates
    type: Any  # the type of the component, without the ``list[…]`` or ``| None`` around it
    want: Multiplicity = Multiplicity.ONE  # the number of components
    qualifier: str | None = None  # the component's name, if the hint requires one with `Named`
    has_default: bool = False  # whether the parameter has a default value

    @property
    def is_many(self) -> bool:
        """Whether it receives all components of its type."""
        return self.want in (Multiplicity.LIST, Multiplicity.DICT)

    @property
    def is_required(self) -> bool:
        """Whether there must be a component for it."""
        return not self.has_default and self.want in (Multiplicity.ONE, Multiplicity.LAZY)


@dataclass(frozen=True, eq=False)
class Definition:
    """The description of a component that the container has before it creates the component.

    Args:
        name: its name, unique in the application.
        provides: the type by which it is found.
        factory: creates it from the parameters.
        kind: the kind of factory.
        parameters: the parameters of the factory.
        target: the class or function in the source code, for messages.
        owner: id of the auto-configuration that defines it; None for the user's own.
        primary: whether it is chosen among several candidates.
        order: its position in injected lists.
        scope: whether it exists once per application or once per request.
        background: whether it is created while others are.
        dependencies: has no effect. Earlier versions had it.
        qualifier: the name by which parameters select it, if that is not its own. Components of different types can
            have the same one.
    """

    name: str
    provides: Any
    factory: Callable[..., Any]
    kind: FactoryKind
    parameters: tuple[Parameter, ...] = ()
    target: object = None
    owner: str | None = None
    primary: bool = False
    order: int = 0
    scope: Scope = "application"
    background: bool = False
    dependencies: tuple[str, ...] = ()
    qualifier: str = ""

    @property
    def selector(self) -> str:
        """The name by which parameters select it among the components of its type."""
        return self.qualifier or self.name

    def is_called(self, name: str) -> bool:
        """Return whether a name selects this component. The parameter ``crm_eu`` selects ``crm-eu``."""
        return name in (self.name, self.qualifier) or name == self.qualifier.replace("-", "_") != ""

    @property
    def origin(self) -> Origin:
        """The file and line of the class or function."""
        return locate(self.target if self.target is not None else self.factory)

    @property
    def provided_class(self) -> type:
        """The class behind `provides`, without type arguments."""
        origin = typing.get_origin(self.provides) or self.provides
        return origin if isinstance(origin, type) else object

    def satisfies(self, wanted: Any) -> bool:
        """Return whether this component can be injected where `wanted` is required.

        A class is satisfied by itself and its nominal subclasses, ``Repository[User]`` only by exactly that type. A
        class can also be named, as ``module:Class``, so that it need not be imported.
        """
        if isinstance(wanted, str):
            return any(_is_named(base, wanted) for base in self._ancestors)
        if not isinstance(wanted, type):
            return typing.get_origin(wanted) is not None and bool(self.provides == wanted)
        if wanted in self._ancestors or wanted not in _BY_METHODS:
            return wanted in self._ancestors
        methods = [getattr(self.provided_class, method, None) for method in _BY_METHODS[wanted]]
        return all(callable(each) and mark_of(each, BeanMark) is None for each in methods)

    @cached_property
    def _ancestors(self) -> frozenset[type]:
        """The provided class and its bases."""
        return frozenset(self.provided_class.__mro__)

    def __repr__(self) -> str:
        return f"<Definition {self.name!r} provides {type_name(self.provides)} at {self.origin}>"


class Definitions(dict[str, Definition]):
    """The definitions of an application by name, with an index of the classes that they provide."""

    def __init__(self) -> None:
        super().__init__()
        self._by_class: dict[str, dict[str, None]] = {}  # the names of the components, by the name of each class

    def __setitem__(self, name: str, definition: Definition) -> None:
        super().__setitem__(name, definition)
        for base in definition.provided_class.__mro__:
            self._by_class.setdefault(base.__qualname__, {})[name] = None

    def add(self, definition: Definition) -> None:
        """Add a definition under its name."""
        self[definition.name] = definition

    def copy(self) -> Definitions:
        """Return the same definitions, to which others can be added."""
        copied = Definitions()
        for each in self.values():
            copied.add(each)
        return copied

    def providing(self, wanted: Any) -> list[Definition]:
        """Return the definitions that satisfy a type, or a class that is named as ``module:Class``."""
        if wanted in _BY_METHODS:
            return [each for each in self.values() if each.satisfies(wanted)]
        if isinstance(wanted, str):
            name = getattr(_loaded_class(wanted), "__qualname__", wanted.partition(":")[2])
        else:
            name = getattr(typing.get_origin(wanted) or wanted, "__qualname__", "")
        return [self[found] for found in self._by_class.get(name, ()) if self[found].satisfies(wanted)]

    def matching(self, parameter: Parameter, besides: Definition | None = None) -> tuple[Definition, ...]:
        """Return the definitions for a parameter: exactly one if the choice is clear, or all for a list or a dict.

        This is the only place that decides what is injected, looked up or required by a handler. Among several
        candidates, ``primary`` decides, then the parameter's name.

        Args:
            parameter: the parameter.
            besides: the component that has the parameter. It never receives itself.
        """
        found = [each for each in self.providing(parameter.type) if each is not besides]
        if parameter.is_many:
            return tuple(sorted(found, key=lambda each: each.order))
        found = [each for each in found if parameter.qualifier is None or each.is_called(parameter.qualifier)]
        if len(found) > 1:
            primary = [each for each in found if each.primary]
            named = [each for each in found if each.is_called(parameter.name)]
            found = primary if len(primary) == 1 else named or found
        return tuple(found)


def _is_named(cls: type, wanted: str) -> bool:
    """Return whether a class has this name. The module is its own, a package above it, or one that exports it."""
    module, _, name = wanted.partition(":")
    if cls.__qualname__ != name:
        return _loaded_class(wanted) is cls
    return f"{cls.__module__}.".startswith(f"{module}.") or getattr(sys.modules.get(module), name, None) is cls


def _loaded_class(wanted: str) -> object:
    """Return the class that ``module:Class`` names, if it is loaded. It may have another name where it is defined."""
    module, _, name = wanted.partition(":")
    return getattr(sys.modules.get(module), "__dict__", {}).get(name)


@dataclass(eq=False)
class UnresolvableHintError(Exception):
    """Raised when a type hint contains a name that its module does not define at run time."""

    target: object  # the class or function with the hint
    name: str  # the undefined name
    module: str  # the module of the hint, which may be that of a base class

    def __str__(self) -> str:
        return f"{describe(self.target)} has a type hint that cannot be resolved: {self.name!r} is not defined"


def read_hints(target: Callable[..., Any], *, bring: bool = True) -> dict[str, Any]:
    """Return the type hints of a function, or of a class's constructor.

    A name that is only imported for type checkers is requested from the module's ``__getattr__``, if it has one. This
    way an auto-configuration that is off loads none of the classes that it would provide.

    Args:
        target: the function or class.
        bring: whether names are requested from the module's ``__getattr__``.

    Raises:
        UnresolvableHintError: when a hint contains a name that is only imported for type checkers.
    """
    function = inspect.getattr_static(target, "__init__") if isinstance(target, type) else target
    if function is object.__init__:
        return {}
    module: dict[str, Any] = getattr(inspect.unwrap(function), "__globals__", {})
    written = types.SimpleNamespace(__annotations__=read_annotations(function))
    names = {each.__name__: each for each in getattr(function, "__type_params__", ())}
    while True:
        try:
            return typing.get_type_hints(written, module, names, include_extras=True)
        except NameError as error:
            name = error.name or str(error)
            try:
                if not bring or name in names or "__getattr__" not in module:
                    raise AttributeError(name)
                names[name] = module["__getattr__"](name)
            except AttributeError:
                raise UnresolvableHintError(target, name, function.__module__) from error


def read_annotations(function: Callable[..., Any]) -> dict[str, Any]:
    """Return the annotations of a function as they are written. Undefined names stay forward references."""
    if sys.version_info >= (3, 14):
        import annotationlib

        return annotationlib.get_annotations(function, format=annotationlib.Format.FORWARDREF)
    return dict(getattr(function, "__annotations__", {}))


def read_signature(function: Callable[..., Any]) -> inspect.Signature:
    """Return the signature of a function, also if its annotations contain undefined names."""
    if sys.version_info >= (3, 14):
        import annotationlib

        return inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)
    return inspect.signature(function)


def read_parameters(target: Callable[..., Any], hints: Mapping[str, Any]) -> tuple[Parameter, ...]:
    """Return the parameters of a function, or of a class's constructor, from its type hints."""
    if isinstance(target, type) and inspect.getattr_static(target, "__init__") is object.__init__:
        return ()
    found = []
    for parameter in read_signature(target).parameters.values():
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            continue
        has_default = parameter.default is not parameter.empty
        found.append(read_parameter(parameter.name, hints.get(parameter.name), has_default))
    return tuple(found)


def read_parameter(name: str, hint: Any, has_default: bool = False) -> Parameter:
    """Read a parameter from its hint, without the `Annotated`, `| None`, `list`, `dict` and `Lazy` around the type."""
    qualifier = None
    if typing.get_origin(hint) is typing.Annotated:
        hint, *extras = typing.get_args(hint)
        qualifier = next((extra.name for extra in extras if isinstance(extra, Named)), None)
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin in (typing.Union, types.UnionType) and type(None) in arguments and len(arguments) == 2:
        inner = next(argument for argument in arguments if argument is not type(None))
        found = read_parameter(name, inner, has_default)
        want = Multiplicity.OPTIONAL if found.want is Multiplicity.ONE else found.want  # lists may be empty already
        return replace(found, want=want, qualifier=qualifier or found.qualifier)
    if not arguments:  # `typing.List` has an origin, too
        return Parameter(name, hint, Multiplicity.ONE, qualifier, has_default)
    if origin in (list, Sequence, Iterable, Collection):
        return Parameter(name, arguments[0], Multiplicity.LIST, qualifier, has_default)
    if origin in (dict, Mapping) and arguments[0] is str:
        return Parameter(name, arguments[1], Multiplicity.DICT, qualifier, has_default)
    if origin is Lazy:
        return Parameter(name, arguments[0], Multiplicity.LAZY, qualifier, has_default)
    return Parameter(name, hint, Multiplicity.ONE, qualifier, has_default)


def read_provided(target: Callable[..., Any], hints: Mapping[str, Any]) -> tuple[Any, FactoryKind]:
    """Return the type that a factory function provides, and the kind of factory, from its type hints."""
    provided = hints.get("return")
    kind = FactoryKind.PLAIN
    if inspect.isasyncgenfunction(target):
        kind = FactoryKind.ASYNC_GENERATOR
    elif inspect.isgeneratorfunction(target):
        kind = FactoryKind.GENERATOR
    elif inspect.iscoroutinefunction(target):
        kind = FactoryKind.COROUTINE
    if kind in (FactoryKind.GENERATOR, FactoryKind.ASYNC_GENERATOR) and typing.get_origin(provided) in _GENERATORS:
        provided = typing.get_args(provided)[0]
    return provided, kind


def locate(target: object) -> Origin:
    """Return the file and line of a class, function or module, with the shortest path that is clear."""
    target = inspect.unwrap(target) if callable(target) else target
    code = getattr(target, "__code__", None)
    if code is not None:
        return _file_origin(code.co_filename, code.co_firstlineno)
    subject = target if isinstance(target, type | types.ModuleType) else type(target)
    try:
        source = inspect.getsourcefile(subject)
        line = inspect.getsourcelines(subject)[1]
    except (OSError, TypeError):
        return Origin(f"{subject.__module__}.{subject.__qualname__}" if isinstance(subject, type) else str(subject))
    return _file_origin(source or "?", max(line, 1))


def describe(target: object) -> str:
    """Return the name of a class or function for messages: ``app.main.Greeter``."""
    module = getattr(target, "__module__", None)
    name = getattr(target, "__qualname__", None) or type(target).__qualname__
    return f"{module}.{name}" if module and module != "builtins" else str(name)


def type_name(provided: Any) -> str:
    """Return a type as written in code, without its module."""
    if isinstance(provided, type) and typing.get_origin(provided) is None:
        return provided.__qualname__
    return str(provided).replace("typing.", "")


def _file_origin(filename: str, line: int) -> Origin:
    path = Path(filename)
    shown = path
    roots = sorted(filter(None, sys.path), key=len, reverse=True)
    for base in (Path.cwd(), *map(Path, roots)):
        if path.is_relative_to(base):
            shown = path.relative_to(base)
            break
    return Origin(str(shown), line, None, path)
