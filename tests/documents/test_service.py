"""The whole service of document databases in simulated time, with its supervisor and the consensus store."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.documents.service_simulation import ServiceSimulation
from tests.examples import sample


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(3, [4, 6, 9, 0, 1, 2, 3, 5, 7, 8]))
def test_databases_survive_bad_days(tmp_path: Path, seed: int) -> None:
    """Nodes crash, are cut off, lose disks, leave and return; in the end every database has its replicas."""
    assert not ServiceSimulation(seed, tmp_path).run()


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(1, [1088, 1085, 2899]))
def test_databases_survive_days_that_were_once_wrong(tmp_path: Path, seed: int) -> None:
    """The last living copy was removed, and the new file of a node that had lost its disk was not followed.

    On the third day, a node loses the only copy of some writes before it has opened its file.
    """
    assert not ServiceSimulation(seed, tmp_path).run()


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(2, [1484, 1916, 1120, 2, 3, 1050, 2372, 2244]))
def test_databases_survive_disks_that_return_to_earlier_states(tmp_path: Path, seed: int) -> None:
    """Snapshots are brought back, also while all nodes are off. On day 1916, a node is removed beside a lost disk.

    On day 2372, the request for a new copy is lost. On day 2244, the only copy of some writes is in a closed file.
    """
    assert not ServiceSimulation(seed, tmp_path, snapshots=True).run()


@pytest.mark.soak
@pytest.mark.parametrize("first", range(1_000, 3_000, 100))
def test_databases_survive_thousands_of_bad_days(tmp_path: Path, first: int, choose_seeds) -> None:
    for seed in choose_seeds(first, first + 100):
        folder = tmp_path / str(seed)
        folder.mkdir()
        assert not ServiceSimulation(seed, folder, snapshots=seed % 2 == 0).run(), f"{seed = }"
