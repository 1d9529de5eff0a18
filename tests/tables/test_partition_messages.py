"""The messages between replicas have the same bytes as those of the previous release."""

from __future__ import annotations

import json

import pytest

from app_framework.tables.history import Restart
from app_framework.tables.partition_messages import (
    Back,
    Merge,
    Offer,
    Page,
    Pull,
    Quiesce,
    ReplicaMessage,
    Wake,
    read_messages,
    write_messages,
)

SENT_BY_THE_PREVIOUS_RELEASE: dict[str, ReplicaMessage] = {
    '[[3, ["pull", ["b", "f2"], 9, 811, [[1, 0]], 20, 22, "k", false, [8, 18, 12, true, false, true, 17, 523], ["r"], 4.5]]]': Pull(  # noqa: E501
        follower=("b", "f2"),
        epoch=9,
        request=811,
        epochs=[[1, 0]],
        end=20,
        top=22,
        copying="k",
        is_whole=False,
        complete_epoch=8,
        complete_to=18,
        revision=12,
        is_ahead=True,
        is_leaving=False,
        may_quiesce=True,
        acknowledged=17,
        last_restart=523,
        repair=["r"],
        echo_s=4.5,
    ),
    '[[3, ["page", 811, 9, [["a", 21, "1"]], 21, null, true, 23, [[1, 0]], 10, 4.5, 19, [[7, false, 631]], false]]]': Page(  # noqa: E501
        request=811,
        epoch=9,
        rows=[["a", 21, "1"]],  # type: ignore[list-item]
        end=21,
        copying=None,
        is_whole=True,
        log_end=23,
        epochs=[[1, 0]],
        forgotten=10,
        sent_s=4.5,
        acknowledged=19,
        restarts=(Restart(after=7, is_older=False, id=631),),
        has_own_epoch=False,
    ),
    '[[3, ["back", 811, 9, -1]]]': Back(request=811, epoch=9, same=-1),
    '[[3, ["back", 811, 9, -1, 0]]]': Back(request=811, epoch=9, same=-1, save_after=0),
    '[[3, ["merge", 811, 9, 20, "k12", ["k11"]]]]': Merge(request=811, epoch=9, same=20, after="k12", lost=["k11"]),
    '[[3, ["offer", ["b", "f2"], 811, 9, 20, "k11", "k14", 28, []]]]': Offer(
        follower=("b", "f2"), request=811, epoch=9, same=20, after="k11", until="k14", top=28, rows=[]
    ),
    '[[-4, ["rest", 811, 9]]]': Quiesce(request=811, epoch=9),
    '[[-4, ["wake", ["a", "f1"], 9]]]': Wake(owner=("a", "f1"), epoch=9),
}


@pytest.mark.parametrize(
    ("sent", "message"),
    SENT_BY_THE_PREVIOUS_RELEASE.items(),
    ids=[type(each).__name__ for each in SENT_BY_THE_PREVIOUS_RELEASE.values()],
)
def test_a_message_is_written_and_read_as_by_the_previous_release(sent: str, message: ReplicaMessage) -> None:
    assert json.dumps(write_messages([(3, message)])) == sent
    ((number, read),) = read_messages(json.loads(sent))
    assert (number, type(read), read._asdict()) == (3, type(message), message._asdict())
