"""The store of components. Users can have them in a container of dependency-injector.

`wiring` has decided what each parameter receives, so this module only keeps the objects. It does not use the library's
factories and ``@inject``; see docs/decisions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cached_property, partial
from logging import getLogger
from typing import TYPE_CHECKING, Any

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.boot.autowiring.parameters import Multiplicity, Parameter
from app_framework.boot.graph.definition import ContainerDefinition, Definition, FactoryKind, ProviderDefinition
from app_framework.boot.graph.wiring import Binding, Wiring
from app_framework.boot.injection import Lazy
from app_framework.boot.origin import type_name
from app_framework.errors import FrameworkError

if TYPE_CHECKING:
    from dependency_injector import containers

    from app_framework.boot.injector.local_resources import LocalResources
    from app_framework.boot.injector.running import RunningContainer

_logger = getLogger("app_framework.boot.container")  # the name that users configure


@dataclass(eq=False)
class NotCreatedError(FrameworkError):
    """Raised when a component is requested before it was created or after the application stopped."""

    name: str  # the component

    def __str__(self) -> str:
        return f"component {self.name!r} does not exist yet: components are created at startup, in dependency order"


class NoRequestError(NotCreatedError):
    """Raised when a request-scoped component is looked up outside of a request."""

    def __str__(self) -> str:
        return f"component {self.name!r} is request-scoped, but was looked up outside a request"


class NodeOnlyError(FrameworkError):
    """Raised when a script, job or command needs a component that owns the ports, files or identity of a node.

    Attributes:
        path: the names of the components from the requested one to that of the node.
    """

    def __init__(self, path: tuple[str, ...]) -> None:
        super().__init__(path)
        self.path = path

    def __str__(self) -> str:
        needed_by = f" ({' -> '.join(self.path)})" if len(self.path) > 1 else ""
        return f"component {self.path[-1]!r} exists only in a running node{needed_by}"


@dataclass(eq=False)
class AbsentComponentError(FrameworkError):
    """Raised when a component is required whose bean has returned None."""

    definition: Definition

    def __str__(self) -> str:
        bean = self.definition
        wanted = type_name(self.definition.provides)
        hint = f"Receive it as {wanted} | None" if bean.is_optional else f"Let it return a {wanted}"
        return f"the bean {bean.name!r} ({bean.origin}) is required, but has returned None. {hint}"


CURRENT_REQUEST: ContextVar[Mapping[str, object]] = ContextVar("components of the request")
"""The components of the current request, by name."""
LOCAL_RESOURCES = "context-local resources"
"""The key among them for those of dependency-injector."""


class ComponentStore:
    """The components of an application.

    Attributes:
        wiring: the component graph. One with further components may replace it.
        absent: the names of the application's beans that have returned None.
        providers: the components that containers among the sources provide, by name.
        sources: those of these containers that exist, by name.
        delayed_calls: the running calls of `@after_commit` methods, which may outlast their request.
        awaits_delayed_calls: whether a stop waits for them.
    """

    def __init__(self, wiring: Wiring) -> None:
        self.wiring = wiring
        self.absent: set[str] = set()
        self.providers = {
            name: definition
            for name, definition in wiring.definitions.items()
            if isinstance(definition, ProviderDefinition)
        }
        self.sources: dict[str, RunningContainer] = {}
        self.delayed_calls = BackgroundTasks("a unit of work")
        self.awaits_delayed_calls = True
        self._components: dict[str, Any] = {}
        self._reported: set[str] = set()

    @cached_property
    def container(self) -> containers.DynamicContainer:
        """The components in a container of the library. From then on, they are looked up there, also if overridden."""
        from dependency_injector import containers, providers

        container = containers.DynamicContainer()
        for name, value in self._components.items():
            container.set_provider(self._key(name), providers.Object(value))
        self._share_providers(container)
        return container

    def make(self, name: str) -> Any:
        """Call the factory and return its result: the component, or a coroutine or generator that produces it."""
        return self.wiring.definitions[name].factory(**self.arguments(name, self.get))

    async def provide(self, name: str, unit: LocalResources | None = None) -> Any:
        """Return a component, and wait for it if it comes from an asynchronous provider."""
        provider = self.providers.get(name)
        if provider is None or provider.kind is FactoryKind.VALUE:
            return self.get(name)
        return await self._find_source(provider).provide(provider, unit)

    async def provide_arguments(
        self, name: str, resolve: Callable[[str], Any], unit: LocalResources | None = None
    ) -> dict[str, Any]:
        """Return the same as `arguments`, with one call of a provider for each parameter that receives it."""
        arguments: dict[str, Any] = {}
        for binding in self.wiring.bindings[name]:
            names = () if binding.parameter.is_deferred else binding.names
            found = {
                needed: await self.provide(needed, unit) if needed in self.providers else resolve(needed)
                for needed in names
            }
            arguments |= self.arguments_of([binding], found.__getitem__)
        return arguments

    def keep(self, name: str, value: object) -> None:
        """Store a component."""
        self._components[name] = value
        if isinstance(self.wiring.definitions[name], ContainerDefinition):
            self._add_source(name, value)
        if value is None and self.wiring.definitions[name].kind is not FactoryKind.VALUE:
            self.absent.add(name)
            self.report_none(self.wiring.definitions[name])
        if "container" in vars(self):
            from dependency_injector import providers

            self.container.set_provider(self._key(name), providers.Object(value))
            self._share_providers(self.container)

    def report_none(self, bean: Definition) -> None:
        """Warn once about a bean that has returned None although its annotation does not allow it."""
        if not bean.is_optional and bean.name not in self._reported:
            self._reported.add(bean.name)
            _logger.warning(
                "the bean %r (%s) has returned None instead of a %s. Add the missing `return`, or `| None` to its type",
                *(bean.name, bean.origin, type_name(bean.provides)),
            )

    def get(self, name: str) -> Any:
        """Return a component that was created.

        Raises:
            NotCreatedError: when it has not been created yet, or no longer exists.
        """
        if (provider := self.providers.get(name)) is not None:
            is_overridden = provider.kind is FactoryKind.VALUE
            unit: Any = CURRENT_REQUEST.get({}).get(LOCAL_RESOURCES)
            return provider.factory() if is_overridden else self._find_source(provider).provide_now(provider, unit)
        try:
            found = self._components[name]
            return self.container.providers[self._key(name)]() if "container" in vars(self) else found
        except KeyError:
            raise NotCreatedError(name) from None

    def look_up(self, name: str) -> Any:
        """Return the component that a `Lazy` refers to, from the application or the current request.

        Raises:
            NotCreatedError: when it does not exist.
        """
        if self.wiring.definitions[name].scope == "application":
            return self.get(name)
        try:
            return CURRENT_REQUEST.get()[name]
        except LookupError:
            raise NoRequestError(name) from None

    def has(self, name: str) -> bool:
        """Return whether a component exists."""
        return name in self._components

    def forget(self, names: Iterable[str] | None = None) -> None:
        """Remove some components, or all, so that further look-ups are refused."""
        for name in list(self._components if names is None else names):
            self._components.pop(name, None)
            self.absent.discard(name)
            self.sources.pop(name, None)
            if "container" in vars(self):
                self.container.providers.pop(self._key(name), None)

    def arguments(self, name: str, resolve: Callable[[str], Any]) -> dict[str, Any]:
        """Return the arguments for a factory, with each component supplied by `resolve`."""
        return self.arguments_of(self.wiring.bindings[name], resolve)

    def arguments_of(self, bindings: Iterable[Binding], resolve: Callable[[str], Any]) -> dict[str, Any]:
        """Return the arguments for some parameters, without those that keep their defaults."""
        return {
            binding.parameter.name: self.argument(binding, resolve)
            for binding in bindings
            if binding.is_given and not self._keeps_default(binding, resolve)
        }

    def argument(self, binding: Binding, resolve: Callable[[str], Any]) -> Any:
        """Return what a parameter receives, with each component supplied by `resolve`.

        Raises:
            AbsentComponentError: when it requires a bean that has returned None.
        """
        parameter = binding.parameter
        if parameter.is_lazy and (binding.names or parameter.is_many or parameter.has_lazy_value):
            return Lazy(partial(self._value, binding, self.look_up))
        return self._value(binding, resolve)

    def drop_repeated(self, components: dict[str, Any]) -> dict[str, Any]:
        """Return components by name, without the providers whose object is among them already."""
        if not self.providers:
            return components
        names = {id(value): name for name, value in components.items() if name not in self.providers}
        return {
            name: value
            for name, value in components.items()
            if name not in self.providers or names.setdefault(id(value), name) == name
        }

    def _add_source(self, name: str, container: object) -> None:
        from app_framework.boot.injector.running import RunningContainer

        source = self.sources[name] = RunningContainer(name, container)
        for provider in self.providers.values():
            if provider.container == name and provider.kind is FactoryKind.VALUE:
                source.override(provider, provider.factory())

    def _find_source(self, provider: ProviderDefinition) -> RunningContainer:
        self.get(provider.container)  # a job creates it now
        return self.sources[provider.container]

    def _share_providers(self, container: containers.DynamicContainer) -> None:
        for provider in self.providers.values():
            if provider.container in self.sources:
                for name in filter(None, (provider.name, provider.qualifier and provider.alias)):
                    container.set_provider(self._key(name), self.sources[provider.container].find_provider(provider))

    def _value(self, binding: Binding, resolve: Callable[[str], Any]) -> Any:
        parameter = binding.parameter
        definitions = self.wiring.definitions
        if parameter.want is Multiplicity.ONE:
            value = resolve(binding.names[0]) if binding.names else None
            if value is None and parameter.is_required and binding.names and self._is_absent(binding.names[0], value):
                raise AbsentComponentError(definitions[binding.names[0]])
            return value
        if parameter.has_lazy_items:
            item = Parameter(parameter.name, parameter.type)
            found: dict[str, Any] = {
                name: Lazy(partial(self._value, Binding(item, (name,)), self.look_up)) for name in binding.names
            }
        else:
            found = {name: resolve(name) for name in binding.names}
        present = {name: value for name, value in found.items() if not self._is_absent(name, value)}
        present = self.drop_repeated(present)
        if parameter.want is Multiplicity.DICT:
            return parameter.collection({definitions[name].selector: value for name, value in present.items()})
        return parameter.collection(present.values())

    def _is_absent(self, name: str, value: object) -> bool:
        return value is None and (name in self.absent or self.wiring.definitions[name].is_optional)

    def _keeps_default(self, binding: Binding, resolve: Callable[[str], Any]) -> bool:
        parameter = binding.parameter
        is_eager = parameter.has_default and not parameter.is_deferred
        return is_eager and all(self._is_absent(name, resolve(name)) for name in binding.names)

    def _key(self, name: str) -> str:
        """Return the name in the container, whose attributes, such as `providers`, must not be replaced."""
        return f"{name}_component" if name in self._reserved else name

    @cached_property
    def _reserved(self) -> frozenset[str]:
        from dependency_injector import containers

        return frozenset(dir(containers.DynamicContainer()))
