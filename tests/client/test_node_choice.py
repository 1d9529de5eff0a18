"""Which node gets a request, in virtual time."""

from __future__ import annotations

import random

import pytest

from app_framework.client.node_choice import PROBE_AFTER_MAX_S, PROBE_AFTER_S, NodeChoice

A, B, C = "http://a", "http://b", "http://c"
ABC = NodeChoice((A, B, C), members=3)


def test_everybody_uses_the_first_node() -> None:
    assert ABC.order() == ABC.order(is_read=True) == (A, B, C)


def test_a_failed_node_is_left_until_it_responds_to_a_probe() -> None:
    """Users wait for it once, however many requests they send."""
    choice = ABC.failed(A, now_s=10.0)
    assert choice.order() == choice.order() == (B, C, A)
    assert choice.due(now_s=10.5) == ()
    assert choice.due(now_s=10.0 + PROBE_AFTER_S) == (A,)
    assert choice.measured(A, 0.01, now_s=11.5).order() == (A, B, C)


def test_a_probe_is_sent_once_and_then_later_and_later() -> None:
    choice, now_s, pauses = ABC.failed(A, now_s=0.0), 0.0, []
    for _ in range(8):
        due_s = choice.failures[A].probe_at_s
        pauses.append(due_s - now_s)
        now_s = due_s
        assert choice.due(now_s=now_s) == (A,)
        choice = choice.probing(A, now_s=now_s)
        assert choice.due(now_s=now_s) == ()
        choice = choice.probe_failed(A, now_s=now_s)
    assert pauses == [1.0, 2.0, 4.0, 8.0, 16.0, 30.0, 30.0, 30.0]
    assert max(pauses) == PROBE_AFTER_MAX_S


def test_all_nodes_are_tried_when_all_have_failed() -> None:
    choice = ABC
    for url in (A, B, C):
        choice = choice.failed(url, now_s=0.0)
    assert choice.order() == (A, B, C)


def test_reads_go_to_every_complete_node_in_turn() -> None:
    """One that catches up after a failure takes no part, and one that has failed neither."""
    choice = NodeChoice((A, B, C), members=2, balance="round-robin")
    firsts = []
    for _ in range(4):
        firsts.append(choice.order(is_read=True)[0])
        choice = choice.counted_read()
    assert firsts == [A, B, A, B]
    assert choice.order()[0] == A, "writes stay at the preferred node"
    assert {choice.failed(A, now_s=0.0).order(is_read=True)[0]} == {B}


def test_the_fastest_node_is_known_by_probes_that_nobody_waits_for() -> None:
    choice = NodeChoice((A, B, C), members=3, balance="fastest")
    assert choice.due(now_s=0.0) == (A, B, C)
    for url, seconds in ((A, 0.3), (B, 0.1), (C, 0.2)):
        choice = choice.probing(url, now_s=0.0).measured(url, seconds, now_s=0.5)
    assert choice.order(is_read=True) == (B, C, A)
    assert (choice.due(now_s=30.0), choice.due(now_s=61.0)) == ((), (A, B, C))


def test_what_is_known_of_a_node_stays_when_others_come_and_go() -> None:
    choice = ABC.failed(B, now_s=0.0).with_nodes((B, C), 2)
    assert choice.order() == (C, B)
    assert choice.with_nodes((A, C), 2).failures == {}


def test_work_is_distributed_by_its_name() -> None:
    """A subscription always begins at the same node, unless that has failed."""
    choice = NodeChoice((A, B, C), members=2)
    firsts = {key: choice.order(is_read=True, key=key)[0] for key in ("s0", "s1", "s2", "s3", "s4")}
    assert set(firsts.values()) == {A, B}
    failed = choice.failed(A, now_s=0)
    assert {failed.order(is_read=True, key=key)[0] for key in firsts} == {B}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(50))
def test_every_node_is_in_the_order_exactly_once(seed: int) -> None:
    """Whatever has happened."""
    luck = random.Random(seed)
    balance = luck.choice(["preferred", "round-robin", "fastest"])
    choice, now_s = NodeChoice((A, B, C), members=luck.randint(0, 3), balance=balance), 0.0
    for _ in range(60):
        now_s += luck.random() * 3
        url = luck.choice([A, B, C])
        event = luck.randrange(6)
        if event == 0:
            choice = choice.failed(url, now_s=now_s)
        elif event == 1:
            choice = choice.record_response(url)
        elif event == 2:
            choice = choice.counted_read()
        else:
            for due in choice.due(now_s=now_s):
                choice = choice.probing(due, now_s=now_s)
                choice = (
                    choice.measured(due, luck.random(), now_s=now_s)
                    if event == 3
                    else choice.probe_failed(due, now_s=now_s)
                )
        order = choice.order(is_read=luck.random() < 0.5)
        assert sorted(order) == [A, B, C]
        assert all(each in choice.failures for each in order[len(order) - len(choice.failures) :])
