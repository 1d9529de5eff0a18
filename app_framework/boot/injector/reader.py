"""Reads the providers of a container into definitions, without calling any of them."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Iterator
from dataclasses import fields
from functools import partial
from typing import Any, Self, TypeVar, get_args, get_origin

from dependency_injector import providers, resources

from app_framework.boot.autowiring.annotations import UnresolvableHintError, read_hints, read_signature
from app_framework.boot.autowiring.factories import kind_of, provided_type
from app_framework.boot.autowiring.forms import NONE, STANDARD_MODULES, class_of, is_collection, unwrap_optional
from app_framework.boot.autowiring.parameters import Parameter
from app_framework.boot.autowiring.selection import is_value_type
from app_framework.boot.decorators import snake_case
from app_framework.boot.graph.definition import ContainerDefinition, Definition, FactoryKind, ProviderDefinition
from app_framework.boot.injector.local_resources import list_local_providers
from app_framework.boot.injector.running import RESOURCE
from app_framework.boot.origin import locate

_CALLING = (providers.Factory, providers.BaseSingleton, providers.Callable, RESOURCE)
_ABSTRACT = (providers.AbstractFactory, providers.AbstractSingleton, providers.AbstractCallable)
_SHARED = (providers.Singleton, providers.ThreadSafeSingleton, providers.Object, providers.Resource)
_PLUMBING = (providers.Configuration, providers.ConfigurationOption, providers.DependenciesContainer, providers.Self)
_ASYNC = (FactoryKind.COROUTINE, FactoryKind.ASYNC_GENERATOR)


class _UnusableProviderError(Exception):
    """Raised with the reason why a provider cannot be a component."""


def read_container(container: Any, component: Definition) -> tuple[ContainerDefinition, list[ProviderDefinition]]:
    """Return the new definition of a container, and one for each of its providers that can be injected.

    Args:
        container: a class or an instance.
        component: its definition as an ordinary source.
    """
    cls = container if isinstance(container, type) else container.declarative_parent or type(container)
    paths: dict[Any, tuple[str, ...]] = {}
    for path, provider in _walk(container):
        paths.setdefault(provider, path)
    found = []
    left_out = []
    for provider, path in paths.items():
        if isinstance(provider, _PLUMBING) or _is_unset(provider):
            continue
        if isinstance(provider, providers.Dependency) and (provider.last_overriding or provider.default) in paths:
            continue  # it is another name of that provider
        try:
            provides, labels, is_optional = unwrap_optional(_read_type(provider))
            _check_arguments(provider)
            _check_lifetimes(local := list_local_providers(provider))
        except (_UnusableProviderError, UnresolvableHintError) as error:
            left_out.append(f"the provider {cls.__name__}.{'.'.join(path)} ({locate(cls)}) cannot be injected: {error}")
            continue
        needed = [provider, *provider.traverse()]
        found.append(
            ProviderDefinition(
                ".".join((snake_case(cls.__name__), *path)),
                provides,
                provider,
                FactoryKind.PROVIDER,
                (Parameter("container", component.provides, qualifier=component.name),),
                target=cls,
                primary=isinstance(provider, (providers.Selector, *_ABSTRACT)),  # it stands for one of the others
                qualifier=path[-1],
                labels=labels,
                is_optional=is_optional,
                only_if_required=is_value_type(provides) or is_collection(provides) or any(map(_is_unset, needed)),
                container=component.name,
                path=path,
                is_shared=isinstance(provider, _SHARED),
                is_async=any(map(_is_async, needed)),
                needs_unit=bool(local),
            )
        )
    known = {field.name: getattr(component, field.name) for field in fields(Definition)}
    return ContainerDefinition(**known, left_out=tuple(left_out)), found


def _walk(container: Any, *path: str) -> Iterator[tuple[tuple[str, ...], Any]]:
    for name, provider in container.providers.items():
        if isinstance(provider, providers.Container):
            yield from _walk(provider, *path, name)
        else:
            yield (*path, name), provider


def _is_unset(provider: Any) -> bool:
    if isinstance(provider, providers.Dependency):
        return not provider.is_defined
    return isinstance(provider, _ABSTRACT) and not provider.overridden


def _read_type(provider: Any) -> Any:
    """Return the declared type of a provider. An override, such as a mock, does not change it."""
    found: Any = None
    if isinstance(provider, providers.Object):
        value = provider.provides
        found = type[value] if isinstance(value, type) else getattr(value, "__orig_class__", type(value))
    elif isinstance(provider, providers.Dependency):
        found = provider.instance_of
        if found is object:
            found = _read_type(provider.last_overriding or provider.default)
    elif isinstance(provider, providers.Selector) and provider.providers:
        first, *others = (class_of(_read_type(option)).__mro__ for option in provider.providers.values())
        common = (base for base in first if all(base in mro for mro in others))
        found = next((base for base in common if base.__module__ not in (*STANDARD_MODULES, "abc", "typing")), None)
    elif isinstance(provider, _CALLING):
        found = _read_result(provider.provides, is_entered=isinstance(provider, RESOURCE))
    if found is NONE and isinstance(provider, RESOURCE):
        raise _UnusableProviderError("it has no value. To open it, call `init_resources()` of the container")
    if found in (None, NONE, Any, object) or isinstance(found, TypeVar):
        raise _UnusableProviderError("its type is unknown. Give it a class, or a function with a return annotation")
    return found


def _read_result(factory: Any, *, is_entered: bool) -> Any:
    """Return the type that a class or function makes. The library enters a resource that is a context manager."""
    while isinstance(factory, partial):
        factory = factory.func
    if isinstance(factory, providers.Provider):
        return _read_type(factory)
    made = factory
    if not isinstance(get_origin(factory) or factory, type):
        receiver = getattr(factory, "__self__", None)
        made = _read_return(factory, receiver if isinstance(receiver, type) else type(receiver))
        if is_entered and (yielded := provided_type(made, FactoryKind.GENERATOR)) is not made:
            return yielded
    if not is_entered or made is None:
        return made
    cls: Any = class_of(made)
    if issubclass(cls, resources.Resource | resources.AsyncResource):
        declared = (argument for base in getattr(cls, "__orig_bases__", ()) for argument in get_args(base))
        return _read_return(cls.init, cls) or next(declared, None)
    enter = getattr(cls, "__enter__", None) or getattr(cls, "__aenter__", None)
    entered = enter and _read_return(enter, made)
    is_itself = entered is None or isinstance(entered, TypeVar) or entered in cls.__mro__
    return made if is_itself else entered


def _read_return(function: Any, owner: Any) -> Any:
    returned = read_hints(function, ["return"], owner).get("return")
    return owner if returned is Self else returned


def _check_arguments(provider: Any) -> None:
    """Refuse a factory whose callers have to pass further arguments."""
    if (
        isinstance(provider, providers.Factory | providers.BaseSingleton | providers.Callable)
        and provider.last_overriding is None
    ):
        factory: Any = provider.provides
        if hasattr(factory, "__signature__") or hasattr(factory, "__wrapped__"):
            return  # settings classes and decorators find arguments on their own
        with contextlib.suppress(TypeError, ValueError):  # it has no signature, or the call will name the error
            signature = read_signature(factory)
            bound = signature.bind_partial(*provider.args, **provider.kwargs)
            bound.apply_defaults()
            if missing := ", ".join(repr(name) for name in signature.parameters if name not in bound.arguments):
                raise _UnusableProviderError(f"it has no argument for {missing}. Inject the container, and call it")


def _check_lifetimes(local: list[Any]) -> None:
    if any(
        isinstance(dependency, (*_SHARED, providers.ThreadLocalSingleton)) and not dependency.overridden
        for dependency in local
    ):
        raise _UnusableProviderError(
            "a singleton would keep a ContextLocalResource after its unit of work has closed it. Use a Factory"
        )


def _is_async(provider: Any) -> bool:
    if not isinstance(provider, _CALLING) or isinstance(provider.provides, providers.Provider):
        return False
    factory: Any = provider.provides
    if isinstance(provider, RESOURCE):
        with contextlib.suppress(UnresolvableHintError):
            if hasattr(factory if inspect.isclass(factory) else _read_return(factory, None), "__aenter__"):
                return True
    return kind_of(factory) in _ASYNC
