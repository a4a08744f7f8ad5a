"""One cluster on the real control plane, as its operator and its clients see it."""

import base64
import functools
import itertools
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path

import redis
from servers.polling import wait_for

from .control_plane import WAIT_SECONDS_MAX
from .harness import CHART, NOT_READY, run
from .kubelet import Kubelet, Pod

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
        # For redis-py.
        self.tls: dict[str, object] = {}
        self._password = ""

    def helm(self, verb: str, *options: str) -> list[str | Path]:
        """The command, with the present values."""
        values = [f"--set={key}={value}" for key, value in self.values.items()]
        chart = [CHART, *values] if verb in ("install", "upgrade") else []
        timeout = f"--timeout={2 * WAIT_SECONDS_MAX}s"
        return ["helm", verb, self.release, *chart, "--namespace", NAMESPACE, timeout, *options]

    def upgrade(self, values: dict[str, object]) -> None:
        self.values |= values
        run(*self.helm("upgrade"))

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
        self._password = self._password or self.secret()["password"]
        options = {"password": self._password, "socket_timeout": 30, **self.tls, **options}
        return redis.Redis(pod.address, 6378, decode_responses=True, **options)

    def call(self, *command: str) -> object:
        """Only for a command that may be repeated."""
        return eventually(lambda: [self.client(self.pods()[0]).execute_command(*command)], str(command))[0]

    def voters(self) -> list[int]:
        return self.call("INFO", "raft")["raft_voters"]

    def await_ready(self, count: int) -> None:
        eventually(lambda: [pod.is_ready() for pod in self.pods()] == [True] * count, f"{count} ready nodes")


class Load:
    """Writes new keys through each pod in turn, and remembers those that were acknowledged."""

    def __init__(self, deployment: Deployment) -> None:
        self._deployment, self._is_done = deployment, threading.Event()
        self.keys: list[str] = []
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def _write(self) -> None:
        client_of = functools.cache(lambda pod: self._deployment.client(pod, socket_timeout=2))
        for number in itertools.count():
            if self._is_done.wait(0.05):
                return
            if pods := self._deployment.pods():
                try:
                    client_of(pods[number % len(pods)]).set(f"key:{number}", "kept")
                except NOT_READY:
                    continue
                self.keys.append(f"key:{number}")

    def await_progress(self) -> None:
        count = len(self.keys)
        eventually(lambda: len(self.keys) > count + 10, "writes go on")

    def finish(self) -> None:
        """Checks each node's own copy."""
        self.await_progress()
        self._is_done.set()
        self._thread.join()
        pods = self._deployment.pods()
        assert len(pods) >= 3
        for pod in pods:
            eventually(lambda pod=pod: self._has_all(pod), f"{pod.name} has every acknowledged write")
        print(f"{self._deployment.name}: {len(pods)} nodes have all {len(self.keys)} acknowledged writes", flush=True)

    def _has_all(self, pod: Pod) -> bool:
        with self._deployment.client(pod, single_connection_client=True) as own_copy:
            own_copy.readonly()
            return own_copy.exists(*self.keys) == len(self.keys)
