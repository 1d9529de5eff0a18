"""The requests of query cubes to data cubes, and the form of the responses.

Small results are sent in the reply, large ones are downloaded. The first byte of a reply is 0 if the result follows,
and 1 if a ticket for the download follows.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import quote, unquote

from app_framework._internal.concurrency.tenants import CURRENT_TENANT, Tenant
from app_framework.distribution.discovery.liveness import ContributionVersion
from app_framework.distribution.protocol.json_documents import Text, Whole
from app_framework.messaging.packing import Packing

INCARNATION = "Af-Incarnation"
"""The header with the incarnation of the data cube that a request is for."""
HAS_RULES = "Af-Cube-Rules"
"""The header of a query cube that has cube rules. Data cubes with rules refuse all others."""
TENANT = "Af-Tenant"
"""The header with the tenant for whose viewer a request reads: the largest response in bytes, and the encoded name."""
REPLIES = Packing(ticket=b"\1", inline=b"\0")
ENDPOINTS = ("contribution", "partial", "rows", "told")
REFRESH = "refresh"
"""The endpoint that reads the sources of a data cube, and responds with its version."""


def write_tenant_header() -> dict[str, str]:
    """Return the header with the current tenant, if there is one. The last release ignores it."""
    tenant = CURRENT_TENANT.get()
    if tenant is None:
        return {}
    return {TENANT: f"{tenant.response_bytes_max} {quote(tenant.name, errors='surrogatepass')}"}


def read_tenant_header(headers: Mapping[str, str]) -> Tenant | None:
    """Return the tenant for which another node sends a request."""
    if TENANT not in headers:
        return None
    size, _, name = headers[TENANT].partition(" ")
    return Tenant(unquote(name, errors="surrogatepass"), int(size))


@dataclass(frozen=True, slots=True)
class ContributionRequest:
    """Request of a query cube for the contribution of a data cube."""

    since: ContributionVersion | None = None  # the contribution that it knows, so that only changes are sent


@dataclass(frozen=True, slots=True)
class AdmissionReport:
    """Report of a query cube to a data cube: its masks are known, or the reason why it is not admitted."""

    query_cube: Text  # the query cube, as ``name@node``
    masks_version: Whole = 0  # the version of the masks that it uses
    not_masked: str | None = None  # the reason why it cannot use some of them
    # The reason why it does not admit the data cube. With `not_masked`, it still uses an earlier contribution.
    refused: str | None = None
    differing: tuple[object, ...] = ()  # the newly masked members whose new owner has other rows
