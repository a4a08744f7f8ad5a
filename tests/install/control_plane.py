"""Applies kubernetes.yaml to a real API server and its controllers, and runs `roll-out`. No container runs: the check sets
each pod's status in place of a kubelet. Needs etcd, kube-apiserver, kube-controller-manager and kubectl.
"""

import json
import os
import subprocess
from pathlib import Path

from harness import run
from servers.polling import WAIT_SECONDS_MAX, wait_for

from engine import FILES

PODS = {"holdfast-0", "holdfast-1", "holdfast-2"}


def check_rollouts(_packages: Path, scratch: Path) -> None:
    _start(scratch)
    run("kubectl", "apply", "--validate=strict", "--filename", FILES / "kubernetes.yaml")
    wait_for(lambda: set(_uids()) == PODS, "all pods exist before any is ready")
    run("kubectl", "delete", "pods", "--all")
    wait_for(lambda: set(_uids()) == PODS, "all pods return before any is ready")
    for name in PODS:
        _set_ready(name, str(name != "holdfast-0"))
    _await_healthy(2)

    before = _uids()
    run("kubectl", "rollout", "restart", "statefulset", "holdfast")
    stuck = subprocess.run([FILES / "roll-out"], env={**os.environ, "TIMEOUT_SECONDS": "10"}, check=False)
    assert stuck.returncode == 1
    assert _replaced(before) == {"holdfast-0"}, "only the pod that is down may go"

    rollout, done = subprocess.Popen([FILES / "roll-out"]), set()
    while done != PODS:
        [name] = wait_for(lambda: _replaced(before) - done, "the next pod is replaced")
        assert rollout.poll() is None
        _set_ready(name, "True")
        done.add(name)
    assert rollout.wait(WAIT_SECONDS_MAX) == 0


def _start(scratch: Path) -> None:
    os.chdir(scratch)
    os.environ |= {"KUBECONFIG": str(scratch / "kubeconfig"), "HOME": str(scratch)}
    run("openssl", "genrsa", "-out", "key.pem")
    Path("tokens.csv").write_text("token,admin,admin,system:masters\n")
    for line in (
        "set-cluster test --server https://127.0.0.1:6443 --insecure-skip-tls-verify",
        "set-credentials admin --token token",
        "set-context test --cluster test --user admin",
        "use-context test",
    ):
        run("kubectl", "config", *line.split())
    _spawn("etcd")
    _spawn(
        "kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 127.0.0.1"
        " --endpoint-reconciler-type none --cert-dir . --token-auth-file tokens.csv --service-account-issuer test"
        " --service-account-key-file key.pem --service-account-signing-key-file key.pem"
    )
    ready = ["kubectl", "get", "--raw", "/readyz"]
    wait_for(lambda: subprocess.run(ready, capture_output=True, check=False).returncode == 0, "the API server is ready")
    _spawn(
        "kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0"
        " --controllers statefulset,disruption,serviceaccount"
    )


def _spawn(line: str) -> None:
    with Path(f"{line.split()[0]}.log").open("w") as log:
        subprocess.Popen(line.split(), stdout=log, stderr=log)


def _uids() -> dict[str, str]:
    pods = json.loads(run("kubectl", "get", "pods", "--output", "json"))["items"]
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in pods}


def _replaced(before: dict[str, str]) -> set[str]:
    return {name for name, uid in _uids().items() if uid != before[name]}


def _set_ready(name: str, status: str) -> None:
    patch = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": status}]}}
    run("kubectl", "patch", "pod", name, "--subresource", "status", "--patch", json.dumps(patch))


def _await_healthy(count: int) -> None:
    run("kubectl", "wait", "poddisruptionbudget/holdfast", f"--for=jsonpath={{.status.currentHealthy}}={count}")
