"""Renewed certificates, and files that cannot be used."""

from __future__ import annotations

import ssl
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from app_framework.security import tls
from app_framework.security.errors import TlsFileError


def test_a_certificate_that_is_not_valid_yet_is_used_later(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its files do not change in the meantime."""
    now_s, contexts = 0.0, [ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER) for _ in range(2)]
    answers: list[ssl.SSLContext | TlsFileError] = [
        contexts[0], TlsFileError("certificate", None, "is not valid before tomorrow", ""), contexts[1],
    ]  # fmt: skip
    state = ["old"]

    def server_context() -> ssl.SSLContext:
        answer = answers.pop(0)
        if isinstance(answer, TlsFileError):
            raise answer
        return answer

    files: Any = SimpleNamespace(certificate="node.crt", state=lambda: tuple(state), server_context=server_context)
    monkeypatch.setattr(tls, "time", SimpleNamespace(monotonic=lambda: now_s))
    renewed, connection = tls.RenewedCertificate(files), SimpleNamespace(context=None)
    state[0] = "new"
    used = []
    for now_s in (1.0, 2.0, 100.0, 200.0):  # noqa: B007 - the clock reads it
        renewed._choose(connection, None, contexts[0])  # type: ignore[arg-type]
        used.append(contexts.index(connection.context))
    assert used == [0, 0, 1, 1]


@pytest.mark.parametrize(
    ("files", "setting"), [({"authorities": Path("no.crt")}, "trust-certificate"), ({}, "certificate")]
)
def test_a_file_of_a_client_is_refused_with_the_section_that_names_it(files: dict[str, Any], setting: str) -> None:
    with pytest.raises(TlsFileError) as refused:
        tls.TlsFiles(Path("no.pem"), section="nats.ssl", **files).client_context()
    assert (refused.value.section, refused.value.setting) == ("nats.ssl", setting)
    assert "server.ssl" not in str(refused.value)
