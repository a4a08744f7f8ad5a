"""Checks tools/monitoring with a real Prometheus, and the status page in Chromium, on three nodes of which one dies.

    python3 tests/monitoring --server target/release/holdfast [--screenshots DIRECTORY]
"""

import argparse
import base64
import contextlib
import json
import re
import socket
import subprocess
import tempfile
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Callable
from pathlib import Path

import redis
from browser import Browser

ROOT = Path(__file__).resolve().parents[2]
TOOLS = ROOT / "tools" / "monitoring"
PASSWORD = "private-password"
KEY = "private-key"
METRIC = re.compile(r"\b(?:holdfast|process)_[a-z_]+")
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def free_ports(count):
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def eventually(what, condition):
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError, redis.RedisError):
            if result := condition():
                print("ok:", what, flush=True)
                return result
        time.sleep(0.2)
    raise AssertionError(f"never happened: {what}")


def get(port, path):
    login = base64.b64encode(f"default:{PASSWORD}".encode()).decode()
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", headers={"Authorization": f"Basic {login}"})
    with OPENER.open(request, timeout=60) as response:
        return response.read().decode()


def adopt(stack, process):
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def spawn(stack, *command):
    words = [str(word) for word in command]
    return adopt(stack, subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))


class Cluster:
    def __init__(self, stack, server, folder, ports):
        self.ports, peers, self.http = ports[:3], ports[3:6], ports[6:9]
        members = " ".join(f"{at + 1}=127.0.0.1:{self.ports[at]}:{peers[at]}" for at in range(3))
        self.processes = [
            spawn(
                stack, server, "--bind", "127.0.0.1", "--port", self.ports[at], "--http-port", self.http[at],
                "--node-id", at + 1, "--cluster", members, "--dir", folder / f"node{at}", "--cluster-enabled", "yes",
                "--requirepass", PASSWORD, "--cluster-secret", f"{PASSWORD}-of-the-cluster",
            )
            for at in range(3)
        ]

    def report(self, at):
        return json.loads(get(self.http[at], "/status.json"))["report"] or {}

    def leader(self):
        """The leader's id, once all three vote."""
        raft = self.report(0).get("raft", {})
        voters = [member for member in raft.get("members", []) if member["role"] != "learner"]
        return len(voters) == 3 and raft["leader"]

    def load(self, at, stopped):
        client = redis.Redis("127.0.0.1", self.ports[at], password=PASSWORD, socket_timeout=5)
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
        "static_configs": [{"targets": [f"127.0.0.1:{http}" for http in cluster.http]}],
    }
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(TOOLS / "alerts.yml")],
        "scrape_configs": [job],
    }
    (folder / "prometheus.yml").write_text(json.dumps(config))
    spawn(
        stack, "prometheus", f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/tsdb",
        f"--web.listen-address=127.0.0.1:{port}",
    )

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
        eventually(expression, lambda expression=expression: query(expression))
    # Prometheus answers an invalid expression with an error.
    for panel in json.loads((TOOLS / "grafana.json").read_text())["panels"]:
        for target in panel["targets"]:
            query(target["expr"].replace("$instance", ".*").replace("$__rate_interval", "1m"))


def check_page(browser, dead_id, screenshots):
    for width in (390, 1440):
        browser.resize(width)
        for selector, text in (
            ("#state", "Degraded"),
            ("#notices", f"Node {dead_id} is down."),
            ("#events li", f"Node {dead_id}"),
            ("#nodes tr[data-state=down]", f"Node {dead_id} 127.0.0.1"),
        ):
            eventually(f"{text!r} at {width} px", lambda s=selector, t=text: t in "".join(browser.texts(s)))
        drawn = "[...document.querySelectorAll('path')].filter((it) => it.getBBox().width > 0).length"
        eventually("both charts are drawn", lambda drawn=drawn: browser.evaluate(drawn) == 5)
        assert browser.evaluate("document.documentElement.scrollWidth") <= width
        assert browser.evaluate("[...document.querySelectorAll('section')].every((s) => s.scrollWidth <= s.clientWidth)")
        if screenshots:
            (screenshots / f"status-{width}.png").write_bytes(browser.screenshot())
    assert "private" not in browser.evaluate("document.body.innerText")
    markup = "<img src=x>"
    event = json.dumps({"at_ms": 0, "is_warning": True, "text": markup})
    shown = browser.evaluate(f"latest.report.events = [{event}]; draw(); select('#events span').textContent")
    assert shown == markup, shown


def check_short_history(browser: Browser, query: Callable[[str], object], port: int) -> None:
    with redis.Redis("127.0.0.1", port, password=PASSWORD) as client:
        client.config_set("holdfast-history-bytes-max", "10mb")
    eventually("the page warns of a short history", lambda: "room for 10.0 MiB" in "".join(browser.texts("#history .notice")))
    eventually("so does an alert", lambda: query('ALERTS{alertname="HoldfastHistoryShort"}'))


def check_stale_backup(browser: Browser, query: Callable[[str], object], directory: Path) -> None:
    """Writes the file that a dead uploader leaves. tests/backup has a real one."""
    eventually("an alert for the absent backup", lambda: query('ALERTS{alertname="HoldfastBackupAbsent"}'))
    assert browser.texts("#backup .figure") == ["None on this node"]
    at_ms = int(time.time() - 3600) * 1000
    status = {"destination": "s3://backups/<b>ledger", "is_encrypted": True, "lag_ms_max": 62000, "errors_count": 0}
    times = {"current_at_ms": at_ms, "earliest_ms": at_ms - 86_400_000, "latest_ms": at_ms}
    (directory / "backup-status").write_text(json.dumps(status | times).ljust(4096))
    eventually("the page warns of a stale backup", lambda: "backup is stale" in "".join(browser.texts("#notices")))
    assert browser.texts("#backup small") == ["s3://backups/<b>ledger · encrypted"]
    eventually("so does an alert", lambda: query('ALERTS{alertname="HoldfastBackupStale"}'))


def run(stack, server, screenshots):
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
    ports = free_ports(10)
    cluster = Cluster(stack, server, folder, ports)
    query = start_prometheus(stack, folder, ports[9], cluster)
    browser = Browser(folder / "profile")
    adopt(stack, browser.process)
    for arguments in (["check", "config", "prometheus.yml"], ["test", "rules", "alerts-test.yml"]):
        subprocess.run(["promtool", *arguments], cwd=TOOLS, check=True)
    watched = eventually("three nodes vote", cluster.leader) - 1
    dead = (watched + 1) % 3
    stopped = threading.Event()
    stack.callback(stopped.set)
    threading.Thread(target=cluster.load, args=(watched, stopped), daemon=True).start()
    browser.open(f"http://default:{PASSWORD}@127.0.0.1:{cluster.http[watched]}/")
    eventually("the page shows a healthy cluster", lambda: browser.texts("#state") == ["Healthy"])
    eventually("Prometheus scrapes all nodes", lambda: query("sum(up) == 3"))
    check_names(get(cluster.http[watched], "/metrics"))
    check_short_history(browser, query, cluster.ports[watched])
    check_stale_backup(browser, query, folder / f"node{watched}")
    cluster.processes[dead].kill()
    check_prometheus(query, dead + 1)
    check_page(browser, dead + 1, screenshots)
    cluster.processes[watched].kill()
    eventually("the page notices that its node is gone", lambda: browser.texts("#state") == ["No contact"])
    assert not browser.errors(), browser.errors()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", type=Path, required=True)
    parser.add_argument("--screenshots", type=Path)
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        run(stack, arguments.server.resolve(), arguments.screenshots)
    print("passed")


main()
