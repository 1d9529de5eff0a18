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
