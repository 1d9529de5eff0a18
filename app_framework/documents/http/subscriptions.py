"""Routes of subscriptions: workers fetch the documents of a query in batches, each new version once.

curl localhost:8080/databases/Shop/subscriptions -d '{"name": "billing", "collection": "Orders"}'
curl localhost:8080/databases/Shop/subscriptions/billing/batch -d '{"worker": "w1"}'
"""

from __future__ import annotations

import functools
from datetime import datetime
from typing import Annotated, Literal, TypedDict

from fastapi import APIRouter, Path
from pydantic import Field, field_validator
from starlette.requests import Request
from starlette.responses import Response

from app_framework._internal.text.json_text import write
from app_framework.documents.http.replica_routes import AnyMemberRoute, DatabaseRoute
from app_framework.documents.http.requests import Document, DocumentSelection, Name, text_response
from app_framework.documents.tasks.subscriptions import BATCH, QUERY_KEYS, SILENCE_S, Subscriptions
from app_framework.storage.names import DeletedName
from app_framework.web.api_docs.openapi import about, answers
from app_framework.web.autowired import Autowired
from app_framework.web.content.bodies import json_response
from app_framework.web.content.request_body import FieldError, JsonBody, RequestBody, Seconds
from app_framework.web.scope_keys import REQUEST_CONTEXT
from app_framework.web.serving.disconnect import while_connected

WAIT_MAX_S = 20.0
"""The longest time that a request waits for documents. It is shorter than the time limit of requests."""

router = APIRouter(tags=["databases"], route_class=AnyMemberRoute)
records = APIRouter(tags=["databases"], route_class=DatabaseRoute)

SubscriptionName = Annotated[str, Path(description="The name of a subscription.")]
AllSubscriptions = Autowired[Subscriptions]

_CODES = ("CONCURRENCY", "NO_QUORUM", "UNAVAILABLE")


class NewSubscription(DocumentSelection):
    """A subscription to create."""

    name: str = Field(description="1 to 63 letters, digits, `-` and `_`.", examples=["billing"])
    begin: Literal["beginning", "now"] = Field(
        "beginning", description="`now` leaves out the documents that exist until they change."
    )
    silence: Seconds = Field(
        SILENCE_S,
        description="The time without a request after which a waiting worker replaces the present one: 1s to 1h.",
    )


class Subscription(DocumentSelection):
    """A subscription of workers to documents."""

    name: str
    silence: float = Field(description="In seconds.")
    worker: str | None = Field(description="The worker that receives the batches.")
    batches: int = Field(description="The number of acknowledged batches.")
    documents: int = Field(description="The number of documents in them.")
    last_acknowledged: datetime | None


class _Worker(RequestBody):
    """The request of a worker."""

    worker: str = Field(description="A name that no other worker has.", examples=["w1"])
    acknowledge: str = Field(
        "", description="The `batch` of the last answer, when its documents are processed. Else they come again."
    )


class WorkerState(_Worker):
    """The request of a worker that keeps or leaves its subscription."""

    leave: bool = False


class BatchRequest(_Worker):
    """The request of a worker for documents."""

    size: int = Field(BATCH, description="Maximum number of documents.")
    wait: Seconds = Field(0.0, description=f"How long to wait for documents: up to {WAIT_MAX_S:g}s.")

    @field_validator("wait")
    @classmethod
    def _check_wait(cls, wait_s: float) -> float:
        if wait_s > WAIT_MAX_S:
            raise FieldError(f"wait is at most {WAIT_MAX_S:g}s; repeat the request to wait longer")
        return wait_s


class Batch(TypedDict):
    """The next documents; none if there is nothing new."""

    state: Literal["working", "waiting"]
    batch: Annotated[str | None, about("Acknowledges these documents.")]
    silence: Annotated[float, about("The seconds after which a silent worker may be replaced.")]
    documents: list[Document]


@records.get("/databases/{database}/subscriptions")
@answers(list[Subscription], "NO_QUORUM", "UNAVAILABLE")
async def list_subscriptions(database: Name, subscriptions: AllSubscriptions) -> Response:
    """List the subscriptions of a database with their workers, and the number of documents that were processed."""
    return text_response(write([subscription.as_answer() for subscription in await subscriptions.all(database)]))


@router.post("/databases/{database}/subscriptions")
@answers(Subscription, *_CODES, "ALREADY_EXISTS", status=201)
async def create_subscription(
    database: Name, body: JsonBody[NewSubscription], subscriptions: AllSubscriptions
) -> Response:
    """Create a subscription to the documents of a query: those that exist, and each new version from then on."""
    record = await subscriptions.create(
        database,
        body.name,
        {key: getattr(body, key) for key in QUERY_KEYS if key in body.model_fields_set},
        is_for_new=body.begin == "now",
        silence_s=body.silence,
    )
    return text_response(write(record.as_answer()), 201)


@records.get("/databases/{database}/subscriptions/{name}")
@answers(Subscription, "NO_QUORUM", "UNAVAILABLE")
async def read_subscription(database: Name, name: SubscriptionName, subscriptions: AllSubscriptions) -> Response:
    """Read a subscription as it is now for the whole cluster."""
    return text_response(write((await subscriptions.get(database, name)).as_answer()))


@records.delete("/databases/{database}/subscriptions/{name}")
@answers(DeletedName, "NO_QUORUM", "UNAVAILABLE")
async def delete_subscription(database: Name, name: SubscriptionName, subscriptions: AllSubscriptions) -> Response:
    """Delete a subscription. One of the same name that is created later begins anew."""
    await subscriptions.delete(database, name)
    return json_response({"deleted": name})


@router.post("/databases/{database}/subscriptions/{name}/batch")
@answers(Batch, *_CODES)
async def fetch_batch(
    database: Name,
    name: SubscriptionName,
    body: JsonBody[BatchRequest],
    request: Request,
    subscriptions: AllSubscriptions,
) -> Response:
    """Fetch the next documents of a subscription, and wait for them if there are none.

    While another worker has the subscription, `state` is `waiting`.
    """
    fetching = functools.partial(
        subscriptions.next_batch, acknowledge=body.acknowledge, size=body.size, wait_s=body.wait
    )
    request.scope[REQUEST_CONTEXT].is_long_poll = True
    batch = await while_connected(request, fetching(database, name, body.worker))
    return text_response(batch.as_text())


@router.post("/databases/{database}/subscriptions/{name}/worker")
@answers(Subscription, *_CODES)
async def keep_subscription(
    database: Name, name: SubscriptionName, body: JsonBody[WorkerState], subscriptions: AllSubscriptions
) -> Response:
    """Keep a subscription as its worker, which still processes its batch or has processed it, or leave it.

    A worker without a request for the time `silence` is replaced if another one waits.
    """
    record = await subscriptions.keep(database, name, body.worker, acknowledge=body.acknowledge, leaves=body.leave)
    return text_response(write(record.as_answer()))
