"""One cluster on the real control plane, as its operator and its clients see it."""

import base64
import functools
import itertools
import json
import re
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path

import redis
from servers.polling import wait_for

from .control_plane import WAIT_SECONDS_MAX
from .harness import CHART, NOT_READY, run
from .kubelet import Kubelet, Pod
from .manifests import DOMAIN

NAMESPACE = "shop"


def kubectl(*arguments: str | Path, **options: object) -> str:
    return run("kubectl", "--namespace", NAMESPACE, *arguments, **options)


def eventually(probe: Callable[[], object], what: str) -> object:
    return wait_for(probe, what, WAIT_SECONDS_MAX, tolerated=NOT_READY, pause_seconds=0.5)


class Deployment:
    """`name` is that of its StatefulSet."""

    def __init__(self, kubelet: Kubelet, release: str, name: str) -> None:
        self.kubelet, self.release, self.name = kubelet, release, name
        self.values: dict[str, object] = {}
        self.chart = CHART
        # For redis-py.
        self.tls: dict[str, object] = {}
        self.password = ""

    def helm(self, verb: str, *options: str) -> list[str | Path]:
        """The command, with the present values."""
        values = [f"--set={key}={value}" for key, value in self.values.items()]
        chart = [self.chart, *values] if verb in ("install", "upgrade", "template") else []
        timeout = f"--timeout={2 * WAIT_SECONDS_MAX}s"
        return ["helm", verb, self.release, *chart, "--namespace", NAMESPACE, timeout, *options]

    def upgrade(self, values: dict[str, object]) -> None:
        self.values |= values
        run(*self.helm("upgrade"))

    def apply(self, values: dict[str, object]) -> str:
        """Here Helm only renders the chart."""
        self.values |= values
        return kubectl("apply", "--validate=strict", "--filename", "-", input=run(*self.helm("template")))

    def roll_out(self, values: dict[str, object]) -> None:
        self.apply(values)
        kubectl("rollout", "status", f"deployment/{self.name}-controller", f"--timeout={2 * WAIT_SECONDS_MAX}s")

    def shard(self, number: int) -> "Deployment":
        """One of the release's groups."""
        group = Deployment(self.kubelet, self.release, f"{self.name}-shard{number}" if number > 1 else self.name)
        group.password, group.tls = self.password or self.secret()["password"], self.tls
        return group

    def revision(self) -> str:
        return str(json.loads(run("helm", "status", self.release, "--namespace", NAMESPACE, "--output=json"))["version"])

    def fail_to_upgrade(self, *options: str) -> str:
        done = subprocess.run(self.helm("upgrade", *options), capture_output=True, text=True, check=False)
        assert done.returncode != 0, done.stdout
        return done.stderr

    def pods(self) -> list[Pod]:
        """The running pods of the nodes, by ordinal."""
        running = self.kubelet.running()
        return [running[name] for ordinal in range(5) if (name := f"{self.name}-{ordinal}") in running]

    def secret(self, suffix: str = "") -> dict[str, str]:
        found = self.kubelet.api.request("GET", f"/api/v1/namespaces/{NAMESPACE}/secrets/{self.name}{suffix}")
        return {key: base64.b64decode(value).decode() for key, value in found["data"].items()}

    def client(self, pod: Pod, **options: object) -> redis.Redis:
        """It keeps the first password, as an application would."""
        self.password = self.password or self.secret()["password"]
        options = {"password": self.password, "socket_timeout": 30, **self.tls, **options}
        return redis.Redis(pod.address, 6378, decode_responses=True, **options)

    def call(self, *command: str) -> object:
        """Only for a command that may be repeated."""
        return eventually(lambda: [self.client(self.pods()[0]).execute_command(*command)], str(command))[0]

    def initialize(self) -> None:
        """For the files of a release whose nodes needed no RAFT INIT."""
        eventually(self.pods, "a pod starts")
        eventually(lambda: self.voters() or self.client(self.pods()[0]).execute_command("RAFT", "INIT"), "RAFT INIT")

    def voters(self) -> list[int]:
        return self.call("INFO", "raft")["raft_voters"]

    def await_ready(self, count: int) -> None:
        eventually(lambda: [pod.is_ready() for pod in self.pods()] == [True] * count, f"{count} ready nodes")


class Load:
    """Writes new keys through each pod in turn, and remembers those that were acknowledged."""

    def __init__(self, deployment: Deployment) -> None:
        self._deployment, self._is_done = deployment, threading.Event()
        self.keys: list[str] = []
        self._client_of = functools.cache(lambda pod: deployment.client(pod, socket_timeout=2))
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def _write(self) -> None:
        for number in itertools.count():
            if self._is_done.wait(0.05):
                return
            if pods := self._deployment.pods():
                try:
                    self._call(pods[number % len(pods)], "SET", f"key:{number}", "kept")
                except NOT_READY:
                    continue
                self.keys.append(f"key:{number}")

    def _call(self, pod: Pod, *command: str) -> object:
        """Follows one redirect, whose name must be in the cluster's DNS."""
        try:
            return self._client_of(pod).execute_command(*command)
        except redis.ResponseError as error:
            moved = re.fullmatch(r"MOVED \d+ (\S+):6379", str(error))
            if not moved:
                raise
            kubelet = self._deployment.kubelet
            address = kubelet.engine.dns.records.get(f"{moved[1]}.{DOMAIN}")
            for owner in kubelet.running().values():
                if owner.address == address:
                    return self._client_of(owner).execute_command(*command)
            raise

    def check_shards(self, copy: Deployment | None = None) -> None:
        """Reads each key from the shard that owns it. A copy must have the same password."""
        deployment = copy or self._deployment
        keys, pod = list(self.keys), deployment.pods()[0]
        lost = [key for key in keys if eventually(lambda key=key: [self._call(pod, "GET", key)], f"GET {key}") != ["kept"]]
        assert keys
        assert not lost, lost
        print(f"{deployment.name}: the shards have all {len(keys)} acknowledged writes", flush=True)

    def await_progress(self) -> None:
        count = len(self.keys)
        eventually(lambda: len(self.keys) > count + 10, "writes go on")

    def stop(self) -> None:
        self.await_progress()
        self._is_done.set()
        self._thread.join()

    def finish(self) -> None:
        """Checks each node's own copy."""
        self.stop()
        pods = self._deployment.pods()
        assert len(pods) >= 3
        for pod in pods:
            eventually(lambda pod=pod: self._has_all(pod), f"{pod.name} has every acknowledged write")
        print(f"{self._deployment.name}: {len(pods)} nodes have all {len(self.keys)} acknowledged writes", flush=True)

    def _has_all(self, pod: Pod) -> bool:
        with self._deployment.client(pod, single_connection_client=True) as own_copy:
            own_copy.readonly()
            return own_copy.exists(*self.keys) == len(self.keys)
