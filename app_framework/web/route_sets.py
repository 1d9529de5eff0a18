"""The routes that a starter provides, and how they are loaded and served."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from pkgutil import resolve_name
from types import FunctionType
from typing import TYPE_CHECKING

from app_framework.security import AccessRule, DataUse
from app_framework.web.declarations import check_declarations
from app_framework.web.studio.asset_files import find_assets

if TYPE_CHECKING:
    from fastapi import APIRouter
    from starlette.responses import Response


@dataclass(frozen=True, slots=True, eq=False)
class Later:
    """A router that is created with the first request below some paths, so that it does not slow down the start.

    Args:
        make: returns the router.
        below: the paths below which all of its routes are.
    """

    make: Callable[[], APIRouter]
    below: tuple[str, ...]


@dataclass(frozen=True, slots=True, eq=False)
class Direct:
    """A route that is served without FastAPI's routing, which takes longer than a short response itself.

    The router also has this route with the same handler, for the documentation and for all other methods.

    Args:
        method: the method of the requests.
        path: the path as in the router. Its parameters are texts.
        load: called with the first request; returns the handler. It gets the request, and the parameters by name.
    """

    method: str
    path: str
    load: Callable[[], Callable[..., Awaitable[Response]]]


@dataclass(frozen=True, slots=True, eq=False)
class Routes:
    """Routes that a starter provides. An application puts a plain `APIRouter` among its sources instead.

    Args:
        router: the routes, or a `Later` that creates them.
        tag: the group of the API documentation that shows them, with a sentence.
        direct: those routes that get so many requests that they bypass FastAPI's routing.
        access_rules: the roles that the routes need unless ``security.access-rules`` says otherwise. Without a rule,
            reading needs a reader and everything else a writer.
        data_use: the routes by the data that they use, such as ``{DataUse.READS_EVERYTHING: ["GET /notes/{id}"]}``.
            Cube rules and the audit log act on it.
        assets: a folder with scripts, styles and pictures, which are served below ``/assets``.

    Raises:
        ValueError: if a rule or a declaration is not for these routes, or the folder does not exist.
    """

    router: APIRouter | Later
    tag: tuple[str, str] | None = None
    direct: tuple[Direct, ...] = ()
    access_rules: Sequence[AccessRule] = field(default=(), kw_only=True)
    data_use: Mapping[DataUse, Sequence[str]] = field(default_factory=dict, kw_only=True)
    assets: Path | None = field(default=None, kw_only=True)

    def __post_init__(self) -> None:
        if self.assets is not None and not Path(self.assets).is_dir():
            raise ValueError(f"the folder of assets {self.assets} does not exist")
        if self.access_rules or self.data_use:
            served = self.router.below if isinstance(self.router, Later) else self.router
            check_declarations(served, self.access_rules, self.data_use)


def import_later(place: str, below: tuple[str, ...], *arguments: object) -> Later:
    """Return a router that is imported with the first request below some paths.

    The function of a route names its operation for generated clients: `list_cubes` becomes `listCubes`.

    Args:
        place: the router, or a function that creates it, as ``module:name``.
        below: the paths.
        *arguments: the arguments of the function.
    """

    def load() -> APIRouter:
        from pydantic.alias_generators import to_camel

        found = resolve_name(place)
        router: APIRouter = found(*arguments) if isinstance(found, FunctionType) else found
        for route in router.routes:
            if getattr(route, "operation_id", "") is None:
                route.operation_id = to_camel(route.name)  # type: ignore[attr-defined]
        return router

    return Later(load, below)


def list_asset_folders(routes: Iterable[Routes]) -> tuple[Path, ...]:
    """Return the folders with the assets of starters.

    Raises:
        UserError: if two of them have a file with the same path.
    """
    folders = tuple(
        dict.fromkeys(Path(route_set.assets).absolute() for route_set in routes if route_set.assets is not None)
    )
    if not all(folder.is_relative_to(Path(__file__).parents[1]) for folder in folders):  # a start does not list our own
        find_assets(folders)
    return folders


def prefixes_of(routes: Iterable[Routes]) -> Iterator[str]:
    """Yield the paths below which the routes of starters are."""
    for route_set in routes:
        if isinstance(route_set.router, Later):
            yield from route_set.router.below
        else:
            from fastapi.routing import iter_route_contexts

            paths = (route.path or "" for route in iter_route_contexts(route_set.router.routes))
            yield from (path.partition("{")[0].rpartition("/")[0] if "{" in path else path for path in paths)
