"""Checks tools/monitoring with a real Prometheus, and the status page in Chromium."""

import base64
import contextlib
import json
import re
import subprocess
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Callable
from pathlib import Path

import pytest
import redis
from servers import free_port, repository_root, web
from servers.children import spawned
from servers.group import STABLE, Group
from servers.polling import wait_for

from .browser import Browser

ROOT = repository_root()
TOOLS = ROOT / "tools" / "monitoring"
PASSWORD = "private-password"
KEY = "private-key"
METRIC = re.compile(r"\b(?:holdfast|process)_[a-z_]+")


def get(port, path):
    login = base64.b64encode(f"default:{PASSWORD}".encode()).decode()
    return web.get(port, path, Authorization=f"Basic {login}")


class Cluster(Group):
    def __init__(self, server):
        secrets = ("--requirepass", PASSWORD, "--cluster-secret", f"{PASSWORD}-of-the-cluster")
        # The node that is watched must stay the leader through a stall.
        super().__init__(server, options=("--cluster-enabled", "yes", *STABLE, *secrets))

    def __enter__(self):
        for node in self.nodes:
            node.enable_http()
            node.launch()
        return self

    def reported_leader(self):
        """The leader on the status page, once all three vote."""
        report = json.loads(get(self.nodes[0].http_port, "/status.json"))["report"] or {}
        raft = report.get("raft", {})
        voters = [member for member in raft.get("members", []) if member["role"] != "learner"]
        return len(voters) == 3 and raft["leader"] and self.nodes[raft["leader"] - 1]

    def load(self, node, stopped):
        client = node.redis_py(password=PASSWORD, socket_timeout=5)
        count = 0
        while not stopped.wait(0.01):
            count += 1
            pipeline = client.pipeline(transaction=False)
            for number in range(10):
                pipeline.set(f"{KEY}:{count}:{number}", KEY).get(KEY).get(KEY)
            with contextlib.suppress(redis.RedisError):
                pipeline.execute()


def start_prometheus(stack, folder, port, cluster):
    job = {
        "job_name": "holdfast",
        "basic_auth": {"username": "default", "password": PASSWORD},
        "static_configs": [{"targets": [f"127.0.0.1:{node.http_port}" for node in cluster.nodes]}],
    }
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(TOOLS / "alerts.yml")],
        "scrape_configs": [job],
    }
    (folder / "prometheus.yml").write_text(json.dumps(config))
    command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", f"--web.listen-address=127.0.0.1:{port}"]
    stack.enter_context(spawned(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))

    def query(expression):
        return json.loads(get(port, "/api/v1/query?" + urllib.parse.urlencode({"query": expression})))["data"]["result"]

    return query


def check_names(metrics):
    """The rules and the dashboard name only metrics that exist, and the manual lists exactly those that do."""
    subprocess.run(["promtool", "check", "metrics"], input=metrics.encode(), check=True)
    declared = set(re.findall(r"^# TYPE (\w+)", metrics, re.MULTILINE))
    sampled = set(re.findall(r"^\w+", metrics, re.MULTILINE))
    for name in ("alerts.yml", "grafana.json"):
        named = set(METRIC.findall((TOOLS / name).read_text()))
        assert named and named <= declared | sampled, (name, named - declared - sampled)
    documented = set(METRIC.findall((ROOT / "docs" / "monitoring.md").read_text()))
    assert documented == declared, documented ^ declared


def check_prometheus(query, dead_id):
    for expression in (
        'ALERTS{alertname="HoldfastNodeDown"}',
        f'ALERTS{{alertname="HoldfastPeerDown", peer="{dead_id}"}}',
        f'holdfast_peer_lag_entries{{peer="{dead_id}"}} > 0',
        "histogram_quantile(0.5, rate(holdfast_commit_duration_seconds_bucket[1m])) > 0",
    ):
        wait_for(lambda expression=expression: query(expression), expression)
    # Prometheus answers an invalid expression with an error.
    for panel in json.loads((TOOLS / "grafana.json").read_text())["panels"]:
        for target in panel["targets"]:
            query(target["expr"].replace("$instance", ".*").replace("$__rate_interval", "1m"))


def check_page(browser, dead_id):
    for width in (390, 1440):
        browser.resize(width)
        for selector, text in (
            ("#state", "Degraded"),
            ("#notices", f"Node {dead_id} is down."),
            ("#events li", f"Node {dead_id}"),
            ("#nodes tr[data-state=down]", f"Node {dead_id} 127.0.0.1"),
        ):
            wait_for(lambda s=selector, t=text: t in "".join(browser.texts(s)), f"{text!r} at {width} px")
        drawn = "[...document.querySelectorAll('path')].filter((it) => it.getBBox().width > 0).length"
        wait_for(lambda drawn=drawn: browser.evaluate(drawn) == 5, "both charts are drawn")
        assert browser.evaluate("document.documentElement.scrollWidth") <= width
        assert browser.evaluate("[...document.querySelectorAll('section')].every((s) => s.scrollWidth <= s.clientWidth)")
    assert "private" not in browser.evaluate("document.body.innerText")
    markup = "<img src=x>"
    event = json.dumps({"at_ms": 0, "is_warning": True, "text": markup})
    shown = browser.evaluate(f"latest.report.events = [{event}]; draw(); select('#events span').textContent")
    assert shown == markup, shown


def check_short_history(browser: Browser, query: Callable[[str], object], port: int) -> None:
    with redis.Redis("127.0.0.1", port, password=PASSWORD) as client:
        client.config_set("holdfast-history-bytes-max", "10mb")
    wait_for(lambda: "room for 10.0 MiB" in "".join(browser.texts("#history .notice")), "the page warns of a short history")
    wait_for(lambda: query('ALERTS{alertname="HoldfastHistoryShort"}'), "an alert for the short history")


def check_catalog(browser: Browser, port: int) -> None:
    with redis.Redis("127.0.0.1", port, password=PASSWORD) as client:
        client.execute_command("CHANGES CREATE <b>feed PREFIX account: PREFIX order:*")
        client.execute_command("FT.CREATE accounts PREFIX 1 account: SCHEMA balance NUMERIC")
        client.hset("account:1", "balance", 5)
        client.hset("account:private", "balance", "private")
        client.execute_command("LEDGER.OPEN", '<b>"wallet', "ann", "EUR")
    wait_for(lambda: browser.texts("#changes td")[1:3] == ["0", "2"], "the page shows a backlog")
    assert browser.texts("#changes td")[0].startswith("<b>feedA PREFIX is not a pattern")
    wait_for(lambda: browser.texts("#indexes td")[1:] == ["complete", "1", "1"], "the page shows a failure of an index")
    wait_for(lambda: browser.texts("#ledgers td")[:2] == ['<b>\\"wallet', "1"], "the page shows a ledger")


def check_production(browser: Browser, port: int) -> None:
    with redis.Redis("127.0.0.1", port, password=PASSWORD) as client:
        client.config_set("holdfast-audit-logins", "no")
    wait_for(lambda: "audit-logins: " in browser.texts("#production b"), "the page lists a failed check")
    assert "holdfast-audit-logins no" in browser.texts("#production code")
    assert "Not ready for production" in browser.evaluate("select('header').innerText")
    with redis.Redis("127.0.0.1", port, password=PASSWORD) as client:
        client.config_set("holdfast-audit-logins", "yes")
    wait_for(lambda: "audit-logins: " not in browser.texts("#production b"), "the page drops a check that passes")


def check_stale_backup(browser: Browser, query: Callable[[str], object], directory: Path) -> None:
    """Writes the file that a dead uploader leaves. tests/recovery/backup has a real one."""
    wait_for(lambda: query('ALERTS{alertname="HoldfastBackupAbsent"}'), "an alert for the absent backup")
    assert browser.texts("#backup .figure") == ["None on this node"]
    at_ms = int(time.time() - 3600) * 1000
    status = {"destination": "s3://backups/<b>ledger", "is_encrypted": True, "lag_ms_max": 62000, "errors_count": 0}
    times = {"current_at_ms": at_ms, "earliest_ms": at_ms - 86_400_000, "latest_ms": at_ms}
    (directory / "backup-status").write_text(json.dumps(status | times).ljust(4096))
    wait_for(lambda: "backup is stale" in "".join(browser.texts("#notices")), "the page warns of a stale backup")
    assert browser.texts("#backup small") == ["s3://backups/<b>ledger · encrypted"]
    wait_for(lambda: query('ALERTS{alertname="HoldfastBackupStale"}'), "an alert for the stale backup")


@pytest.mark.parametrize("arguments", ["check config prometheus.yml", "test rules alerts-test.yml"])
def test_promtool_accepts(arguments):
    subprocess.run(["promtool", *arguments.split()], cwd=TOOLS, check=True)


def test_alerts_and_the_page_follow_three_nodes_of_which_one_dies(server, stack):
    cluster = stack.enter_context(Cluster(server))
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
    query = start_prometheus(stack, folder, free_port(), cluster)
    browser = Browser(folder / "profile")
    stack.callback(browser.close)
    watched = wait_for(cluster.reported_leader, "three nodes vote")
    dead = cluster.others(watched)[0]
    stopped = threading.Event()
    load = threading.Thread(target=cluster.load, args=(watched, stopped))
    load.start()
    stack.callback(load.join)
    stack.callback(stopped.set)
    browser.open(f"http://default:{PASSWORD}@127.0.0.1:{watched.http_port}/")
    wait_for(lambda: browser.texts("#state") == ["Healthy"], "the page shows a healthy cluster")
    wait_for(lambda: query("sum(up) == 3"), "Prometheus scrapes all nodes")
    check_names(get(watched.http_port, "/metrics"))
    check_production(browser, watched.port)
    check_short_history(browser, query, watched.port)
    check_catalog(browser, watched.port)
    check_stale_backup(browser, query, watched.directory)
    dead.kill()
    check_prometheus(query, dead.id)
    check_page(browser, dead.id)
    watched.kill()
    wait_for(lambda: browser.texts("#state") == ["No contact"], "the page notices that its node is gone")
    assert not browser.errors(), browser.errors()
