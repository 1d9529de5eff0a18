"""The files of `config/monitoring`, evaluated by promtool. `test_pods.py` checks that their metrics exist."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.acceptance.deployment.programs import ROOT, find_program, run_program

pytestmark = pytest.mark.acceptance
ALERTS = ROOT / "config" / "monitoring" / "alerts.yml"
MINUTES = 1600
TROUBLES: dict[str, dict[str, str]] = {
    "NodeDown": {"up": f"1x{MINUTES - 60} 0", "event_loop_lag_seconds": f"0x{MINUTES - 60} _"},
    "NoNodeScraped": {"up": f"1x{MINUTES - 60} _", "event_loop_lag_seconds": f"0x{MINUTES - 60} _"},
    "NoMajority": {"cluster_has_leader": "0"},
    "NoSpareNode": {"cluster_tolerates": "0", "cluster_nodes": "3"},
    "LeaderChangesOften": {"cluster_elections_total": "0+1"},
    "ClockDiffers": {"cluster_clock_offset_seconds": "-9"},
    "EventLoopBlocked": {"event_loop_lag_seconds": "2"},
    "ServerErrors": {"http_server_requests_seconds_count": "0+1"},
    "RequestsWaitForThreads": {"http_server_threads_queued": "1"},
    "ManyOpenFiles": {"process_open_fds": "20000"},
    "ComponentDown": {"health_status": "1"},
    "DiskAlmostFull": {"disk_free_bytes": "5", "disk_total_bytes": "100"},
    "DiskFillsUp": {"disk_free_bytes": "4000-1", "disk_total_bytes": "10000"},
    "TableGrowsFast": {"database_table_rows": "0+1000"},
    "TableEmptied": {"database_table_rows": f"5+0x{MINUTES - 30} 0"},
    "SlowCommits": {"database_commit_seconds_sum": "0+50"},
    "EngineMemoryAlmostFull": {"database_memory_used_bytes": "95", "database_memory_max_bytes": "100"},
    "LargeWriteAheadLog": {"database_log_size_bytes": "600000000"},
    "SourceStale": {"database_source_age_seconds": "900", "database_source_interval_seconds": "60"},
    "FeedStuck": {"feed_lag_seconds": "1000"},
    "FeedLeavesOutData": {"feed_refused_total": "0+1", "feed_dropped_total": "0"},
    "BackupFails": {"backup_overdue": "1"},
    "BackupLate": {"backup_lag_seconds": "4000"},
    "DeadLetters": {"messages_dead": "1"},
}
"""The series that make each alert fire, and no other: the first value, and what each minute adds."""
OF_ANOTHER_JOB = {"up": 0, "process_open_fds": 20000, "disk_free_bytes": 5, "disk_total_bytes": 100}
OWN_LABELS = {"http_server_requests_seconds_count": ',outcome="SERVER_ERROR"', "health_status": ',status="DOWN"'}


def test_each_alert_fires_for_its_failure_in_a_job_of_any_name(tmp_path: Path) -> None:
    rules = [rule["alert"] for group in yaml.safe_load(ALERTS.read_text())["groups"] for rule in group["rules"]]
    assert rules == list(TROUBLES)
    tests = [expect_alerts({}, []), *(expect_alerts(series, [alert]) for alert, series in TROUBLES.items())]
    tests.append(expect_alerts({"event_loop_lag_seconds": "_"}, ["NoNodeScraped"]))  # no node was ever scraped
    for_days = {"up": "1x30 0", "event_loop_lag_seconds": "0x30 _"}
    tests.append(expect_alerts(for_days, ["NodeDown", "NoNodeScraped"]))
    suite = {"rule_files": [str(ALERTS)], "evaluation_interval": "20m", "tests": tests}
    (tmp_path / "tests.yml").write_text(yaml.safe_dump(suite))
    run_program(find_program("prometheus", "promtool"), "test", "rules", tmp_path / "tests.yml")


def test_the_queries_of_the_dashboard_are_valid(tmp_path: Path) -> None:
    panels = json.loads(ALERTS.with_name("dashboard.json").read_text())["panels"]
    rules = [{"record": f"panel_{panel['id']}", "expr": each["expr"]} for panel in panels for each in panel["targets"]]
    (tmp_path / "rules.yml").write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
    run_program(find_program("prometheus", "promtool"), "check", "rules", tmp_path / "rules.yml")


def expect_alerts(series: dict[str, str], alerts: list[str]) -> dict[str, Any]:
    """Return a test for promtool: with these series of a pod, exactly these alerts fire in the end."""
    target = 'job="shop/orders",namespace="shop",pod="store-0",instance="10.1.2.3:8080"'
    inputs = [
        {"series": f"{name}{{{target}{OWN_LABELS.get(name, '')}}}", "values": f"{values}x{MINUTES}"}
        for name, values in ({"up": "1", "event_loop_lag_seconds": "0"} | series).items()
    ]
    inputs += [
        {"series": f'{name}{{job="printer",instance="10.1.2.4:9100"}}', "values": f"{value}x{MINUTES}"}
        for name, value in OF_ANOTHER_JOB.items()
    ]
    firing = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": f"{MINUTES}m",
        "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts],
    }
    return {"name": ", ".join(alerts), "interval": "1m", "input_series": inputs, "promql_expr_test": [firing]}
