"""Files at ``s3://`` and ``https://`` addresses."""

from __future__ import annotations

import hashlib
import shutil
import urllib.error
import weakref
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from http.client import HTTPException, InvalidURL
from pathlib import Path
from tempfile import mkdtemp
from typing import IO, TYPE_CHECKING, Any, cast
from urllib.parse import parse_qsl, unquote, urlsplit
from urllib.request import getproxies, proxy_bypass

from app_framework._internal.system.authorities import describe_certificate_error
from app_framework.files.compression import DISK_SHARE, PIECE_BYTES
from app_framework.files.errors import FetchError, FileRefusedError
from app_framework.files.file_names import FolderValues, folder_values, has_cut_password, is_job_file, shown_address
from app_framework.files.web_address import open_address

if TYPE_CHECKING:
    from pyarrow.fs import S3FileSystem

TIMEOUT_S = 30.0
NAME_CHARS_MAX = 60
"""The length of the name of a local copy. File systems allow 255 bytes."""
ATTEMPTS_MAX = 10
"""The largest number of attempts of a request to S3. The time between them doubles, up to 20 s."""


@dataclass(frozen=True, slots=True, weakref_slot=True)
class RemoteFile:
    """A remote file that exists."""

    address: str  # its address as messages show it, without passwords and signatures
    state: str  # a text that changes when the file changes
    open: Callable[[], AbstractContextManager[IO[bytes]]]  # opens it
    folder: FolderValues = field(default_factory=dict)

    def fetch(self, folder: Path) -> Path:
        """Copy the file into a folder and return its path there.

        Raises:
            FileRefusedError: it cannot be fetched, or is larger than half of the free disk.
        """
        target = folder / (Path(urlsplit(self.address).path).name[-NAME_CHARS_MAX:] or "file")
        limit = shutil.disk_usage(folder).free // DISK_SHARE
        try:
            with self.open() as source, target.open("wb") as copy:
                while piece := source.read(PIECE_BYTES):
                    if copy.tell() + len(piece) > limit:
                        raise FileRefusedError(f"it has more than {limit:,} bytes", file=self.address)
                    copy.write(piece)
                if getattr(source, "length", 0):  # `HTTPResponse.read` does not report a connection that ends early
                    raise FetchError("the connection ended before the end of the file", file=self.address)
        except (OSError, HTTPException) as error:
            raise FetchError(f"it cannot be fetched: {error}", file=self.address) from None
        return target


def find_remote(address: str) -> list[RemoteFile]:
    """Return the files at an address. Addresses of S3 may be folders, or patterns with ``*`` and ``[…]``.

    Options for the connection to S3 follow a question mark: ``s3://bucket/key?region=eu-west-1``.

    Raises:
        FileRefusedError: there is none, or the server does not respond.
    """
    _check_password(address)
    try:
        return _list_bucket_files(address) if address.startswith("s3://") else [_on_web_server(address)]
    except InvalidURL:  # its text contains the whole address with passwords and signatures
        text = "the address has a space or a control character"
        raise FileRefusedError(text, file=shown_address(address), advice="Write a space as %20") from None
    except (OSError, HTTPException, UnicodeError) as error:
        if isinstance(error, urllib.error.HTTPError):
            error.close()  # it is also the open response
        reason = describe_certificate_error(error) or f"it cannot be found: {error}"
        raise FileRefusedError(reason, file=shown_address(address)) from None


def _check_password(address: str) -> None:
    if has_cut_password(address):
        text = "the password in the address has a /, ? or #"
        advice = "Write them as %2F, %3F and %23"
        raise FileRefusedError(text, file=shown_address(address), advice=advice)


def _on_web_server(address: str) -> RemoteFile:
    """Return the file at an address. Without an ETag, only its content shows whether it has changed."""
    shown = shown_address(address)
    with open_address(address, TIMEOUT_S) as response:  # addresses that were signed for reading refuse HEAD
        if response.headers.get("ETag"):
            state = [response.headers.get(name, "") for name in ("ETag", "Last-Modified", "Content-Length")]
            return RemoteFile(shown, " ".join(state), lambda: open_address(address, TIMEOUT_S))
        with ExitStack() as cleanup:
            folder = Path(mkdtemp(prefix="app-framework-"))
            cleanup.callback(shutil.rmtree, folder, ignore_errors=True)
            copy = RemoteFile(shown, "", lambda: response).fetch(folder)
            with copy.open("rb") as content:
                file = RemoteFile(shown, hashlib.file_digest(content, "sha256").hexdigest(), lambda: copy.open("rb"))
            weakref.finalize(file, cleanup.pop_all().close)  # a load takes this copy, so the server sends it only once
    return file


def open_bucket(address: str, attempts: int | None = None) -> S3FileSystem:
    """Return the files at an address of S3 with the options of its query, through the proxy of the environment.

    A server that is overloaded (``SlowDown``) gets more time with each attempt.

    Raises:
        ImportError: pyarrow is not installed.
        ValueError: an option is unknown.
        OSError: the server does not respond.
    """
    from pyarrow import fs

    known, _ = fs.FileSystem.from_uri(address)  # checks the options, and finds the region of the bucket
    parts = urlsplit(address)
    options: dict[str, Any] = dict(parse_qsl(parts.query))
    options |= {name: value in ("true", "1") for name, value in options.items() if value in ("true", "false", "0", "1")}
    if parts.username:
        options |= {"access_key": unquote(parts.username), "secret_key": unquote(parts.password or "")}
    host = options.get("endpoint_override") or "s3.amazonaws.com"
    if (proxy := getproxies().get(options.get("scheme", "https"))) and not proxy_bypass(host.partition(":")[0]):
        options["proxy_options"] = proxy
    retries = fs.AwsStandardS3RetryStrategy(max_attempts=attempts or ATTEMPTS_MAX)
    return fs.S3FileSystem(**{**options, "region": known.region, "retry_strategy": retries})


def connect_to_bucket(address: str) -> S3FileSystem:
    """Return the files of the bucket in the address of a source.

    Raises:
        FileRefusedError: the address cannot be used.
    """
    _check_password(address)
    place, separator, options = address.removeprefix("s3://").partition("?")
    try:
        return open_bucket(f"s3://{place.partition('/')[0]}{separator}{options}")
    except ImportError:
        raise FileRefusedError("S3 URLs require pyarrow", advice="Install it with: pip install pyarrow") from None
    except ValueError as error:
        reason = str(error).partition(": 's3://")[0]  # without the address, which may have a password
        raise FileRefusedError(f"the address cannot be used: {reason}", file=shown_address(address)) from None
    except OSError as error:
        raise FileRefusedError(f"it cannot be found: {error}", file=shown_address(address)) from None


def _list_bucket_files(address: str) -> list[RemoteFile]:
    bucket = connect_to_bucket(address)
    from pyarrow import fs

    names = address.removeprefix("s3://").partition("?")[0].rstrip("/").split("/")
    fixed = next((number for number, name in enumerate(names) if "*" in name or "[" in name), len(names))
    names[0] = names[0].rpartition("@")[2]
    found = [bucket.get_file_info("/".join(names))] if fixed == len(names) else []
    if found and found[0].type == fs.FileType.Directory:
        names.append("**")
    if fixed < len(names):
        listed = bucket.get_file_info(fs.FileSelector("/".join(names[:fixed]), recursive=True))
        found = [entry for entry in listed if not is_job_file(entry.path.split("/")[fixed:])]
    files = sorted(
        (entry for entry in found if entry.type == fs.FileType.File and _matches(entry.path.split("/"), names)),
        key=lambda entry: str(entry.path),
    )
    if not files:
        raise FileRefusedError("there is no such file", file=shown_address(address))

    def opening(path: str) -> Callable[[], AbstractContextManager[IO[bytes]]]:
        # By default, pyarrow unpacks a file because of its name, which may only describe the pages of Parquet.
        return lambda: cast("AbstractContextManager[IO[bytes]]", bucket.open_input_stream(path, compression=None))

    return [
        RemoteFile(
            f"s3://{file.path}",
            f"{file.size} {file.mtime_ns}",
            opening(file.path),
            folder_values(file.path.split("/")[fixed:-1]),
        )
        for file in files
    ]


def _matches(path: Sequence[str], pattern: Sequence[str]) -> bool:
    """Return whether names match a pattern; ``**`` stands for any number of folders."""
    if not pattern:
        return not path
    if pattern[0] == "**":
        return any(_matches(path[start:], pattern[1:]) for start in range(len(path) + 1))
    return bool(path) and fnmatchcase(path[0], pattern[0]) and _matches(path[1:], pattern[1:])
