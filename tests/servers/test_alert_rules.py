"""The alert rules of the manual, evaluated by Prometheus."""

import json
import shutil
import subprocess

import pytest

from tests.support import ROOT
from tests.support.manual import TIMEOUT

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed"),
]

FAILURES = 'bunqueue_jobs_total{queue="mail",outcome="failed"}'
DEAD_LETTERS = 'bunqueue_jobs{queue="mail",state="failed"}'
RUNS = 'bunqueue_task_runs_total{queue="mail",task="send",outcome="%s"}'
RESTART = "stale _"


def assert_firing(folder, series, alerts_by_minute):
    """Each series has one sample a minute, in promtool's notation."""
    case = {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [
            {
                "expr": 'count by (alertname, queue) (ALERTS{alertstate="firing"})',
                "eval_time": f"{minute}m",
                "exp_samples": [
                    {"labels": f'{{alertname="{name}",queue="mail"}}', "value": 1} for name in names
                ],
            }
            for minute, names in alerts_by_minute.items()
        ],
    }
    case["input_series"].append({"series": "bunqueue_workers", "values": f"1x30 {RESTART} 1x120"})
    file = folder / "test.yml"
    file.write_text(
        json.dumps({"rule_files": [str(ROOT / "docs/addons/alerts.yml")], "tests": [case]})
    )
    done = subprocess.run(
        ["promtool", "test", "rules", file], capture_output=True, text=True, timeout=TIMEOUT
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    "series",
    [
        {FAILURES: "0x30 1x120", FAILURES.replace("mail", "quiet"): "7x150"},
        {FAILURES: f"0x30 {RESTART} 0x120", DEAD_LETTERS: f"2x30 {RESTART} 3x120"},
    ],
    ids=["the handler raises", "the job kills its worker"],
)
def test_one_permanent_failure_fires_an_alert_for_an_hour(series, tmp_path):
    alert = ["JobsFailPermanently"]
    assert_firing(tmp_path, series, {20: [], 35: alert, 85: alert, 95: []})


def test_a_restart_beside_old_failures_fires_no_alert(tmp_path):
    series = {
        FAILURES: f"7x30 {RESTART} 0x120",
        DEAD_LETTERS: f"7x30 {RESTART} 7x30 2x90",
        RUNS % "failed": f"900x30 {RESTART} 0x120",
        RUNS % "completed": f"50+5x30 {RESTART} 0+5x120",
        "bunqueue_storage_failing": f"0x30 {RESTART} 0x120",
    }
    assert_firing(tmp_path, series, {minute: [] for minute in range(25, 100)})


def test_lasting_problems_still_fire_after_a_restart(tmp_path):
    series = {
        RUNS % "failed": f"0+2x30 {RESTART} 0+2x120",
        RUNS % "completed": f"0+5x30 {RESTART} 0+5x120",
        'bunqueue_oldest_waiting_seconds{queue="mail"}': f"600x30 {RESTART} 600x120",
        'bunqueue_hung_handlers{queue="mail"}': f"1x30 {RESTART} 1x120",
    }
    alerts = ["TaskFailsOften", "QueueIsBehind", "HandlersHang"]
    assert_firing(tmp_path, series, {30: alerts, 34: ["TaskFailsOften"], 40: alerts})
