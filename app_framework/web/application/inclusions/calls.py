"""Decides what a call in the source code does with the routers and applications that it receives."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Hashable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from enum import Enum
from types import BuiltinFunctionType, FunctionType, MethodType

from starlette.routing import Router

from app_framework.boot.inspection.own_code import OwnFile
from app_framework.web.application.inclusions.unrun_code import HARMLESS_CALLS, SERVERS, CallGraph
from app_framework.web.application.inclusions.values import (
    NOTHING,
    Argument,
    Computed,
    Created,
    Existing,
    IncludeMethod,
    NotImported,
    RoutesOf,
    Scope,
    Unfollowed,
    Value,
    Values,
    name_module,
)
from app_framework.web.application.inclusions.variables import Variables
from app_framework.web.application.parts import is_application, is_asgi, is_asgi_class, list_wrapped

MOUNTS = ("mount", "host", "Mount", "Host")
LOOKUPS = frozenset(
    {"import_module", "__import__", "import_string", "import_from_string", "import_object", "resolve_name"}
    | {"getmembers", "module_from_spec", "run_module", "run_path", "entry_points", "globals"}
    | {"eval", "locate", "attrgetter", "methodcaller", "getattr_static", "load_module"}
)
"""Functions that find objects by names that are computed."""
_ROUTES = ("add_route", "add_api_route", "add_websocket_route", "add_api_websocket_route", "Route", "WebSocketRoute")
_INSPECTORS = re.compile(
    r"print|len|isinstance|issubclass|hasattr|callable|str|repr|id|type|bool|any|all|format|join|remove|index"
    r"|debug|info|warning|error|exception|get_openapi|TestClient|ASGITransport|expose|instrument\w*"
)
"""Functions that neither serve what they receive, nor return it in a wrapper."""
_READERS = ("get", "pop", "popitem", "values", "items", "keys", "copy", "setdefault", "union")
_CALLABLES = (type, FunctionType, BuiltinFunctionType, MethodType)
_FACTORY = re.compile(r"\w*Router|FastAPI|Starlette")


class Effect(Enum):
    """The use of an object in a line. The values complete the sentence "line 7 … it"."""

    INCLUDES = "includes or mounts"
    LISTS = "provides or lists"
    WRAPS = "wraps"
    GUARDS = "has not run, and may add a guard to"
    PASSES = "calls code that may include or wrap"
    COMPUTES = "includes something by a computed name, which may be"
    UNREADABLE = "cannot be read as source code, and may include"

    @property
    def is_certain(self) -> bool:
        """Whether the author has decided where the object is served."""
        return self in (Effect.INCLUDES, Effect.LISTS)


@dataclass(frozen=True)
class Place:
    """A line of the source code."""

    file: OwnFile
    line: int
    is_conditional: bool = False  # whether it stands under an `if`
    code: Scope | None = None  # the function or module with which it runs; None in a script that is not running


@dataclass(frozen=True)
class Use:
    """A line that keeps an object from being served by itself."""

    effect: Effect
    place: Place


@dataclass(frozen=True)
class Findings:
    """The result of the tracing."""

    uses: dict[int, list[Use]] = field(default_factory=dict)  # by the `id` of the object
    unrun_creations: list[Place] = field(default_factory=list)  # the lines that would create an application
    running: set[Scope] = field(default_factory=set)  # the modules and functions that have run, or that the node runs
    limit: str = ""  # the limit at which the tracing has given up, if it has

    def list_uses(self, target: object) -> list[Use]:
        """Return the lines that keep an object from being served by itself."""
        return self.uses.get(id(target), [])

    def find_certain_use(self, target: object) -> Use | None:
        """Return a line that decides where an object is served, preferably one without a condition."""
        uses = [use for use in self.list_uses(target) if use.effect.is_certain]
        return min(uses, key=lambda use: use.place.is_conditional, default=None)


@dataclass(frozen=True)
class Call:
    """A call with the values of its parts."""

    node: ast.Call
    place: Place
    name: str  # the last part of the name, as it is written
    callees: Values
    receivers: Values = NOTHING  # the objects whose method it calls
    positional: list[Values] = field(default_factory=list)
    keywords: dict[str, Values] = field(default_factory=dict)
    unpacked: Values = NOTHING  # the arguments behind `*` and `**`
    is_discarded: bool = False  # whether nothing uses its result
    is_decorator: bool = False
    may_be_included: bool = False  # whether the code around it includes something, perhaps its result
    # The present value of the variable that receives its result, if the line has certainly run.
    assigned: list[object] = field(default_factory=list)

    @property
    def arguments(self) -> Values:
        """The values of all arguments."""
        return self.unpacked.union(*self.positional, *self.keywords.values())

    def read_argument(self, position: int, *names: str) -> Values:
        """Return the values of one argument."""
        named = (self.keywords.get(name, NOTHING) for name in names)
        return (self.positional[position] if position < len(self.positional) else self.unpacked).union(*named)


class Calls:
    """Follows calls into the application's own functions, and records what the others do with tracked objects.

    Attributes:
        uses: the uses of each tracked object in the current pass.
        creations: the lines that create an application, each with a key that equal calls of a factory share.
        graph: the calls between the application's own functions.
    """

    def __init__(self, variables: Variables) -> None:
        self.uses: dict[Existing, list[Use]] = {}
        self.creations: dict[tuple[Place, Hashable], None] = {}
        self.graph = CallGraph(variables)
        self._variables = variables
        self._by_name: dict[str, frozenset[Existing]] = {}
        self._creating_calls: set[ast.Call] = set()
        self._application_classes = {"FastAPI", "Starlette"}
        variables.words.update(self._application_classes)

    def summarize(self) -> Findings:
        """Return the result of the last pass. A guard that running code adds is there, as under any server."""
        running = self.graph.list_running()
        uses = {
            target.identity: [use for use in uses if use.effect is not Effect.GUARDS or use.place.code not in running]
            for target, uses in self.uses.items()
        }
        # An equal call creates the same application again, unless a module has gone on to change its own result.
        changes = (use.place for uses in self.uses.values() for use in uses if use.effect is Effect.GUARDS)
        changing = {place.code for place in changes if place.code in running}
        made = {key for place, key in self.creations if place.code in running and place.code not in changing}
        unrun = [place for place, key in self.creations if place.code not in running and key not in made]
        return Findings(uses, unrun, running)

    def add_class(self, cls: Scope, bases: Values) -> None:
        """Note a class whose calls create an application."""
        if self._has_application_class(bases) and cls.name not in self._application_classes:
            self._application_classes.add(cls.name)
            self._variables.words.add(cls.name)
            self._variables.work.record_change(cls)

    def record_doubt(self, values: Values, place: Place) -> None:
        """Record a use that is not known to be harmless, for the applications among some values."""
        for target in self._list_applications(values):
            self.uses.setdefault(target, []).append(Use(Effect.GUARDS, place))
            self.graph.follow_callers(place.code)

    def record_lookup(self, modules: Iterable[str], place: Place) -> None:
        """Record that a line reaches all variables of some modules, which is no harmless use of their applications."""
        for module in self._variables.files.keys() & modules:
            variables = list(self._variables.list_existing(module).values())
            self.record_doubt(frozenset(map(Existing.of, variables)), place)

    def record_arguments(self, call: Call) -> None:
        """Record the applications that a call receives, and the functions that it gives to FastAPI to run."""
        arguments = call.arguments
        origins = set(map(_name_callee, call.callees)) - {("", "")}
        libraries = {module.partition(".")[0] for module, _ in origins}
        is_of_web = not libraries.isdisjoint({"fastapi", "starlette"})
        self.graph.add_calls(call.place.code, arguments if is_of_web else call.keywords.get("lifespan", NOTHING))
        self.record_handlers(call.receivers, arguments, call.place)
        if any(self._list_applications(arguments)):
            is_harmless = libraries <= {*SERVERS, "app_framework"} or {name for _, name in origins} <= HARMLESS_CALLS
            if not (origins and is_harmless) or self._find_definitions(call):
                self.record_doubt(arguments, call.place)

    def record_handlers(self, receivers: Values, functions: Values, place: Place) -> None:
        """Record that the node runs the functions that a router or an application receives."""
        if any(self._list_tracked(receivers)):
            self.graph.add_calls(place.code, functions)

    def apply(self, call: Call) -> Values:
        """Return the values of a call's result."""
        origins = set(map(_name_callee, call.callees))
        names = {call.name, *(name for _, name in origins)}
        if call.may_be_included or self._receives_known(call):
            self._variables.called.update(names)
        result = self._apply_inclusion(call, names)
        if result is not None:
            return result
        if not names.isdisjoint(LOOKUPS):
            return frozenset([Computed()])
        if self._has_made_wrapper(call):
            return NOTHING
        if len(call.positional) + len(call.keywords) == 3 or call.unpacked:  # scope, receive and send
            self.record(Effect.WRAPS, call.callees if call.name not in _READERS else NOTHING, call.place)
        result = call.receivers if call.name in _READERS else NOTHING
        if any(map(_FACTORY.fullmatch, names)):
            result |= {Created(call.node)}
        if not names.isdisjoint(self._application_classes):
            self._record_creation(call)
        if any(isinstance(callee, Computed) for callee in call.callees) and call.name not in _READERS:
            result |= {Computed()}
        if Unfollowed() in call.callees and self._receives_known(call):
            result |= self._pass_to_unknown(call) | {Computed()}
        modules = {module for module, _ in origins} - {""}
        if call.arguments and (not self._variables.files.keys() >= modules or not self._find_definitions(call)):
            result |= self._apply_library(call, names)
        return result | self.apply_definitions(call)

    def apply_definitions(self, call: Call) -> Values:
        """Return the result of the application's own classes and functions that a call may reach."""
        definitions = self._find_definitions(call)
        if not definitions:
            return NOTHING
        select = self._variables.select_followed
        followed = replace(
            call,
            positional=[select(values) for values in call.positional],
            keywords={name: select(values) for name, values in call.keywords.items()},
            unpacked=select(call.unpacked),
        )
        return NOTHING.union(*(self._apply_definition(followed, scope) for scope in definitions))

    def record(self, effect: Effect, values: Iterable[Value], place: Place, receivers: Values = NOTHING) -> None:
        """Record a use of the tracked objects among some values. An object does not include itself."""
        including = set(self._list_tracked(receivers))
        # A function can receive an object as the whole in one call, and as the part in another.
        may_be_other = effect is Effect.INCLUDES and Argument() in receivers
        for value in values:
            self._variables.work.count_steps(1)
            is_reordering = isinstance(value, RoutesOf) and not _is_router(value.whole)
            for target in self._list_tracked([value]):
                if including != {target} or (may_be_other and not is_reordering):
                    self.uses.setdefault(target, []).append(Use(effect, place))

    def record_inclusion(self, values: Values, place: Place, receivers: Values, *, only_routers: bool = False) -> None:
        """Record that a line includes some values, of which some may be known only when it runs."""
        self.record(Effect.INCLUDES, [value for value in values if not isinstance(value, Created)], place, receivers)
        for value in values:
            if isinstance(value, Created) and not value.is_returned:
                created = [target for target in self._list_tracked([value]) if _is_router(target)]
                self.record(Effect.INCLUDES, created, place, receivers)
            elif isinstance(value, Computed):
                candidates = self._find_by_name(value.attribute)
                routers = [target for target in candidates if _is_router(target) or not only_routers]
                self.record(Effect.COMPUTES, routers, place, receivers)

    def record_parts(self, effect: Effect, values: Values, place: Place, receivers: Values = NOTHING) -> None:
        """Record a use that does not concern applications, such as being a source or an item of an unknown list."""
        parts = [target for target in self._variables.tracked & values if not is_application(target.target)]
        self.record(effect, parts, place, receivers)

    def is_partial_factory(self, call: Call) -> bool:
        """Return whether a call binds the arguments of a class or a function that creates an application."""
        if not call.positional or ("functools", "partial") not in map(_name_callee, call.callees):
            return False
        return self._has_application_class(call.positional[0]) or self._has_new_application(call.positional[0])

    def _has_application_class(self, values: Values) -> bool:
        names = (value.name if isinstance(value, Scope) else _name_callee(value)[1] for value in values)
        return not self._application_classes.isdisjoint(names)

    def _has_new_application(self, values: Values) -> bool:
        """Return whether one of some values is an application that a call creates, or a function that returns one."""
        values = values.union(*(self._variables.read_result(value) for value in values if isinstance(value, Scope)))
        return any(isinstance(value, Created) and value.call in self._creating_calls for value in values)

    def is_on_collection(self, call: Call) -> bool:
        """Return whether a call such as `add` may be that of a collection, and not of a known class or module."""
        modules = {_name_callee(callee)[0].partition(".")[0] for callee in call.callees}
        return modules - {""} <= sys.stdlib_module_names and not any(map(name_module, call.receivers))

    def _receives_known(self, call: Call) -> bool:
        """Return whether a call receives a tracked object, a new application or a module, so that its code is read."""
        given = frozenset(value for value in call.arguments if not isinstance(value, Computed))
        return any(map(self._variables.is_relevant, given)) or self._has_new_application(given)

    def _apply_inclusion(self, call: Call, names: set[str]) -> Values | None:
        """Return the result of a call that includes or mounts something; None for other calls."""
        names = names | {callee.name for callee in call.callees if isinstance(callee, IncludeMethod)}
        parts = call.keywords.get("routes", NOTHING) | call.keywords.get("middleware", NOTHING)
        if parts and not (any(map(_INSPECTORS.fullmatch, names)) or self._find_definitions(call)):
            self.record_inclusion(parts, call.place, call.receivers)
        if "include_router" in names:
            given = call.read_argument(0, "router").union(*call.positional)
            routers = frozenset(value for value in given if not isinstance(value, Existing) or _is_router(value))
            self.record_inclusion(routers, call.place, call.receivers, only_routers=True)
        elif not names.isdisjoint(MOUNTS) and (mounted := call.read_argument(1, "app") | call.read_argument(2)):
            self.record_inclusion(mounted, call.place, call.receivers)
        elif not names.isdisjoint(_ROUTES):
            endpoints = call.read_argument(1, "endpoint", "route")
            self.record(Effect.INCLUDES, endpoints, call.place, call.receivers)
        else:
            return None
        return self.apply_definitions(call)  # a function of the application may have such a name

    def _has_made_wrapper(self, call: Call) -> bool:
        """Return whether a call has run, and its result is a tracked wrapper around all the tracked arguments."""
        if not call.assigned or Existing.of(call.assigned[0]) not in self._variables.tracked:
            return False
        layers = {Existing.of(layer) for layer in list_wrapped(call.assigned[0])}
        given = call.arguments & self._variables.tracked
        return bool(layers and given) and given <= {*layers, Existing.of(call.assigned[0])}

    def _find_definitions(self, call: Call) -> list[Scope]:
        """Return the application's own classes and functions that may be called. Methods are found by their name."""
        found = [callee for callee in call.callees if isinstance(callee, Scope)]
        traced = {scope.file.name for scope in found}
        for module, name in map(_name_callee, call.callees):
            if module in self._variables.files and module not in traced:
                found += self._variables.list_definitions(name, module)
        if any(isinstance(receiver, Computed) for receiver in call.receivers):
            found += self._variables.list_definitions(call.name)
        return list(dict.fromkeys(found))

    def _record_creation(self, call: Call, factory: Scope | None = None) -> None:
        written = [*call.node.args, *call.node.keywords]
        is_literal = not any(isinstance(node, ast.Name) for argument in written for node in ast.walk(argument))
        key = (factory, *map(ast.dump, written)) if factory and is_literal else call.node
        self.creations[call.place, key] = None
        self._creating_calls.add(call.node)
        self.graph.follow_callers(call.place.code)

    def _apply_definition(self, call: Call, definition: Scope) -> Values:
        # A function that returns an existing application may be the server's factory, whether or not a branch calls it.
        if not call.place.is_conditional or call.arguments or not self._variables.is_relevant(definition):
            self.graph.add_calls(call.place.code, frozenset([definition]))
        if not isinstance(definition.node, ast.ClassDef):
            if not call.arguments <= {Argument()} or not self._variables.tracked.isdisjoint(call.receivers):
                self._bind(call, definition)
            if call.may_be_included:
                self._variables.want(definition)
            result = self._variables.read_result(definition)
            if definition.has_decorator("cache", "lru_cache", "cached"):
                return result | {replace(value, is_returned=True) for value in result if isinstance(value, Created)}
            if self._has_new_application(result):
                # Only if a variable has a result of the factory are the uses of its other results judged.
                self._record_creation(call, definition if any(self._list_applications(result)) else None)
            return frozenset(replace(v, is_returned=True) if isinstance(v, Created) else v for v in result)
        ancestors = self._variables.list_ancestors(definition)
        constructors = self._variables.list_methods(ancestors, "__init__")
        self.graph.add_calls(call.place.code, ancestors.union(constructors))
        if not call.arguments:
            return NOTHING
        existing = [
            value for value in self._variables.select_followed(ancestors | call.callees) if isinstance(value, Existing)
        ]
        calls = self._variables.list_methods(ancestors, "__call__")
        if any(is_asgi_class(value.target) for value in existing) or any(
            len(_list_parameters(method)) == 4 for method in calls
        ):
            return self._wrap(call)
        if constructors:
            for constructor in constructors:
                self._bind(call, constructor)
            return NOTHING
        is_record = definition.node.decorator_list or any(
            isinstance(line, ast.AnnAssign) for line in definition.node.body
        )
        if is_record or not definition.node.bases:
            return call.arguments
        return self._pass_to_unknown(call)

    def _bind(self, call: Call, function: Scope) -> None:
        """Add the arguments of a call to the parameters of a function."""
        assert isinstance(function.node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)
        signature = function.node.args
        if self._receives_known(call) or not self._variables.tracked.isdisjoint(call.receivers):
            self._variables.want(function)
        parameters = _list_parameters(function)
        if function.parent and isinstance(function.parent.node, ast.ClassDef) and parameters[:1] in (["self"], ["cls"]):
            self._variables.assign(function, parameters.pop(0), call.receivers & self._variables.tracked)
        named = [*parameters, *(parameter.arg for parameter in signature.kwonlyargs)]
        self._variables.work.count_steps(len(named))
        for name in named:
            position = parameters.index(name) if name in parameters else len(call.positional)
            self._variables.assign(function, name, call.read_argument(position, name))
        if signature.vararg:
            self._variables.assign(
                function, signature.vararg.arg, call.unpacked.union(*call.positional[len(parameters) :])
            )
        if signature.kwarg:
            others = (values for name, values in call.keywords.items() if name not in named)
            self._variables.assign(function, signature.kwarg.arg, call.unpacked.union(*others))

    def _apply_library(self, call: Call, names: set[str]) -> Values:
        libraries = {_name_callee(callee)[0].partition(".")[0] for callee in call.callees} - {""}
        if any(map(_INSPECTORS.fullmatch, names)) or (libraries and libraries <= {*SERVERS, "logging"}):
            return NOTHING
        if libraries == {"app_framework"}:
            self.record_parts(Effect.LISTS, call.arguments, call.place)
            return NOTHING
        if call.name in _READERS and not libraries:
            return call.arguments
        if libraries and libraries <= sys.stdlib_module_names:
            self._apply_callbacks(call)
            return replace(call, keywords={**call.keywords, "key": NOTHING}).arguments
        classes = [callee.target for callee in call.callees if isinstance(callee, Existing)]
        classes = [cls for cls in classes if issubclass(type(cls), type)]
        if any(map(is_asgi_class, classes)):
            return self._wrap(call)
        return self._pass_to_unknown(call, may_wrap=not classes)

    def _apply_callbacks(self, call: Call) -> None:
        """Apply the functions that are given to `map`, `partial` or the like to the other arguments."""
        given = frozenset(filter(self._variables.is_relevant, call.arguments))
        callbacks = frozenset(
            value
            for value in call.read_argument(0) - given
            if _name_callee(value)[1] or isinstance(value, Scope | IncludeMethod)
        )
        if given and callbacks and call.positional:
            self.apply(replace(call, name="", callees=callbacks, positional=[], keywords={}, unpacked=given))

    def _wrap(self, call: Call) -> Values:
        """Record a call of middleware. Its result stands for what it wraps, so that mounting it counts."""
        wrapped = call.arguments & self._variables.tracked
        self.record(Effect.WRAPS, wrapped, call.place)
        route_lists = [value for value in call.arguments if isinstance(value, RoutesOf) and _is_router(value.whole)]
        self.record(Effect.WRAPS, route_lists, call.place)
        return wrapped | {value for value in call.read_argument(0, "app") if isinstance(value, Computed | Created)}

    def _pass_to_unknown(self, call: Call, *, may_wrap: bool = True) -> Values:
        """Record a call of code that is not read.

        It may include a router. Many libraries receive an application to add to it, so that only counts if the result
        may be a wrapper.
        """
        given = set(self._list_tracked(value for value in call.arguments if not isinstance(value, Created)))
        if not call.is_decorator:  # such as `@cbv(router)`, which adds routes
            self.record_parts(Effect.PASSES, frozenset(given), call.place, call.receivers)
        if given or any(isinstance(value, Created) for value in call.arguments):
            self.record(Effect.PASSES, self._list_named_routers(call), call.place)
        if call.assigned and (not is_asgi(call.assigned[0]) or Existing.of(call.assigned[0]) in given):
            return NOTHING
        if call.is_discarded or call.is_decorator or not may_wrap:
            return NOTHING
        applications = frozenset(target for target in given & call.arguments if is_application(target.target))
        self.record(Effect.PASSES, applications, call.place, call.receivers)
        return applications

    def _list_named_routers(self, call: Call) -> Iterator[Existing]:
        """Yield the routers in the modules that a call receives, as a library does that searches them."""
        texts = [node.value for node in ast.walk(call.node) if isinstance(node, ast.Constant)]
        named = {text.partition(":")[0] for text in texts if isinstance(text, str) and "." in text}
        named.update(filter(None, map(name_module, call.arguments)))
        if not named:
            return
        self._variables.work.count_steps(len(self._variables.files))
        for module in self._variables.files:
            if any(
                f"{module}.".startswith(f"{name}.") or name.rpartition(".")[0] == module != name.partition(".")[0]
                for name in named
            ):
                values = map(Existing.of, list(self._variables.list_existing(module).values()))
                yield from filter(_is_router, self._variables.tracked.intersection(values))

    def _list_applications(self, values: Values) -> Iterator[Existing]:
        names = [value.attribute for value in values if isinstance(value, Computed) and value.attribute]
        tracked = self._list_tracked(values.union(*map(self._find_by_name, names)))
        return (target for target in tracked if is_application(target.target))

    def _list_tracked(self, values: Iterable[Value]) -> Iterator[Existing]:
        for value in values:
            if isinstance(value, Existing) and value in self._variables.tracked:
                yield value
            elif isinstance(value, RoutesOf):
                yield value.whole
            elif isinstance(value, Created):
                yield from self._variables.find_created(value)

    def _find_by_name(self, name: str) -> Iterable[Existing]:
        """Return the tracked objects that some module has under a name, or all if the name is not known."""
        if not name:
            return self._variables.tracked
        if name not in self._by_name:
            values = NOTHING.union(*(self._variables.read_existing(module, name) for module in self._variables.files))
            self._by_name[name] = self._variables.tracked & values
        return self._by_name[name]


def _is_router(value: Existing) -> bool:
    return isinstance(value.target, Router)


def _name_callee(callee: Value) -> tuple[str, str]:
    """Return the module and the name of a class or a function; empty texts if they are not known."""
    if isinstance(callee, NotImported):
        module, _, name = callee.name.rpartition(".")
        return module, name
    if isinstance(callee, Existing):
        target = callee.target
        if type(target) in (staticmethod, classmethod):
            target = getattr(target, "__func__", None)
        if issubclass(type(target), _CALLABLES):
            return getattr(target, "__module__", None) or "builtins", getattr(target, "__name__", "")
    return "", ""


def _list_parameters(function: Scope) -> list[str]:
    """Return the names of the parameters that can be given by position."""
    assert isinstance(function.node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)
    return [parameter.arg for parameter in (*function.node.args.posonlyargs, *function.node.args.args)]
