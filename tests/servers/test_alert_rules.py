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


def test_one_permanent_failure_fires_an_alert_for_an_hour(tmp_path):
    failures = {"invoices": "0x30 1x120", "quiet": "7x150"}  # one sample a minute
    alert = {
        "exp_labels": {"queue": "invoices"},
        "exp_annotations": {
            "summary": "Jobs of queue invoices have failed permanently in the last hour"
        },
    }
    case = {
        "interval": "1m",
        "input_series": [
            {"series": f'bunqueue_jobs_total{{queue="{queue}",outcome="failed"}}', "values": values}
            for queue, values in failures.items()
        ],
        "alert_rule_test": [
            {"alertname": "JobsFailPermanently", "eval_time": time, "exp_alerts": alerts}
            for time, alerts in {"20m": [], "35m": [alert], "85m": [alert], "95m": []}.items()
        ],
    }
    file = tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(ROOT / "docs/alerts.yml")], "tests": [case]}))
    done = subprocess.run(
        ["promtool", "test", "rules", file], capture_output=True, text=True, timeout=TIMEOUT
    )
    assert done.returncode == 0, done.stdout + done.stderr
