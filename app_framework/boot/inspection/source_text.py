"""Reads what a module declares and what it refers to from its text, so that none of its code runs."""

from __future__ import annotations

import ast
import re
import sys
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate
from types import FunctionType

from app_framework.boot.inspection.own_code import OwnFile, find_module_file, read_words

ROUTER = "APIRouter"
_DECORATORS = {
    *("after_commit", "background_task", "bean", "component", "configuration", "exception_handler"),
    *("on_event", "on_message", "runner", "scheduled"),
}
_NAMES = "|".join(sorted(_DECORATORS))
_MAY_DECLARE = re.compile(rf"@(?:\w+\.)*(?:{_NAMES})\b")
_IMPORT = re.compile(r"^.*import(?:[\w ]*\([^)]*|(?:.*\\\n)*.*)", re.MULTILINE)
_Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True)
class Declared:
    """A marked class or function, or a router."""

    file: OwnFile
    name: str  # its name in the module
    line: int
    decorator: str  # such as ``@component``; empty for a router
    method: str = ""  # the marked method of a class that has no marker itself


def may_declare(text: str) -> bool:
    """Return whether a text is worth parsing, which takes a hundred times as long as this test."""
    is_renamed = " as " in text and any(f"{decorator} as " in text for decorator in _DECORATORS)
    return is_renamed or f"{ROUTER}(" in text or _MAY_DECLARE.search(text) is not None


def parse_text(text: str) -> ast.Module | None:
    """Return the syntax of a module; None if it is not valid Python."""
    try:
        with warnings.catch_warnings(action="ignore"):  # about escapes in texts; they are not our business
            return ast.parse(text)
    except SyntaxError, ValueError, RecursionError:
        return None


def resolve_import(module: str | None, level: int, package: str) -> str:
    """Return the full name of the module in ``from … import``, which has `level` dots in front of it."""
    above = package.rsplit(".", level - 1)[0] if level else ""
    return f"{above}.{module or ''}".strip(".")


def list_imported_files(files: Sequence[OwnFile], wanted: Callable[[str], bool]) -> list[OwnFile]:
    """Return the further modules of the project that some files import, also in functions or through each other.

    Args:
        files: the modules to begin with.
        wanted: accepts a part of the name of each module to be returned. Only texts with such a word are parsed.
    """
    known = {file.name for file in files}
    found: list[OwnFile] = []
    waiting = list(files)
    while waiting:
        importer = waiting.pop()
        if not any(wanted(word) for statement in _IMPORT.findall(importer.text) for word in read_words(statement)):
            continue
        for name in SourceText(importer).list_imports():
            if name not in known and any(map(wanted, name.split("."))):
                known.add(name)
                if (file := find_module_file(name, importer)) is not None:
                    found.append(file)
                    waiting.append(file)
    return found


class SourceText:
    """The syntax of a module, in which names are resolved by its imports."""

    def __init__(self, file: OwnFile) -> None:
        self._file = file
        self._package = file.package
        self._tree = parse_text(file.text) or ast.Module([], [])
        self._nodes = list(ast.walk(self._tree))
        self._imports = dict(self._read_imports())

    def list_declared(self) -> Iterator[Declared]:
        """Yield the marked classes and functions, and the routers."""
        for node in _list_statements(self._tree.body):
            if isinstance(node, ast.ClassDef | _Function):
                yield from self._read_markers(node)
            elif isinstance(node, ast.Assign | ast.AnnAssign) and _creates_router(node.value):
                target = node.targets[0] if isinstance(node, ast.Assign) else node.target
                if isinstance(target, ast.Name):
                    yield Declared(self._file, target.id, node.lineno, "")

    def list_imports(self) -> Iterator[str]:
        """Yield the full names that it imports, and those of the packages around them."""
        for node in self._nodes:
            names: list[str] = []
            if isinstance(node, ast.Import):
                names = [alias.name for alias in node.names]
            elif isinstance(node, ast.ImportFrom):
                module = resolve_import(node.module, node.level, self._package)
                names = [f"{module}.{alias.name}" for alias in node.names]
            elif isinstance(node, ast.Call) and _is_call_of(node, "import_module", "__import__") and node.args:
                written = str(node.args[0].value) if isinstance(node.args[0], ast.Constant) else ""
                relative = written.lstrip(".")
                names = [resolve_import(relative, len(written) - len(relative), self._package)]
            for name in names:
                yield from accumulate(name.split("."), "{}.{}".format)

    def list_sources(self) -> Iterator[str]:
        """Yield the full names of what may be a source of some application: items of lists, and scanned packages."""
        for node in self._nodes:
            if isinstance(node, ast.Call) and _is_call_of(node, "Application"):
                yield from self._resolve_all([*node.args, *(keyword.value for keyword in node.keywords)])
                scans = (
                    inner for keyword in node.keywords if keyword.arg == "scan" for inner in ast.walk(keyword.value)
                )
                for name in (str(scan.value) for scan in scans if isinstance(scan, ast.Constant)):
                    yield f"{self._package}{name}".strip(".") if name.startswith(".") else name
            elif isinstance(node, ast.Call) and _is_call_of(node, "append", "insert", "extend"):
                yield from self._resolve_all(node.args)
            elif isinstance(node, ast.List):
                yield from self._resolve_all(node.elts)
            elif isinstance(node, ast.Assign | ast.AnnAssign | ast.AugAssign) and isinstance(
                node.value, ast.Tuple | ast.IfExp
            ):
                yield from self._resolve_all([node.value])

    def list_arguments(self) -> Iterator[str]:
        """Yield the full names of what is given to a function or returned by one, as a router is to be served."""
        for node in self._nodes:
            if isinstance(node, ast.Call) and not _is_call_of(node, "Application"):
                given = self._resolve_all([*node.args, *(keyword.value for keyword in node.keywords)])
                yield from (argument.removesuffix(".routes") for argument in given)
            elif isinstance(node, ast.Return) and node.value is not None:
                yield from self._resolve_all([node.value])

    def includes_any_router(self) -> bool:
        """Return whether it includes routers whose names the text does not reveal, as a loop does."""
        known = {*self._imports, *(declared.name for declared in self.list_declared())}
        calls = (node for node in self._nodes if isinstance(node, ast.Call))
        included = (call.args[0] for call in calls if _is_call_of(call, "include_router") and call.args)
        return any(_read_dotted(router).partition(".")[0] not in known for router in included)

    def _read_markers(self, node: ast.ClassDef | _Function) -> Iterator[Declared]:
        names = [self._name_decorator(decorator) for decorator in node.decorator_list]
        if own := next((name for name in names if name in _DECORATORS), ""):
            yield Declared(self._file, node.name, node.decorator_list[0].lineno, f"@{own}")
        elif isinstance(node, ast.ClassDef) and "auto_configuration" not in names:
            for method in (statement for statement in node.body if isinstance(statement, _Function)):
                for marker in self._read_markers(method):
                    yield Declared(self._file, node.name, marker.line, marker.decorator, method.name)

    def _name_decorator(self, node: ast.expr) -> str:
        """Return the name of a decorator of the framework; empty for that of a library."""
        written = _read_dotted(node.func if isinstance(node, ast.Call) else node)
        module, _, name = self._resolve(written).rpartition(".")
        # A module of the application may pass it on.
        decorator = getattr(sys.modules.get(module), "__dict__", {}).get(name)
        module = decorator.__module__ if isinstance(decorator, FunctionType) else module
        is_ours = module.partition(".")[0] == "app_framework" or ("*" in self._imports and written not in self._imports)
        return name if is_ours else ""

    def _resolve_all(self, nodes: Iterable[ast.expr]) -> Iterator[str]:
        for node in nodes:
            if isinstance(node, ast.List | ast.Tuple | ast.Set):
                yield from self._resolve_all(node.elts)
            elif isinstance(node, ast.IfExp):
                yield from self._resolve_all([node.body, node.orelse])
            elif isinstance(node, ast.BinOp):
                yield from self._resolve_all([node.left, node.right])
            elif isinstance(node, ast.Starred | ast.Subscript):
                yield from self._resolve_all([node.value])
            elif written := _read_dotted(node):
                yield self._resolve(written)

    def _resolve(self, written: str) -> str:
        first, dot, rest = written.partition(".")
        return f"{self._imports.get(first, f'{self._file.name}.{first}')}{dot}{rest}"

    def _read_imports(self) -> Iterator[tuple[str, str]]:
        """Yield each imported name with its full name. ``*`` is among them if it imports all of the framework."""
        for node in self._nodes:
            if isinstance(node, ast.Import):
                for alias in node.names:
                    top = alias.name.partition(".")[0]
                    yield (alias.asname, alias.name) if alias.asname else (top, top)
            elif isinstance(node, ast.ImportFrom):
                module = resolve_import(node.module, node.level, self._package)
                names = (alias for alias in node.names if alias.name != "*" or module.startswith("app_framework"))
                yield from ((alias.asname or alias.name, f"{module}.{alias.name}") for alias in names)


def _list_statements(body: Iterable[ast.stmt]) -> Iterator[ast.stmt]:
    """Yield the statements that an import would run, also those in `if` and `try`."""
    for node in body:
        if isinstance(node, ast.If | ast.Try):
            is_script = isinstance(node, ast.If) and "__main__" in ast.unparse(node.test)
            yield from _list_statements([] if is_script else [*node.body, *node.orelse])
        else:
            yield node


def _creates_router(node: ast.expr | None) -> bool:
    if isinstance(node, ast.Call) and _is_call_of(node, "component") and node.args:
        return _is_call_of(node.args[0], ROUTER)
    return _is_call_of(node, ROUTER)


def _is_call_of(node: ast.expr | None, *names: str) -> bool:
    return isinstance(node, ast.Call) and _read_dotted(node.func).rpartition(".")[2] in names


def _read_dotted(node: ast.expr) -> str:
    """Return a name such as ``shop.orders.router``; empty for any other expression."""
    if isinstance(node, ast.Attribute):
        return (owner := _read_dotted(node.value)) and f"{owner}.{node.attr}"
    return node.id if isinstance(node, ast.Name) else ""
