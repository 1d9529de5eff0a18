"""Search for the application of a command line: `main:app` is the object `app` in the module `main`.

The module is searched in the current folder first, then among the installed modules.
"""

from __future__ import annotations

import importlib
import sys
import traceback
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING

from app_framework._internal.attributes import read_variables
from app_framework.cli.failures import CommandError
from app_framework.errors import did_you_mean, near_matches

if TYPE_CHECKING:
    from app_framework.boot import Application

_PACKAGES = ("site-packages", "dist-packages")


def find_application(target: str, folder: Path) -> Application:
    """Return the application with the name `target`.

    Args:
        target: ``MODULE:attribute``. The attribute is optional if the module has only one application.
        folder: the folder in which the module is searched first.

    Raises:
        CommandError: if the module or object does not exist, is not an application, or cannot be imported.
    """
    name, _, attribute = target.partition(":")
    _refuse_path(name, attribute)
    module = _import(name, attribute, folder)
    return _application(module, attribute)


def search_first(folder: Path) -> None:
    """Search a folder for modules before all others."""
    if sys.path[:1] != [str(folder)]:
        sys.path.insert(0, str(folder))


def _refuse_path(name: str, attribute: str) -> None:
    """Refuse the name of a file, which is an easy mistake, and suggest the name of its module."""
    if name.endswith(".py") or "/" in name or "\\" in name:
        meant = ".".join(Path(name.replace("\\", "/")).with_suffix("").parts).lstrip("./")
        raise CommandError(
            f"'{name}' is a file; an application is named by its module.",
            f"Did you mean: {meant}:{attribute or 'app'}",
        )
    if not name or not all(part.isidentifier() for part in name.split(".")):
        raise CommandError(
            f"'{name}' is not the name of a module.", "Name the application as MODULE:app, such as main:app."
        )


def _import(name: str, attribute: str, folder: Path) -> ModuleType:
    search_first(folder)
    importlib.invalidate_caches()
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        if error.name and f"{name}.".startswith(f"{error.name}."):
            raise _explain_missing_module(name, attribute, folder) from error
        raise _explain_missing_library(name, error, folder) from error
    except SyntaxError as error:
        raise _explain_syntax_error(error, folder) from error
    except SystemExit as error:
        raise CommandError(
            f"Module '{name}' exits the process on import ({_locate_error(error, folder)}).",
            'Put the code that runs the application under: if __name__ == "__main__":',
        ) from error
    except Exception as error:  # a module may fail in any way while it is imported
        from app_framework.boot.autowiring.diagnosis import advise_on_route

        raise CommandError(
            f"Module '{name}' cannot be imported: {type(error).__name__}: {error}\n"
            f"It was raised at {_locate_error(error, folder)}.",
            advise_on_route(error) or "Fix the error above. Run with --debug for the full traceback.",
        ) from error


def _explain_missing_module(name: str, attribute: str, folder: Path) -> CommandError:
    near = [f"{match}:{attribute or 'app'}" for match in near_matches(name, _list_modules_beside(name, folder))]
    return CommandError(
        f"There is no module '{name}': not in {folder}, and none is installed.",
        did_you_mean(near) or "Name the application as MODULE:app, and run the command in the folder of MODULE.",
    )


def _explain_missing_library(name: str, error: ModuleNotFoundError, folder: Path) -> CommandError:
    wanted = (error.name or "").partition(".")[0]
    public = (module for module in sys.stdlib_module_names if not module.startswith("_"))
    near = did_you_mean(near_matches(wanted, [*_list_modules_beside("", folder), *public]))
    action = "Install the package that has this module, or correct the import."
    return CommandError(
        f"Module '{name}' cannot be imported: it needs '{error.name}', which is not installed.\n"
        f"It is imported at {_locate_error(error, folder)}.",
        f"{action} {near}".rstrip(),
    )


def _explain_syntax_error(error: SyntaxError, folder: Path) -> CommandError:
    place = f"{_shown(error.filename or '', folder)}:{error.lineno}:{error.offset}"
    line = f"\n  {error.text.strip()}" if error.text else ""
    return CommandError(f"{place}: {error.msg}.{line}", "Fix the Python code there.")


def _application(module: ModuleType, attribute: str) -> Application:
    from app_framework.boot import Application

    there = {name: value for name, value in read_variables(module).items() if isinstance(value, Application)}
    if attribute in there:
        return there[attribute]
    if not attribute and len(there) == 1:
        return next(iter(there.values()))
    raise CommandError(_describe_wrong_target(module, attribute), _suggest_target(module, attribute, list(there)))


def _describe_wrong_target(module: ModuleType, attribute: str) -> str:
    if not attribute:
        return f"Module '{module.__name__}' does not have exactly one Application."
    if not hasattr(module, attribute):
        return f"Module '{module.__name__}' has no '{attribute}'."
    kind = type(getattr(module, attribute))
    shown = kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}"
    return f"{module.__name__}:{attribute} is a {shown}, not an Application."


def _suggest_target(module: ModuleType, attribute: str, there: list[str]) -> str:
    if not there:
        return f'Write app = Application(name="…", sources=[…]) in it, and name it as {module.__name__}:app.'
    near = near_matches(attribute, there) or there
    return did_you_mean(f"{module.__name__}:{name}" for name in near)


def _list_modules_beside(name: str, folder: Path) -> list[str]:
    """Return the modules in the folder of a dotted name, which are files and folders with modules."""
    above = name.split(".")[:-1]
    place = folder.joinpath(*above)
    if not place.is_dir():
        above = []
        place = folder
    found = [path.stem for path in place.glob("*.py") if path.stem.isidentifier()]
    found += [path.name for path in place.iterdir() if path.name.isidentifier() and any(path.glob("*.py"))]
    return [".".join([*above, stem]) for stem in sorted(found)]


def _locate_error(error: BaseException, folder: Path) -> str:
    """Return the innermost place in the user's own code, or else the innermost place."""
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if _is_users(frame.filename, folder)] or frames
    return f"{_shown(own[-1].filename, folder)}:{own[-1].lineno}"


def _is_users(filename: str, folder: Path) -> bool:
    path = Path(filename)
    return path.is_relative_to(folder) and not any(part in _PACKAGES for part in path.relative_to(folder).parts)


def _shown(filename: str, folder: Path) -> str:
    path = Path(filename)
    return path.relative_to(folder).as_posix() if path.is_relative_to(folder) else filename
