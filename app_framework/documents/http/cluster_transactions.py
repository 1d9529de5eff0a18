"""Routes for what the whole cluster has to agree on: compare-exchange values and cluster transactions.

    curl -X PUT 'localhost:8080/databases/Spade/compare-exchange/names/ada?index=0' -d '{"value": "users/1"}'

Values and transactions are stored in the consensus store, so without a majority they return `NO_QUORUM`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Annotated, Any, Self

from fastapi import APIRouter, Path, Query
from pydantic import Field, model_validator
from starlette.requests import Request
from starlette.responses import Response

from app_framework._internal.text.json_text import parse, write
from app_framework.documents.errors import CompareExchangeError
from app_framework.documents.http.replica_routes import RepeatableRoute
from app_framework.documents.http.requests import Name, Written, text_response
from app_framework.documents.http.writes import read_attempt
from app_framework.documents.storage.batch import changes_of
from app_framework.documents.transactions.cluster_transactions import ClusterTransactions
from app_framework.documents.transactions.compare_exchange import TRANSACTION_SIZE_MAX, CompareExchange
from app_framework.web.access import access_of
from app_framework.web.api_docs.openapi import answers
from app_framework.web.autowired import Autowired
from app_framework.web.content.request_body import JsonBody, RequestBody, parsed
from app_framework.web.errors import InvalidBodyError

OPERATION_CHARS_MAX = 100

router = APIRouter(tags=["databases"], route_class=RepeatableRoute)

Key = Annotated[str, Path(description="The key of a value. It may contain slashes.")]
Transactions = Autowired[ClusterTransactions]
Index = Annotated[int, Query(ge=0, description="The index of the present value; 0 for a value that must not exist.")]

_CODES = ("CONCURRENCY", "NO_QUORUM", "UNAVAILABLE")


class _TransactionBody(RequestBody):
    """Base of bodies whose values are stored. Their numbers keep their digits."""

    parse = staticmethod(parse)
    bytes_max = 2 * TRANSACTION_SIZE_MAX


class ExchangedValue(_TransactionBody):
    """A compare-exchange value to write."""

    value: Any = Field(description="Any JSON.", examples=[1])


class ValueChange(_TransactionBody):
    """A value to compare, and to write or to delete."""

    key: str
    index: int = Field(ge=0, description="The index of the present value; 0 if it must not exist.")
    value: Any = Field(None, description="The new value. Without it, the value is only compared.")
    delete: bool = Field(False, description="Whether to delete the value.")


class ClusterTransaction(_TransactionBody):
    """Documents that are written only if values are as expected."""

    compare_exchange: list[ValueChange] = Field([], examples=[[{"key": "names/ada", "index": 0, "value": "users/1"}]])
    documents: list[Any] = Field(
        [],
        description="Changes as in a batch: `id`, `document` or `delete`, and `changeVector`. No patches.",
        examples=[[{"id": "users/1", "document": {"Name": "ada"}}]],
    )
    operation: str = Field(
        "",
        max_length=OPERATION_CHARS_MAX,
        description="An id. A transaction that is sent twice with it is applied once.",
    )

    @model_validator(mode="after")
    def _check_content(self) -> Self:
        if not self.compare_exchange and not self.documents:
            raise InvalidBodyError("the transaction is empty; write compareExchange, documents, or both")
        for place, exchange in enumerate(self.compare_exchange):
            if exchange.delete and "value" in exchange.model_fields_set:
                place_ = f"compareExchange[{place}]"
                raise InvalidBodyError(f"{place_} has either a value or delete: true", field=f"{place_}.delete")
        return self


@router.get("/databases/{database}/compare-exchange/{key:path}", operation_id="readCompareExchange")
@answers({"key": str, "index": int, "value": Any}, "NO_QUORUM")
async def read_value(database: Name, key: Key, transactions: Transactions) -> Response:
    """Read a compare-exchange value as the whole cluster has it now. Its index is needed to write it."""
    found = await transactions.value(database, key)
    if found is None:
        return text_response(write({"key": key, "index": 0, "value": None}), 404)
    return text_response(write({"key": found.key, "index": found.index, "value": found.value}))


@router.put("/databases/{database}/compare-exchange/{key:path}", operation_id="writeCompareExchange")
@answers({"key": str, "index": int}, *_CODES)
async def write_value(
    database: Name,
    key: Key,
    body: JsonBody[ExchangedValue],
    request: Request,
    transactions: Transactions,
    index: Index = 0,
) -> Response:
    """Write a compare-exchange value if nobody has changed it since it was read. Of several writers, one wins."""
    with _readable(request, database):
        done = await transactions.execute(
            database, [CompareExchange(key, index, body.value)], operation=_read_write_id(request)
        )
    return text_response(write({"key": key, "index": done.index}))


@router.delete("/databases/{database}/compare-exchange/{key:path}", operation_id="deleteCompareExchange")
@answers({"key": str, "index": int}, *_CODES)
async def delete_value(
    database: Name,
    key: Key,
    request: Request,
    transactions: Transactions,
    index: Annotated[int, Query(ge=1, description="The index of the present value.")],
) -> Response:
    """Delete a compare-exchange value if nobody has changed it since it was read."""
    with _readable(request, database):
        done = await transactions.execute(
            database, [CompareExchange(key, index, is_deleted=True)], operation=_read_write_id(request)
        )
    return text_response(write({"key": key, "index": done.index}))


@router.post("/databases/{database}/transactions", operation_id="executeClusterTransaction")
@answers({"index": int, "documents": list[Written]}, *_CODES, "ALREADY_EXISTS", "TIMEOUT")
async def execute(
    database: Name, body: JsonBody[ClusterTransaction], request: Request, transactions: Transactions
) -> Response:
    """Write documents and values for the whole cluster, or nothing if a value is not as expected."""
    exchanges = [
        CompareExchange(
            exchange.key,
            exchange.index,
            exchange.value,
            exchange.delete or "value" in exchange.model_fields_set,
            exchange.delete,
        )
        for exchange in body.compare_exchange
    ]
    changes = await parsed(write(body.documents).encode(), changes_of) if body.documents else []
    for exchange in exchanges:
        if exchange.is_written:
            access_of(request).check("DELETE" if exchange.is_deleted else "PUT", _path(database, exchange.key))
    with _readable(request, database):
        done = await transactions.execute(
            database, exchanges, changes, operation=body.operation or _read_write_id(request)
        )
    documents = [
        {"@id": change.key, "@change-vector": str(vector)}
        for change, vector in zip(changes, done.vectors, strict=False)  # a retried operation may know none any more
    ]
    return text_response(write({"index": done.index, "documents": documents}))


def _read_write_id(request: Request) -> str:
    """Return the id that all attempts of a request share; empty if its sender does not repeat it."""
    attempt = read_attempt(request)
    return "" if attempt is None else attempt.id


class _UnreadableValueError(CompareExchangeError):
    """Raised when a compare-exchange value is not what the caller expects, who may write it, but not read it."""

    @property
    def document(self) -> Mapping[str, object]:
        """The key and the present index, as a problem contains them."""
        return {"key": self.key, "index": self.index}


@contextmanager
def _readable(request: Request, database: str) -> Iterator[None]:
    """Leave the present value out of a refusal if the sender may not read it."""
    try:
        yield
    except CompareExchangeError as error:
        if access_of(request).allows("GET", _path(database, error.key)):
            raise
        raise _UnreadableValueError(error.key, error.expected, error.index, None) from None


def _path(database: str, key: str) -> str:
    return f"/databases/{database}/compare-exchange/{key}"
