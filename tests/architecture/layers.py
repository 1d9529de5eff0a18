"""The allowed imports between packages and of libraries, and the page that lists them."""

from __future__ import annotations

from collections.abc import Iterator
from fnmatch import fnmatchcase

from tests.architecture.source_tree import Module, When, is_ours, is_third_party, modules, packages

ROOTS = ("_internal", "errors")
"""The package and the module that every package may import. Of the framework, they import only `errors`."""

LAYERS: tuple[tuple[str, ...], ...] = (
    ROOTS,
    ("boot", "client", "files"),
    ("security",),
    ("messaging", "web"),
    ("backup",),
    ("database",),
    ("cluster", "olap"),
    ("feeds", "inference", "storage"),
    ("documents", "distribution", "sql"),
    ("engines", "outbox", "tables", "verify"),
    ("login", "mcp", "sql_endpoint", "studio"),
    ("cli", "testing"),
    ("notebook",),
)
"""The packages, the lowest layer first. A package imports only the packages that MAY_IMPORT lists for it."""

DOMAIN = ("cluster", "database", "distribution", "documents", "feeds", "messaging", "olap", "tables")

MAY_IMPORT: dict[str, tuple[str, ...]] = {
    **dict.fromkeys(ROOTS, ()),
    "boot": (),
    "files": (),
    "security": (),
    "messaging": ("security",),
    "database": ("backup", "files"),
    "cluster": ("messaging", "security"),
    "olap": ("client", "database", "files", "security"),
    "feeds": ("database", "files", "messaging", "olap"),
    "inference": ("database", "files", "olap"),
    "storage": ("cluster", "database", "messaging"),
    "documents": ("backup", "client", "cluster", "database", "messaging", "security", "storage"),
    "tables": ("backup", "client", "cluster", "database", "messaging", "storage"),
    "distribution": ("backup", "client", "cluster", "database", "files", "messaging", "olap", "security"),
    "sql": ("backup", "database"),
    "outbox": ("messaging", "sql"),
    "engines": ("database", "olap", "sql"),
    "verify": ("database", "distribution", "olap", "security"),
    "backup": ("files",),
    "client": (),
    "web": ("security",),
    "studio": ("database", "documents", "files", "inference", "olap", "security", "storage", "web"),
    "login": ("cluster", "security", "web"),
    "mcp": ("database", "olap", "security", "web"),
    "sql_endpoint": ("database", "olap", "security", "web"),
    # what works without a node: `recover`, `files`, `backup check`, `config check --data`
    "cli": (
        "backup",
        "client",
        "cluster",
        "database",
        "distribution",
        "engines",
        "feeds",
        "files",
        "inference",
        "mcp",
        "messaging",
        "olap",
        "outbox",
        "security",
        "sql",
        "studio",
        "web",
    ),
    "notebook": ("cli", "client", "database", "inference", "olap", "studio", "web"),
    "testing": (*DOMAIN, "client", "outbox", "sql", "verify", "web"),
}
"""The imports that each package may have, beside ROOTS. CONNECTING_FILES and BUILT_ON_BOOT may also import `boot`."""

HTTP_MAY_IMPORT = ("boot", "security", "web")
"""The further imports of a package's sub-package `http`, which has its routes and pages."""

UPWARD = {"database.http": "olap", "backup.http": "cluster", "web.request_scope": "sql"}
"""The only imports of a higher layer: for rows and filters, requests to other nodes, and own engines."""

NEED_DOCUMENTS = ("tables.available_table", "tables.backup", "tables.autoconfigure")
"""The parts of `tables` that may import `documents`: the engine that stores its entries there, backups, and wiring."""

BUILT_ON_BOOT = (
    "messaging.typed",
    "sql",
    "outbox",
    "web",
    "login",
    "mcp",
    "sql_endpoint",
    "studio",
    "cli",
    "testing",
    "notebook",
)
"""Packages of which every module may import `boot`."""

ALONE = ("client",)
"""Packages for clients, which import no package of the server."""

ALONE_MAY_IMPORT = (
    "errors",
    *(f"_internal.{name}" for name in ("concurrency.background", "lazy_exports", "loopback")),
    *(f"_internal.{name}" for name in ("additivity", "problems", "result_warnings")),  # they are as on nodes
    *(f"_internal.text.{name}" for name in ("durations", "format", "json_text", "json_values", "row_json")),
    *(f"_internal.{name}" for name in ("arrow_values", "backoff", "foreign_names", "wrong_names")),
    "_internal.concurrency.late_imports",
    "_internal.system",
    "_internal.system.authorities",
    "_internal.system.files",
    "_internal.system.user_folders",
)
"""The modules that they may import."""

SUB_PACKAGES: dict[str, tuple[str, ...]] = {
    "cluster": ("state", "store", "backends", "membership", "http"),
    "database": (
        *("bounds", "model", "expressions", "engine", "versions"),
        *("commits", "lakes", "loading", "feeding", "streams", "incoming", "http"),
    ),
    "distribution": (
        "checks, discovery, model, placement, protocol, querying, serving, trees",
        *("comparison", "log", "forwarding", "copies", "backup", "http"),
    ),
    "documents": ("model", "storage", "search", "placement", "replication", "transactions", "tasks", "backup", "http"),
    "files": ("parsing", "reading"),
    "olap": (
        *("model", "calendars", "periods", "planner", "optimizer", "execution"),
        *("builder", "access", "aggregates", "scenarios", "continuous", "partial", "explanations", "http"),
    ),
    "sql_endpoint": ("syntax", "typing", "limits", "catalogue", "translation", "protocol"),
    "testing": ("simulation", "application", "cubes", "nodes", "clusters", "streams"),
}
"""The stages of the large packages. A sub-package imports only those before it, and those of its own stage."""

WITH_LATE_CIRCLES = ("olap", "web")
"""Packages in which modules still import each other in a circle, with one of the imports in a function."""

LIBRARY_HOMES: dict[str, tuple[str, ...]] = {
    "alembic": ("sql",),
    "anyio": ("web", "sql.waiting", "testing.simulation.machine"),
    "click": ("cli", "boot.application"),
    "deltalake": ("database.lakes.delta",),
    "dependency_injector": ("boot.graph.container", "boot.injector"),
    "duckdb": ("database.engine.duckdb", "sql_endpoint"),
    "fastapi": ("web", "*.http", "login", "mcp", "notebook", "sql_endpoint", "studio"),
    "httpx": (
        "testing",
        "client",
        "cluster.membership.peers",
        "login.provider",
        "cluster.http.forwarder",
        "documents.tasks.outgoing_http",
    ),
    "joserfc": ("login.provider", "login.tokens"),
    "nats": ("messaging.nats_bus", "messaging.nats_client"),
    "numpy": (
        "database.feeding.new_lines",
        "olap.aggregates.running_sums",
        "olap.partial",
        "sql_endpoint",
    ),
    "orjson": ("feeds.streams.messages", "web.content.encoding"),
    "packaging": ("boot", "cli"),
    "pandas": ("client.frames",),
    "polars": ("client.frames",),
    "psycopg": ("engines.postgresql", "sql.dialects.postgresql_address"),
    "pyarrow": (
        "notebook",
        "backup.storage",
        "database.commits.small_inserts",
        "database.engine.result_size",
        "database.feeding.new_lines",
        "files.remote",
        "database.incoming",
        "database.lakes",
        "distribution.log.payloads",
        "inference.declarations",
        "olap.aggregates.running_sums",
        "olap.execution.arrow",
        "olap.execution.arrow_csv",
        "olap.partial",
        "client.frames",
        "client.arrow_cells",
        "_internal.arrow_values",
        "sql_endpoint",
        "engines",
    ),
    "sqlalchemy": (
        "sql",
        "outbox",
        "cli.commands.migrate",
        "testing.application.sql",
        "testing.application.uncommitted_writes",
    ),
    "pydantic": (
        "boot",
        "messaging.typed",
        "web",
        "*.http",
        "studio",
        "distribution",
        "*.properties",
        "*.backup",
        "backup.positions",
        "client.documents.models",
    ),
    "pydantic_core": ("boot", "client.access.json_answer", "messaging.typed.round_trip", "web"),
    "pyiceberg": ("database.lakes.iceberg",),
    "pytest": ("testing.pytest_plugin", "testing.pytest_shrinking"),
    "sqlglot": ("engines",),
    "starlette": ("web", "*.http", "login", "mcp", "notebook", "sql_endpoint", "studio"),
    "yaml": ("boot.config.yaml_source", "cli.file_settings"),
}
"""The packages, modules or kinds of modules that may import a library. Any other library has one module that does."""


def wrong_imports() -> Iterator[str]:
    """Yield the imports between packages that are not allowed."""
    for module in modules():
        for use in module.imports:
            target = use.target.split(".")[1] if is_ours(use.target) and "." in use.target else ""
            if module.package in ALONE and target in ROOTS:
                target = use.target.partition(".")[2]
            if is_ours(use.target) and not may_import(module, target, use.when):
                yield f"{module.at(use.line)} imports {use.target}, {module.package or 'app_framework'} may not"


def imports_against_the_order() -> Iterator[str]:
    """Yield the imports of a sub-package that lead to a later one of SUB_PACKAGES."""
    for module in modules():
        order = [
            tuple(f"app_framework.{module.package}.{name}." for name in stage.split(", "))
            for stage in SUB_PACKAGES.get(module.package, ())
        ]
        place = next((number for number, starts in enumerate(order) if module.name.startswith(starts)), len(order))
        for use in module.imports:
            if use.when != "never" and any(map(use.target.startswith, order[place + 1 :])):
                yield f"{module.at(use.line)} imports {use.target}, which comes later in SUB_PACKAGES"


def may_import(module: Module, target: str, when: When = "at once") -> bool:
    """Return whether a module may import a package."""
    if module.package in {"", "__main__"}:
        return target in {*ROOTS, "boot", "web", "cli", "notebook"}
    if target == module.package:
        return True
    if target == "":
        return when == "later" or module.package in BUILT_ON_BOOT  # for its version
    if module.package in ALONE:
        return target in ALONE_MAY_IMPORT
    if target in ROOTS:
        return module.package != "errors"
    part = ".".join(module.local_name.split(".")[:2])
    if target == UPWARD.get(part) or (part.endswith(".http") and target in HTTP_MAY_IMPORT):
        return True
    if target == "documents" and part in NEED_DOCUMENTS:
        return True
    if target == "boot":
        return module.package in BUILT_ON_BOOT or part in BUILT_ON_BOOT or module.connects_to_boot
    return target in MAY_IMPORT[module.package]


def cycles() -> list[str]:
    """Return the circular imports of modules, as paths that end where they began.

    Only the packages of WITH_LATE_CIRCLES may have imports in functions that close a circle.
    """
    graph = {
        module.name: sorted(
            {
                use.target
                for use in module.imports
                if is_ours(use.target)
                and (use.when == "at once" or (use.when == "later" and module.package not in WITH_LATE_CIRCLES))
            }
        )
        for module in modules()
    }
    found: list[str] = []
    done: set[str] = set()

    def visit(name: str, path: tuple[str, ...]) -> None:
        if name in path:
            found.append(" → ".join((*path[path.index(name) :], name)))
        elif name not in done:
            for target in graph.get(name, ()):
                visit(target, (*path, name))
            done.add(name)

    for name in graph:
        visit(name, ())
    return found


def homeless_libraries() -> Iterator[str]:
    """Yield the imports of libraries outside of LIBRARY_HOMES, or by a second module."""
    only_importers: dict[str, str] = {}
    for module in modules():
        for use in module.imports:
            library = use.target.partition(".")[0]
            if is_third_party(use.target) and not _home(module, library, use.when):
                first = only_importers.setdefault(library, module.local_name)
                homes = LIBRARY_HOMES.get(library, (first,))
                if homes != (module.local_name,):
                    yield f"{module.at(use.line)} imports {library}, only {' and '.join(homes)} may; see LIBRARY_HOMES"


def page() -> str:
    """Return the text of `docs/internals/layers.md`, written from the present imports."""
    lines = [
        "# Import layers",
        "",
        "A package imports only packages of lower layers, and only those listed here. A test refuses other imports,",
        "circular imports, and libraries outside of the listed modules. `make docs` writes this page from the imports.",
        "",
        f"Every package may import {', '.join(f'`{name}`' for name in ROOTS)}.",
        "",
        "Only three modules of a package connect it to `boot`: `properties.py`, `health.py` and `autoconfigure.py`. In",
        f"{', '.join(BUILT_ON_BOOT)}, every module may import `boot`.",
        "",
        "The routes and pages of a package are in its sub-package `http`, which may also import `boot`, `security` and",
        f"`web`. Only these import a higher layer: {', '.join(f'`{a}` (`{b}`)' for a, b in UPWARD.items())}.",
        "",
        f"Of `tables`, only {', '.join(f'`{name}`' for name in NEED_DOCUMENTS)} import `documents`.",
        "",
        "| layer | package | imports | the modules that connect it to `boot` also import |",
        "| ---: | --- | --- | --- |",
        *_layer_rows(),
        "",
        "## Sub-packages",
        "",
        "A sub-package imports only those before it. Those that are quoted together may import each other.",
        "",
        "| package | order |",
        "| --- | --- |",
        *(f"| `{package}` | {', '.join(f'`{name}`' for name in order)} |" for package, order in SUB_PACKAGES.items()),
        "",
        "## Libraries",
        "",
        "| library | imported by |",
        "| --- | --- |",
        *_library_rows(),
    ]
    return "\n".join(lines) + "\n"


def _layer_rows() -> Iterator[str]:
    for number, layer in enumerate(LAYERS):
        for package in (package for package in layer if package in packages()):
            plain = _packages_imported(package, connecting=False)
            edge = _packages_imported(package, connecting=True) - plain
            yield f"| {number} | `{package}` | {_cell(plain - set(ROOTS))} | {_cell(edge - set(ROOTS))} |"


def _library_rows() -> Iterator[str]:
    importers: dict[str, set[str]] = {}
    for module in modules():
        for use in module.imports:
            library = use.target.partition(".")[0]
            if is_third_party(use.target):
                importers.setdefault(library, set()).add(_home(module, library, use.when) or module.local_name)
    for library, names in sorted(importers.items()):
        yield f"| {library} | {_cell(names)} |"


def _home(module: Module, library: str, when: When) -> str | None:
    """Return the entry of LIBRARY_HOMES that allows an import. Annotations are allowed in the whole package."""
    for home in LIBRARY_HOMES.get(library, ()):
        place = home.partition(".")[0] if when == "never" else home
        if fnmatchcase(module.local_name, place) or fnmatchcase(module.local_name, f"{place}.*"):
            return home
    return None


def _packages_imported(package: str, *, connecting: bool) -> set[str]:
    return {
        use.target.split(".")[1]
        for module in modules()
        if module.package == package and module.connects_to_boot == connecting
        for use in module.imports
        if is_ours(use.target) and "." in use.target
    } - {package}


def _cell(names: set[str]) -> str:
    return ", ".join(f"`{name}`" for name in sorted(names))
