"""Reads the type hints and parameters of functions and constructors, in the same way on every version of Python."""

from __future__ import annotations

import annotationlib
import inspect
import sys
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from types import CodeType
from typing import Any, get_origin

from app_framework.boot.autowiring.forms import evaluate, inherited_variables, substitute
from app_framework.boot.origin import describe

_VARIADIC = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


@dataclass(eq=False)
class UnresolvableHintError(Exception):
    """Raised when a type hint cannot be evaluated at run time."""

    target: object  # the class or function with the hint
    name: str  # the undefined name; empty if the hint has another error
    module: str  # the module of the hint, which may be that of a base class
    other_error: str = ""  # the error, if it is not an undefined name

    @property
    def reason(self) -> str:
        """The error, as half a sentence."""
        return self.other_error or f"{self.name!r} is not defined there"

    def __str__(self) -> str:
        return f"{describe(self.target)} has a type hint that cannot be resolved: {self.reason}"


def read_annotations(function: Callable[..., Any]) -> dict[str, Any]:
    """Return the annotations of a function as they are written. Undefined names stay forward references."""
    try:
        return annotationlib.get_annotations(function, format=annotationlib.Format.FORWARDREF)
    except Exception:  # the error is reported when the text is evaluated
        return annotationlib.get_annotations(function, format=annotationlib.Format.STRING)


def read_signature(function: Callable[..., Any]) -> inspect.Signature:
    """Return the signature of a function, also if its annotations contain undefined names."""
    return inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)


def named_parameters(function: Callable[..., Any], skipped: int = 0) -> list[inspect.Parameter]:
    """Return the parameters of a function after the first ones, without ``*args`` and ``**kwargs``."""
    parameters = list(read_signature(function).parameters.values())[skipped:]
    return [parameter for parameter in parameters if parameter.kind not in _VARIADIC]


def read_hints(
    function: Callable[..., Any], names: Iterable[str], owner: Any = None, *, bring: bool = True
) -> dict[str, Any]:
    """Return some type hints of a function. The others are not evaluated, so their names need not exist.

    Args:
        function: the function.
        names: the names of the parameters, and ``return``.
        owner: the class of which the function is a method. It gives values to the type variables of its bases.
        bring: whether a name that is only imported for type checkers is requested from the module's ``__getattr__``.
            This way an auto-configuration that is off loads none of the classes that it would provide.

    Raises:
        UnresolvableHintError: when a hint cannot be evaluated.
    """
    annotations = read_annotations(function)
    return _Namespace(function, owner, bring).evaluate(
        {name: annotations[name] for name in names if name in annotations}
    )


def read_constructor(target: Any) -> tuple[list[inspect.Parameter], dict[str, Any]]:
    """Return the parameters of a class and their type hints.

    Raises:
        UnresolvableHintError: when a hint cannot be evaluated.
    """
    cls = get_origin(target) or target
    function = _find_constructor(cls)
    if function is None:
        return [], {}
    parameters = named_parameters(function, 1)
    annotations = read_annotations(function)
    if hasattr(cls, "__signature__"):  # such as a pydantic model, whose fields are not parameters of its `__init__`
        parameters = named_parameters(cls)
        fields = (parameter for parameter in parameters if parameter.default in (parameter.empty, None))
        annotations = {
            parameter.name: parameter.annotation for parameter in fields if parameter.annotation is not parameter.empty
        } | annotations
    wanted = {parameter.name: annotations[parameter.name] for parameter in parameters if parameter.name in annotations}
    try:
        return parameters, _Namespace(function, target, bring=True).evaluate(wanted)
    except UnresolvableHintError as error:
        error.target = cls
        raise


def _find_constructor(cls: type) -> Callable[..., Any] | None:
    """Return the method that takes the arguments of a class, or None if it is built in."""
    for name in ("__init__", "__new__"):
        for base in cls.__mro__[:-1]:
            found = vars(base).get(name)
            found = getattr(found, "__func__", found)
            # A protocol has a stand-in that calls the `__init__` of the next base.
            if found is not None and getattr(found, "__module__", "") not in ("typing", "typing_extensions"):
                if inspect.isfunction(inspect.unwrap(found)):
                    return found  # type: ignore[no-any-return]
                break
    return None


@lru_cache(maxsize=2_048)  # the same hints come many times
def _compiled(hint: str) -> CodeType:
    return compile(hint.strip(), "<type hint>", "eval")


class _Namespace:
    """The names that the hints of one function can use."""

    def __init__(self, function: Callable[..., Any], owner: Any, bring: bool) -> None:
        self._function = inspect.unwrap(function)
        self._owner = owner
        self._bring = bring
        self._bases: tuple[type, ...] = getattr(get_origin(owner) or owner, "__mro__", ())
        self._module: dict[str, Any] = getattr(self._function, "__globals__", {})
        if self._bases and self._module.get("__name__") not in sys.modules:  # it was generated, as for a `NamedTuple`
            self._module = self._module | getattr(sys.modules.get(self._bases[0].__module__), "__dict__", {})
        name = getattr(self._function, "__name__", "")
        self._home = next((base for base in self._bases if name in vars(base)), None)
        scopes = (self._home, self._function)
        self._names = {
            variable.__name__: variable for scope in scopes for variable in getattr(scope, "__type_params__", ())
        }

    def evaluate(self, annotations: Mapping[str, Any]) -> dict[str, Any]:
        """Return the values of some annotations."""
        values = inherited_variables(self._owner, self._home) if annotations else {}
        hints = {name: self._evaluate(annotation) for name, annotation in annotations.items()}
        return {name: substitute(hint, values) for name, hint in hints.items()} if values else hints

    def _evaluate(self, annotation: Any) -> Any:
        while not isinstance(annotation, type):
            try:
                if not isinstance(annotation, str):
                    return evaluate(annotation, self._module, self._names)
                # Most hints are classes, for which `typing` would only add time.
                value = eval(_compiled(annotation), self._module, self._names)  # noqa: S307  (as `typing` does)
                return value if isinstance(value, type) else evaluate(value, self._module, self._names)
            except NameError as error:
                name = error.name or str(error)
                if name in self._names or (found := self._find(name)) is None:
                    raise UnresolvableHintError(self._function, name, self._module.get("__name__", "")) from error
                self._names[name] = found
            except Exception as error:
                reason = f"{annotation!r} raises {type(error).__name__}: {error}"
                raise UnresolvableHintError(self._function, "", self._module.get("__name__", ""), reason) from error
        return annotation

    def _find(self, name: str) -> Any:
        """Return the value of a name that the module lacks, or None."""
        for base in self._bases:
            if isinstance(nested := vars(base).get(name), type):
                return nested
            if "__dataclass_fields__" in vars(base):  # its fields are repeated in the constructors of subclasses
                inherited = {variable.__name__: variable for variable in getattr(base, "__type_params__", ())}
                inherited = getattr(sys.modules.get(base.__module__), "__dict__", {}) | inherited
                if name in inherited:
                    return inherited[name]
        try:
            return self._module["__getattr__"](name) if self._bring and "__getattr__" in self._module else None
        except AttributeError:
            return None
