"""The demo passes each Ctrl+C on once. A node takes a second signal as the order to end without cleaning up."""

import signal
from unittest.mock import Mock

import pytest

from sample_app.demo import Demo


@pytest.mark.parametrize("presses", [0, 1, 2])
def test_the_end_of_a_node_during_the_start_adds_no_signal_to_those_of_the_user(tmp_path, monkeypatch, presses):
    handlers = {}
    monkeypatch.setattr(signal, "signal", handlers.__setitem__)
    demo = Demo([1, 2, 3], tmp_path, [])
    for node in demo.nodes:
        node.process = Mock(**{"poll.return_value": None})
    quick, slow, _ = (node.process for node in demo.nodes)
    demo.pass_signals_on()
    for _ in range(presses):
        handlers[signal.SIGINT](signal.SIGINT, None)
    quick.poll.return_value = 0
    assert not demo.wait_until_one()
    assert slow.request_stop.call_count == max(presses, 1)


@pytest.mark.parametrize(("codes", "expected"), [((0, 143, 130), 0), ((1, 143, 143), 1), ((0, -9, 0), 0)])
def test_a_node_that_was_stopped_during_its_start_has_not_failed(tmp_path, monkeypatch, codes, expected):
    monkeypatch.setattr(signal, "signal", Mock())
    processes = (Mock(**{"poll.return_value": code, "wait.return_value": code}) for code in codes)
    monkeypatch.setattr("sample_app.demo.ChildProcess", Mock(side_effect=processes))
    assert Demo([1, 2, 3], tmp_path, []).run() == expected
