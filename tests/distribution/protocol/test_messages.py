"""Nodes of two versions read each other's messages during a rolling upgrade, so the fields keep their names."""

from __future__ import annotations

import json

import pytest

from app_framework.distribution.discovery.liveness import ContributionVersion
from app_framework.distribution.discovery.required_data_cubes import CubeRecord, QueryCubeRecord, RequirementRecord
from app_framework.distribution.model.model_publisher import publish_model
from app_framework.distribution.protocol.contribution import Announcement
from app_framework.distribution.protocol.json_documents import read_json
from app_framework.distribution.querying.row_gathering import RowsQuery
from app_framework.distribution.serving.data_cube_service import AdmissionReport, ContributionRequest
from app_framework.testing import GoldenFiles
from tests.distribution.published import a_cube

pytestmark = pytest.mark.slow

SENT: dict[type[Announcement | CubeRecord | RequirementRecord | QueryCubeRecord | RowsQuery], str] = {
    Announcement: """{"node": "b", "cube": "sales", "application": "app", "turn": 1, "takes_part": true,
        "incarnation": "b768", "version": 1767225600001, "state": "54567eb3", "trouble": ""}""",
    CubeRecord: """{"node": "b", "cube": "sales", "application": "app", "state": "joined", "turn": 1,
        "masks": {"region.region.region": ["Oslo"]}, "masks_version": 2}""",
    RequirementRecord: """{"node": "b", "cube": "sales", "application": "app", "turn": 1, "incarnation": "b768",
        "version": 1767225600001, "members": "eJyrVipKTc/Mz9NDoZSsopWcEosylWJrAc+yC9k=",
        "labels": {"region.region.region": "region"}, "knows": null}""",
    QueryCubeRecord: """{"node": "a", "name": "world", "state": "started", "applications": ["app"]}""",
    RowsQuery: """{"frame": {"levels": [], "where": [["region.region.region", "Oslo"], ["day.day.day",
        {"from": "2024-01-03"}]], "contexts": [[]], "cells": []}, "columns": ["revenue"], "limit": 5,
        "branch": "master", "version": 1767225600001, "timeout_ms": 30000}""",
}


@pytest.mark.parametrize("kind", SENT)
def test_what_an_older_node_sent_is_read_and_written_alike(kind: type[Announcement]) -> None:
    assert json.loads(kind.parse(SENT[kind].encode()).to_bytes()) == json.loads(SENT[kind])


def test_requests_of_an_older_query_cube_are_read() -> None:
    since = b'{"since": {"incarnation": "b768", "version": 7}}'
    assert read_json(ContributionRequest, since, "a request").since == ContributionVersion("b768", 7)
    report = b'{"query_cube": "world@a", "masks_version": 2}'
    assert read_json(AdmissionReport, report, "a report") == AdmissionReport("world@a", 2)


def test_a_published_model_is_written_as_before(golden: GoldenFiles) -> None:
    golden("published-model.json", json.dumps(publish_model(a_cube().model).to_json(), indent=1, default=str) + "\n")
