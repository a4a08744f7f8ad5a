"""Follows docs/kubernetes.md under a real kubelet, with writers at the release's Service."""

import base64
import concurrent.futures
import contextlib
import json
import os
import subprocess
from unittest import mock

import pytest
from servers.releases import unpack_release
from shipping.install.bucket import URL, Bucket
from shipping.install.control_plane import ControlPlane
from shipping.install.engine import GATEWAY
from shipping.install.harness import CHART, VERSION, run

from .kubernetes import joined
from .load import Load
from .machine import SLOW_TIMERS, WAIT_SECONDS_MAX, eventually
from .system import kubernetes_programs

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.root]

_NAME = "ledger-holdfast"
_RELEASED = "0.7.0"
_VALUES = {"cpu": "100m", "memory": "256Mi", "spread": {"machines": "preferred"}, "options": SLOW_TIMERS}


@pytest.fixture(scope="module")
def more_programs():
    return [kubernetes_programs() / name for name in ("kubelet", "kube-proxy")]


@pytest.fixture(scope="module")
def api(docker_guest):
    """The image of the released chart has the present programs too."""
    path = f"{kubernetes_programs()}{os.pathsep}{os.environ['PATH']}"
    with mock.patch.dict(os.environ, PATH=path), contextlib.chdir(docker_guest.files):
        api = ControlPlane(docker_guest.files)
        images = [f"holdfast:{VERSION}", f"holdfast:{_RELEASED}"]
        docker_guest.run(f"docker tag {' '.join(images)}")
        with joined(docker_guest, api, images):
            yield api


@pytest.fixture
def release(api, request):
    release = _Release(request.node.name.replace("_", "-"))
    api.add_namespace(release.namespace)
    yield release
    print(release.kubectl("get", "pods,events"))
    print(release.kubectl("logs", "--selector=app.kubernetes.io/name", "--all-containers", "--prefix", "--tail=25", "--ignore-errors"))
    release.kubectl("delete", "statefulsets,jobs,pods", "--all")


def test_install_and_lose_the_leader(release):
    release.helm("install", CHART)
    load = release.load()
    with load.running(release.service()):
        load.await_progress()
        leader = f"{_NAME}-{load.call(release.service()[0], 'INFO', 'raft')['raft_leader'] - 1}"
        address = release.pods()[leader]["status"]["podIP"]
        release.kubectl("delete", "pod", leader)
        load.await_progress()
        release.await_ready()
        assert release.pods()[leader]["status"]["podIP"] != address
        load.await_progress()
    release.check(load)


def test_upgrade_from_the_released_chart(release, files):
    unpack_release(_RELEASED, files)
    # That chart does not initialize the present programs.
    with concurrent.futures.ThreadPoolExecutor() as pool:
        installing = pool.submit(release.helm, "install", files / "tools/chart")
        eventually(lambda: "this node is in cluster" in release.redis_cli("raft init"), "RAFT INIT")
        installing.result()
    assert release.images() == {f"holdfast:{_RELEASED}"}
    load = release.load()
    with load.running(release.service()):
        load.await_progress()
        release.helm("upgrade", CHART)
        assert release.images() == {f"holdfast:{VERSION}"}
        load.await_progress()
    release.check(load)


def test_restore_from_the_backup(release, doctor, monkeypatch):
    bucket = Bucket(GATEWAY)
    for name, value in bucket.variables.items():
        monkeypatch.setenv(name, value)
    settings = "".join(f"{name}={value}\n" for name, value in {"BACKUP_TO": URL, **bucket.variables}.items())
    release.kubectl("create", "secret", "generic", "ledger-backup", f"--from-literal=backup.env={settings}")
    release.helm("install", CHART, "--set=backup.secret=ledger-backup")
    load = release.load()
    with load.running(release.service()):
        load.await_progress(50)
        backed_up_count = len(load.acknowledged)
        _await_backup(doctor, load.acknowledged[-1])
        run("helm", "uninstall", "ledger", "--namespace", release.namespace)
        release.kubectl("delete", "persistentvolumeclaims", "--all")
        eventually(lambda: not release.pods(), "the pods are gone")
    # Only the writes after the last upload may be lost.
    later = load.acknowledged[backed_up_count:]
    del load.acknowledged[backed_up_count:]

    release.helm("install", CHART, "--set=backup.secret=ledger-backup", "--no-hooks")
    with load.running(release.service()):
        eventually(lambda: "HOLDFAST RESTORE" in release.redis_cli("get key"), "the nodes wait for a restore")
        assert len(load.acknowledged) == backed_up_count
        assert release.redis_cli("holdfast restore takeover") == "OK"
        release.await_ready()
        load.await_progress()
    release.check(load)
    print(f"the backup had {len(set(later) & set(load.acknowledged))} of the last {len(later)} writes too")
    _await_backup(doctor, load.acknowledged[-1])


def _await_backup(doctor, key):
    command = [doctor, "history", URL, key]
    eventually(lambda: b" SET " in subprocess.run(command, capture_output=True, check=False).stdout, f"the backup has {key}")


class _Release:
    def __init__(self, namespace):
        self.namespace = namespace

    def kubectl(self, *arguments):
        return run("kubectl", "--namespace", self.namespace, *arguments)

    def helm(self, verb, chart, *options):
        common = ["--namespace", self.namespace, "--values=-", f"--timeout={2 * WAIT_SECONDS_MAX}s"]
        run("helm", verb, "ledger", chart, *common, *options, input=json.dumps(_VALUES))

    def redis_cli(self, words):
        """Returns the reply of the first pod, or why there is none."""
        script = f"REDISCLI_AUTH=$(cat $HOLDFAST_REQUIREPASS_FILE) redis-cli {words}"
        command = ["kubectl", "--namespace", self.namespace, "exec", f"{_NAME}-0", "--", "sh", "-c", script]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return (done.stdout or done.stderr).strip()

    def load(self):
        return Load(base64.b64decode(self.kubectl("get", "secret", _NAME, "--output=jsonpath={.data.password}")).decode())

    def service(self):
        """Its address, once for each of three writers."""
        return [(self.kubectl("get", "service", _NAME, "--output=jsonpath={.spec.clusterIP}"), 6378)] * 3

    def pods(self):
        listed = self.kubectl("get", "pods", f"--selector=app.kubernetes.io/name={_NAME}", "--output=json")
        return {pod["metadata"]["name"]: pod for pod in json.loads(listed)["items"]}

    def images(self):
        return {pod["spec"]["containers"][0]["image"] for pod in self.pods().values()}

    def await_ready(self):
        def states():
            return [it["ready"] for pod in self.pods().values() for it in pod["status"].get("containerStatuses", [])]

        eventually(lambda: states() == [True] * 3, "three pods are ready")

    def check(self, load):
        """Each pod has all writes, and no container has crashed, failed its probe or met its memory limit."""
        statuses = [pod["status"] for pod in self.pods().values()]
        assert len(statuses) == 3
        load.check([(status["podIP"], 6378) for status in statuses])
        for status in statuses:
            for container in status["containerStatuses"] + status.get("initContainerStatuses", []):
                assert container["restartCount"] == 0, container
