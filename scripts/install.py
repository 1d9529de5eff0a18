"""Run `pip install` with the given arguments in the environment of this Python, through uv where that works.

uv installs the locks five times as fast. It does not read pip's configuration, so this script passes on the settings
that say how to reach an index. It runs before anything is installed, and needs only the standard library.

    python scripts/install.py --require-hashes -r requirements.lock
    python scripts/install.py --only-uv
"""

from __future__ import annotations

import ast
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from urllib.parse import urlsplit
from urllib.request import url2pathname

UV_LOCK = Path("requirements-installer.lock")
UV_FOLDER = Path(".make/uv")
UV = UV_FOLDER / "bin" / ("uv.exe" if sys.platform == "win32" else "uv")
PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check")
LOCKED = ("--require-hashes", "--only-binary", ":all:")
UV_DEFAULTS = {
    "UV_SYSTEM_CERTS": "1",
    # pip also takes each wheel from whichever index has one for this Python. The hashes of the locks make that safe.
    "UV_INDEX_STRATEGY": "unsafe-best-match",
    # uv gives up early, because pip is the next attempt.
    "UV_HTTP_RETRIES": "1",
    "UV_HTTP_CONNECT_TIMEOUT": "5",
    "UV_HTTP_TIMEOUT": "15",
}
UV_VARIABLES = {
    "index-url": ("UV_DEFAULT_INDEX",),
    "trusted-host": ("UV_INSECURE_HOST",),
    "cert": ("SSL_CERT_FILE",),
    "client-cert": ("SSL_CLIENT_CERT",),
    "proxy": ("HTTP_PROXY", "HTTPS_PROXY"),
}
"""By setting of pip. Unlike arguments, variables do not show the password of an index to other users."""


def main(arguments: Sequence[str]) -> int:
    """Install, and return the exit code."""
    failure = install_uv()
    if arguments == ["--only-uv"]:
        sys.exit(failure)
    failure = failure or install_with_uv(arguments)
    if failure is None:
        return 0
    print(f"{failure}\nInstalling with pip instead, which is slower.", file=sys.stderr)
    return subprocess.run([*PIP, "install", "--quiet", "--no-compile", *arguments], check=False).returncode


def install_uv() -> str | None:
    """Install the locked version of uv unless it is there. Return the reason if that fails."""
    installed_lock = UV_FOLDER / UV_LOCK.name
    if UV.exists() and installed_lock.exists() and installed_lock.read_bytes() == UV_LOCK.read_bytes():
        return None
    options = ("--quiet", "--no-compile", "--retries", "1", "--timeout", "15", "--upgrade", "--target", str(UV_FOLDER))
    if error := run([*PIP, "install", *options, *LOCKED, "-r", str(UV_LOCK)], os.environ):
        return f"uv could not be installed: {error}"
    installed_lock.write_bytes(UV_LOCK.read_bytes())
    return None


def install_with_uv(arguments: Sequence[str]) -> str | None:
    """Install from the places that pip would use. Return the reason if that fails."""
    settings = read_pip_settings()
    command = [str(UV), "pip", "install", "--quiet", "--python", sys.executable, *arguments]
    if settings.get("no-index", "").lower() in {"1", "on", "t", "true", "y", "yes"}:
        command.append("--no-index")
    if error := run(command, {**UV_DEFAULTS, **os.environ, **translate_settings(settings)}):
        return f"uv failed: {error}"
    return None


def read_pip_settings() -> dict[str, str]:
    """Return the settings of `pip install`, from all of pip's files and variables."""
    listed = subprocess.run([*PIP, "config", "list"], capture_output=True, text=True, check=False).stdout
    settings = {}
    for section in ("global.", "install.", ":env:."):  # later sections override earlier ones
        for line in listed.splitlines():
            if line.startswith(section):
                name, _, quoted = line.removeprefix(section).partition("=")
                settings[name] = ast.literal_eval(quoted)
    return settings


def translate_settings(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that give uv the settings of pip."""
    variables = {}
    for setting, names in UV_VARIABLES.items():
        if value := settings.get(setting):
            variables.update(dict.fromkeys(names, value.strip().replace("\n", " ")))
    if indexes := list_locations(settings.get("extra-index-url", "")):
        variables["UV_INDEX"] = " ".join(indexes)
    if links := list_locations(settings.get("find-links", "")):
        variables["UV_FIND_LINKS"] = ",".join(links)
    return variables


def list_locations(setting: str) -> list[str]:
    """Return the addresses and paths in a setting. Like pip, and unlike uv, leave out paths that do not exist."""
    locations = []
    for location in map(os.path.expanduser, setting.split()):
        address = urlsplit(location)
        path = url2pathname(address.path) if address.scheme == "file" else location
        if address.scheme in {"http", "https"} or Path(path).exists():
            locations.append(location)
    return locations


def run(command: Sequence[str], environ: Mapping[str, str]) -> str | None:
    """Run a command, and return its error message if it fails."""
    try:
        done = subprocess.run(command, env=environ, capture_output=True, text=True, errors="replace", check=False)
    except OSError as error:
        return str(error)
    if done.returncode == 0:
        return None
    return done.stderr.strip() or f"exit code {done.returncode}"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
