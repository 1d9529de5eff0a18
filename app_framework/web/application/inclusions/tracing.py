"""Follows routers and applications through the source code, to the lines that include, mount or wrap them.

No code runs, and every line counts, whatever condition it stands under. So the order of the lines does not matter:
a file is traced again when something that it has read gains a value, until nothing does.
"""

from __future__ import annotations

import ast
import builtins
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from importlib.machinery import SourcelessFileLoader
from types import CodeType

from app_framework.boot.inspection.own_code import OwnFile, read_words
from app_framework.boot.inspection.source_text import parse_text, resolve_import
from app_framework.web.application.inclusions.calls import LOOKUPS, MOUNTS, Call, Calls, Effect, Findings, Place
from app_framework.web.application.inclusions.unrun_code import HARMLESS_ASSIGNMENTS, HARMLESS_ATTRIBUTES
from app_framework.web.application.inclusions.values import (
    NOTHING,
    Argument,
    Computed,
    Created,
    Existing,
    Scope,
    Values,
    name_module,
    read_module,
    read_object,
)
from app_framework.web.application.inclusions.variables import Variables

_INCLUDING_WORDS = frozenset({"include_router", *MOUNTS}) - {"host"}
_REFLECTING_WORDS = frozenset({"getattr", "vars", "__dict__", "modules", "host"})
_DECLARATION = re.compile(
    r"^[ \t]*@\w+\.(?:get|post|put|patch|delete|websocket)\(|^\w+(?:: *APIRouter)? *= *APIRouter\(", re.MULTILINE
)
"""The only ways in which most modules mention their router. Such a module is not parsed."""
_CHARACTERS_PER_STEP = 10
"""Parsing this much text takes about as long as a step of the tracing."""
_SCRIPT = re.compile(r"__name__ (==|in) .*'__main__'|'__main__' ==")
_WRITERS = ("append", "appendleft", "extend", "insert", "add", "update", "setdefault")
_ROUTE_LISTS = ("routes", "user_middleware")
_Function = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda


def find_uses(files: Sequence[OwnFile], objects: Iterable[object]) -> Findings:
    """Return the lines that keep each of some objects from being served by itself.

    Raises:
        TooManyStepsError: if the code is too large or too entangled to be followed to the end.
    """
    variables = Variables({file.name: file for file in files}, frozenset(map(Existing.of, objects)))
    identities = {target.identity for target in variables.tracked}
    variables.words.update(_INCLUDING_WORDS, LOOKUPS, ["routes"])
    for file in files:
        for name, value in list(variables.list_existing(file.name).items()):
            is_collection = type(value) in (list, tuple, set, dict) and not name.startswith("__")
            if id(value) in identities or (
                is_collection and variables.read_existing(file.name, name) & variables.tracked
            ):
                variables.words.add(name)
    calls = Calls(variables)
    _Passes(variables, calls).run()
    return calls.summarize()


class _Passes:
    """Chooses the files that are traced, and their order."""

    def __init__(self, variables: Variables, calls: Calls) -> None:
        self._variables = variables
        self._calls = calls
        self._work = variables.work
        self._trees: dict[str, ast.Module | None] = {}
        self._mentioning: dict[str, list[str]] = defaultdict(list)  # the modules with each word
        self._defining: dict[str, list[str]] = defaultdict(list)  # those with a class or function of each name
        self._whole: set[str] = set()  # those of which all statements are traced
        self._searched_words: set[str] = set()
        self._searched_calls: set[str] = set()
        for module, file in variables.files.items():
            for word in read_words(_DECLARATION.sub("", file.text)):
                self._mentioning[word].append(module)
            for name in file.defined_names:
                self._defining[name].append(module)
            if file.path.suffix != ".py":
                self._work.outdated.add(module)

    def run(self) -> None:
        """Trace until a pass through all chosen files learns nothing. The uses are those of that pass."""
        progress = None
        while progress != self._variables.progress:
            while modules := self._choose_modules():
                for module in modules:
                    self._trace_module(module)
            progress = self._variables.progress
            self._calls.uses.clear()
            self._calls.creations.clear()
            for module in sorted(self._trees):
                self._trace_module(module)

    def _choose_modules(self) -> list[str]:
        """Return the modules to trace next. New ones come first, because each may outdate the others again."""
        outdated = self._work.outdated
        for word in self._variables.words - self._searched_words:
            self._searched_words.add(word)
            outdated.update(self._mentioning.get(word, ()))
            self._whole.update(self._mentioning.get(word, ()))
        for name in self._variables.called - self._searched_calls:
            self._searched_calls.add(name)
            outdated.update(module for module in self._defining.get(name, ()) if module not in self._whole)
            self._whole.update(self._defining.get(name, ()))
        unread = self._variables.needed.keys() | outdated
        return sorted([module for module in unread if module not in self._trees] or outdated)

    def _trace_module(self, module: str) -> None:
        file = self._variables.files[module]
        if module not in self._trees:
            self._work.count_steps(len(file.text) // _CHARACTERS_PER_STEP)
            self._trees[module] = parse_text(file.text) if file.path.suffix == ".py" else None
        self._work.module = module
        self._work.outdated.discard(module)
        tree = self._trees[module]
        if not (tree and self._trace_tree(file, tree)) and _may_include(file):
            self._calls.record(Effect.UNREADABLE, self._variables.tracked, Place(file, 1))

    def _trace_tree(self, file: OwnFile, tree: ast.Module) -> bool:
        """Make one pass through a file. Return False if it is nested too deeply for that."""
        statements = tree.body
        if file.name not in self._whole:  # the rest would need variables of further modules, and so on through all
            needed = self._variables.list_needed(file.name)
            statements = [statement for statement in statements if _may_assign(statement, needed, file)]
        try:
            module = self._variables.enter(tree, file, None)
            _Tracer(module, self._variables, self._calls, module).run(statements)
        except RecursionError:
            return False
        return True


def _may_assign(statement: ast.stmt, names: set[str], file: OwnFile) -> bool:
    """Return whether a statement at the top level of a module may give a value to one of some variables."""
    if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        return statement.name in names
    if isinstance(statement, ast.Import | ast.ImportFrom):
        return True
    return not names.isdisjoint(file.list_words(statement.lineno, statement.end_lineno or statement.lineno))


def _may_include(file: OwnFile) -> bool:
    """Return whether a module whose syntax is not available has the name of a function that includes."""
    if file.path.suffix != ".pyc":
        return not file.words.isdisjoint(_INCLUDING_WORDS)
    loader = getattr(file.module, "__loader__", None) or SourcelessFileLoader(file.name, str(file.path))
    return not _INCLUDING_WORDS.isdisjoint(_list_names(loader.get_code(file.name)))


def _list_names(code: object) -> Iterator[str]:
    if isinstance(code, CodeType):
        yield from code.co_names
        for constant in code.co_consts:
            yield from _list_names(constant)


@dataclass(frozen=True)
class _Tracer:
    """One pass through the code of a module, a class or a function."""

    _scope: Scope
    _variables: Variables
    _calls: Calls
    _code: Scope | None  # as in `Place`
    _is_conditional: bool = False

    def run(self, nodes: Iterable[ast.AST]) -> Values:
        """Trace statements or expressions, and return the values of all of them."""
        return NOTHING.union(*map(self._trace, nodes))

    def _trace(self, node: ast.AST) -> Values:
        if isinstance(node, ast.expr):
            return self._evaluate(node)
        self._variables.work.count_steps(1)
        match node:
            case ast.Import() | ast.ImportFrom():
                self._import(node)
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                self._variables.assign(self._scope, node.name, self._define(node))
            case ast.Assign(targets, value):
                self._assign_all(node, targets, value)
            case ast.AnnAssign(target, _, value) if value is not None:
                self._assign_all(node, [target], value)
            case ast.AugAssign(target, _, value):
                self._add_items(target, self._evaluate(value))
            case ast.For(target, items) | ast.AsyncFor(target, items):
                self._assign(target, self._evaluate(items))
                self.run([*node.body, *node.orelse])
            case ast.comprehension(target, items, conditions):
                self._assign(target, self._evaluate(items))
                self.run(conditions)
            case ast.withitem(manager, target) if target is not None:
                self._assign(target, self._evaluate(manager))
            case ast.Return(value) if value is not None:
                self._return(node, self._evaluate(value))
            case ast.Expr(ast.Call() as call) | ast.Expr(ast.Await(ast.Call() as call)):
                self._call(call, is_discarded=True)
            case ast.If() | ast.Match():
                self._branch(node)
            case _:
                return self.run(ast.iter_child_nodes(node))
        return NOTHING

    def _evaluate(self, node: ast.expr) -> Values:
        values = self._compute_values(node)
        self._variables.work.count_steps(1 + len(values))
        return self._variables.summarize_unrelated(values)

    def _compute_values(self, node: ast.expr) -> Values:
        match node:
            case ast.Constant():
                return NOTHING
            case ast.Name(name):
                return self._variables.read(self._scope, name) or read_object(vars(builtins).get(name))
            case ast.Attribute(owner, name):
                return self._variables.read_attribute(self._evaluate_owner(node), name, self._find_class(owner))
            case ast.Call():
                return self._call(node)
            case ast.Lambda():
                return self._define(node)
            case ast.NamedExpr(target, value):
                values = self._evaluate(value)
                self._assign(target, values)
                return values
            case ast.Yield(value) | ast.YieldFrom(value) if value is not None:
                self._return(node, self._evaluate(value))
            case ast.Subscript(owner, other) | ast.Starred(owner, other):
                self._trace(other)
                return self._evaluate(owner)
            case ast.IfExp(condition, first, second):
                self._evaluate(condition)
                return replace(self, _is_conditional=True).run([first, second])
            case ast.Compare() | ast.JoinedStr() | ast.UnaryOp():
                self.run(ast.iter_child_nodes(node))
            case _:
                return self.run(ast.iter_child_nodes(node))
        return NOTHING

    def _evaluate_owner(self, node: ast.Attribute) -> Values:
        """Return the objects whose attribute is used."""
        owners = self._evaluate(node.value)
        if owners and node.attr not in (
            HARMLESS_ATTRIBUTES if isinstance(node.ctx, ast.Load) else HARMLESS_ASSIGNMENTS
        ):
            self._calls.record_doubt(owners, self._locate(node))
        if node.attr == "__dict__":
            self._calls.record_lookup(map(name_module, owners), self._locate(node))
        return owners

    def _import(self, node: ast.Import | ast.ImportFrom) -> None:
        for alias in node.names:
            if isinstance(node, ast.ImportFrom):
                module = resolve_import(node.module, node.level, self._scope.file.package)
                self._variables.add_import(self._scope, alias.asname or alias.name, module, alias.name)
            else:
                module = alias.name if alias.asname else alias.name.partition(".")[0]
                self._variables.assign(self._scope, alias.asname or module, read_module(module))

    def _define(self, node: _Function | ast.ClassDef) -> Values:
        scope = self._variables.enter(node, self._scope.file, self._scope)
        inner = replace(self, _scope=scope, _code=self._code if isinstance(node, ast.ClassDef) else scope)
        if scope.has_decorator("bean"):
            self._calls.graph.add_calls(self._code, frozenset([scope]))
        for decorator in getattr(node, "decorator_list", ()):
            self._decorate(decorator, scope)
        if isinstance(node, ast.ClassDef):
            bases = self.run(node.bases)
            self._variables.assign_bases(scope, bases)
            self._calls.add_class(scope, bases)
        elif self._is_worth_tracing(scope):
            self._assign_parameters(node, scope)
        else:
            return frozenset([scope])
        if isinstance(node, ast.Lambda):
            self._variables.assign_result(scope, inner.run([node.body]))
        else:
            inner.run(node.body)
        return frozenset([scope])

    def _is_worth_tracing(self, function: Scope) -> bool:
        """Return whether a function may meet a tracked object. Most are handlers and services, which cannot."""
        if isinstance(self._scope.node, _Function) or function in self._variables.wanted:
            return True
        return not (function.words.isdisjoint(self._variables.words) and function.words.isdisjoint(_REFLECTING_WORDS))

    def _decorate(self, decorator: ast.expr, decorated: Scope) -> None:
        """Give a function to its decorator, if it returns a tracked object. The decorator may include that."""
        if isinstance(decorator, ast.Call):
            callees = self._call(decorator, is_decorator=True)
            if isinstance(decorator.func, ast.Attribute):
                receivers = self._evaluate(decorator.func.value)
                self._calls.record_handlers(receivers, frozenset([decorated]), self._locate(decorator))
        else:
            callees = self._evaluate(decorator)
        if self._variables.is_relevant(decorated):
            node = ast.Call(decorator, [], [])
            given: list[Values] = [frozenset([decorated])]
            self._calls.apply(Call(node, self._locate(decorator), "", callees, positional=given, is_decorator=True))

    def _assign_parameters(self, node: _Function, function: Scope) -> None:
        positional = [*node.args.posonlyargs, *node.args.args]
        defaults = [
            *zip(reversed(positional), reversed(node.args.defaults), strict=False),
            *zip(node.args.kwonlyargs, node.args.kw_defaults, strict=True),
        ]
        for parameter, default in defaults:
            if default is not None:
                self._variables.assign(function, parameter.arg, self._evaluate(default))
        is_bean = function.has_decorator("bean")
        for parameter in (*positional, *node.args.kwonlyargs):
            if isinstance(parameter.annotation, ast.Subscript):  # `Annotated` may name a dependency
                self.run(node for node in ast.walk(parameter.annotation) if isinstance(node, ast.Call))
            # A bean can receive the routers of the scan.
            is_injected = is_bean and parameter.annotation and "Router" in ast.unparse(parameter.annotation)
            self._variables.assign(function, parameter.arg, frozenset([Computed() if is_injected else Argument()]))

    def _branch(self, node: ast.If | ast.Match) -> None:
        if isinstance(node, ast.Match):
            subject = self._evaluate(node.subject)
            for pattern in (inner for case in node.cases for inner in ast.walk(case.pattern)):
                if name := getattr(pattern, "name", None):
                    self._variables.assign(self._scope, name, subject)
        # The code of a script is not a choice. It is what the author runs.
        if isinstance(node, ast.If) and "__main__" in self._scope.words and _SCRIPT.search(ast.unparse(node.test)):
            is_running = getattr(self._scope.file.module, "__name__", "") == "__main__"
            replace(self, _code=self._code if is_running else None).run(node.body)
            self.run([node.test, *node.orelse])
        else:
            replace(self, _is_conditional=True).run(ast.iter_child_nodes(node))

    def _return(self, node: ast.stmt | ast.expr, values: Values) -> None:
        self._variables.assign_result(self._scope, values)
        if self._scope.has_decorator("bean"):
            self._calls.record_parts(Effect.LISTS, values, Place(self._scope.file, node.lineno, is_conditional=True))

    def _assign_all(self, statement: ast.stmt, targets: Sequence[ast.expr], value: ast.expr) -> None:
        first = targets[0]
        if isinstance(first, ast.Tuple) and isinstance(value, ast.Tuple) and len(targets) == 1:
            has_star = any(isinstance(item, ast.Starred) for item in (*first.elts, *value.elts))
            if len(first.elts) == len(value.elts) and not has_star:
                for target, item in zip(first.elts, value.elts, strict=True):
                    self._assign(target, self._evaluate(item))
                return
        module = self._scope.node
        has_run = statement in self._scope.statements
        existing = self._variables.list_existing(self._scope.file.name)
        if has_run and isinstance(value, ast.Call) and isinstance(first, ast.Name) and first.id in existing:
            values = self._call(value, assigned=[existing[first.id]])
            if Existing.of(existing[first.id]) in self._variables.tracked and _count_assignments(module)[first.id] == 1:
                # It is known which of all the results of the function this call had.
                values = frozenset(value for value in values if isinstance(value, Created))
                values |= {Existing.of(existing[first.id])}
        else:
            values = self._evaluate(value)
        for target in targets:
            self._assign(target, values)
            if isinstance(target, ast.Name) and isinstance(value, ast.Name | ast.Attribute):
                self._variables.add_alias(self._scope, target.id, value)

    def _assign(self, target: ast.expr, values: Values) -> None:
        match target:
            case ast.Name(name):
                self._variables.assign(self._scope, name, values)
            case ast.Attribute(owner, name):
                owners = self._evaluate_owner(target)
                if name in _ROUTE_LISTS and self._find_class(owner) is None:
                    self._calls.record_inclusion(values, self._locate(target), owners)
                else:
                    self._calls.record_handlers(owners, values, self._locate(target))
                    followed = self._variables.select_followed(values)
                    self._variables.assign_attribute(owners, name, followed, self._find_class(owner))
            case ast.Subscript(collection):
                self._add_items(collection, values)
            case ast.Tuple(items) | ast.List(items):
                for item in items:
                    self._assign(item, values)
            case ast.Starred(item):
                self._assign(item, values)

    def _add_items(self, collection: ast.expr, values: Values, seen: tuple[ast.expr, ...] = ()) -> None:
        """Add values to a collection. Where its other names are not known, any code may find them in it."""
        if isinstance(collection, ast.Name):
            for scope, original in self._variables.list_aliases(self._scope, collection.id):
                if original not in seen:
                    replace(self, _scope=scope)._add_items(original, values, (*seen, original))
            self._variables.add_items(self._scope, collection.id, values)
            signature = getattr(self._scope.node, "args", None)
            if signature is None or collection.id not in [parameter.arg for parameter in signature.args]:
                return
        elif isinstance(collection, ast.Attribute | ast.Subscript):
            self._assign(collection, values)
            return
        self._calls.record_parts(Effect.PASSES, values, self._locate(collection))

    def _call(
        self,
        node: ast.Call,
        *,
        is_discarded: bool = False,
        is_decorator: bool = False,
        assigned: Sequence[object] = (),
    ) -> Values:
        receivers = NOTHING
        if isinstance(node.func, ast.Attribute):
            name = node.func.attr
            receivers = self._evaluate_owner(node.func)
            callees = self._variables.read_attribute(receivers, name, self._find_class(node.func.value))
            if isinstance(node.func.value, ast.Call) and (cls := self._find_class(node.func.value.func, ("super",))):
                callees |= self._variables.read_attribute(self._variables.list_ancestors(cls), name)
        else:
            name = node.func.id if isinstance(node.func, ast.Name) else ""
            callees = self._evaluate(node.func)
        starred = next((at for at, item in enumerate(node.args) if isinstance(item, ast.Starred)), len(node.args))
        call = Call(
            node,
            self._locate(node),
            name,
            callees,
            receivers,
            positional=[self._evaluate(argument) for argument in node.args[:starred]],
            keywords={keyword.arg: self._evaluate(keyword.value) for keyword in node.keywords if keyword.arg},
            unpacked=self.run([*node.args[starred:], *(keyword.value for keyword in node.keywords if not keyword.arg)]),
            is_discarded=is_discarded,
            is_decorator=is_decorator,
            may_be_included=not (is_discarded or is_decorator or self._scope.words.isdisjoint(_INCLUDING_WORDS)),
            assigned=list(assigned),
        )
        self._calls.record_arguments(call)
        result = self._call_with_name(call)
        if result is not None:
            return result
        if isinstance(node.func, ast.Attribute) and name in _WRITERS and self._calls.is_on_collection(call):
            is_own_method = any(isinstance(callee, Scope) for callee in callees)
            if not (is_own_method and isinstance(node.func.value, ast.Call)):
                self._add_items(node.func.value, call.arguments)
            return receivers | self._calls.apply_definitions(call)
        if self._calls.is_partial_factory(call):
            return self._define(_write_as_lambda(node))
        return self._calls.apply(call)

    def _call_with_name(self, call: Call) -> Values | None:
        """Return the result of `getattr`, `setattr` or `import_module`; None for other calls."""
        texts = [argument.value if isinstance(argument, ast.Constant) else None for argument in call.node.args]
        match call.name, texts:
            case "globals", []:
                self._calls.record_lookup([self._scope.file.name], call.place)
            case "getattr", [_, str(name), *_]:
                return self._variables.read_attribute(call.read_argument(0), name) | call.read_argument(2)
            case ("getattr", _) | ("vars", [_]):
                owners = call.read_argument(0)
                self._calls.record_lookup(map(name_module, owners), call.place)
                return frozenset([Computed()]) if any(map(self._variables.may_hold, owners)) else NOTHING
            case "vars" | "locals", []:
                return frozenset([Computed()]) if self._scope.parent is None else NOTHING
            case "setattr", [_, str(name), _]:
                self._variables.assign_attribute(call.read_argument(0), name, call.read_argument(2), None)
                return NOTHING
            case "setattr", _:
                self._calls.record_parts(Effect.PASSES, call.read_argument(2), call.place)
                return NOTHING
            case "import_module", [str(name), *_] if not name.startswith("."):
                return read_module(name)
        return None

    def _find_class(self, owner: ast.expr, names: tuple[str, ...] = ("self", "cls")) -> Scope | None:
        """Return the class around the code, if an expression is one of some names."""
        scope: Scope | None = self._scope if isinstance(owner, ast.Name) and owner.id in names else None
        while scope is not None and not isinstance(scope.node, ast.ClassDef):
            scope = scope.parent
        return scope

    def _locate(self, node: ast.expr) -> Place:
        return Place(self._scope.file, node.lineno, self._is_conditional, self._code)


def _write_as_lambda(partial: ast.Call) -> ast.Lambda:
    """Return ``lambda: f(x)`` for ``partial(f, x)``. It is kept on the node, so that each pass sees the same one."""
    function, *arguments = partial.args
    call = ast.copy_location(ast.Call(function, arguments, partial.keywords), partial)
    written = ast.copy_location(ast.Lambda(ast.arguments([], [], None, [], [], None, []), call), partial)
    return vars(partial).setdefault("as_lambda", written)  # type: ignore[no-any-return]


@lru_cache(maxsize=1)
def _count_assignments(module: ast.AST) -> Counter[str]:
    """Count the assignments to each variable of a module, outside of its classes and functions."""
    counts: Counter[str] = Counter()
    waiting = [module]
    while waiting:
        node = waiting.pop()
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            counts[node.id] += 1
        elif not isinstance(node, _Function | ast.ClassDef):
            waiting += ast.iter_child_nodes(node)
    return counts
