"""Follows docs/kubernetes.md on a real control plane, under a write load."""

import base64
import contextlib
import http.client
import itertools
import json
import os
import shutil
import signal
import ssl
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from servers import target_directory
from servers.network import online
from servers.releases import COMMITS

from .bucket import URL, Bucket
from .control_plane import WAIT_SECONDS_MAX, ControlPlane
from .deployment import NAMESPACE, Deployment, Load, eventually, kubectl
from .engine import FILES, GATEWAY, Engine
from .harness import CHART, ROOT, VERSION, await_backup, run
from .isolation import isolated
from .kubelet import Kubelet, Pod

pytestmark = [pytest.mark.long, pytest.mark.alone]

_RELEASED = "0.7.0"
_NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")


@pytest.fixture(scope="module", autouse=True)
def _kubernetes_programs():
    prefix = target_directory().resolve() / "kubernetes"
    create = ["micromamba", "create", "--quiet", "--yes", "--prefix", prefix, "--override-channels", "--channel", "conda-forge"]
    with online():
        run(*create, "kubernetes-helm", "kubernetes-server", "kubernetes-client", "etcd")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(prefix / "bin"), prepend=os.pathsep)
        yield


@isolated
def test_helm(packages, scratch):
    kubelet = _start(packages, scratch)
    ledger = Deployment(kubelet, "ledger", "ledger-holdfast")
    run(*ledger.helm("install"))
    assert ledger.voters() == [1, 2, 3]
    assert _zones(ledger) == [1, 1, 1]
    assert json.loads(kubectl("get", "service", ledger.name, "--output=json"))["spec"]["trafficDistribution"]
    secret, load = ledger.secret(), Load(ledger)
    _take_steps(ledger, load, _upgrade, _roll_back, _grow, _fail_to_shrink, _shrink, _lose_a_volume, _back_up, _add_a_release)
    run(*ledger.helm("uninstall"))
    eventually(lambda: not ledger.pods(), "the pods stop")
    run(*ledger.helm("install"))
    assert ledger.secret() == secret
    load.finish()
    _restore(ledger, load)


@isolated
def test_manifest(packages, scratch):
    """kubernetes.yaml replaces the released one, is edited and applied again, and then Helm takes over."""
    kubelet = _start(packages, scratch)
    cluster = Deployment(kubelet, "holdfast", "holdfast")
    _put_secret("holdfast", {"password": "for-clients", "cluster-secret": "between-nodes"})
    kubelet.images.add(f"holdfast:{_RELEASED}")
    kubectl("apply", "--filename", "-", input=run("git", "-C", ROOT, "show", f"{COMMITS[_RELEASED]}:tools/container/kubernetes.yaml"))
    cluster.initialize()
    cluster.await_ready(3)
    _wait("poddisruptionbudget/holdfast", "--for=jsonpath={.status.disruptionsAllowed}=1")
    load = Load(cluster)
    _take_steps(cluster, load, _upgrade_the_manifest, _repeat_the_manifest, _edit_the_manifest, _restart_by_hand, _move_to_the_chart)
    load.finish()


@isolated
def test_rendered_objects(packages: Path, scratch: Path) -> None:
    """Only `kubectl apply` changes the release."""
    ledger = Deployment(_start(packages, scratch), "ledger", "ledger-holdfast")
    _put_secret(ledger.name, {"password": "for-clients", "cluster-secret": "between-nodes"})
    _define_resource("PodMonitor")
    kubectl("create", "priorityclass", "data", "--value=1000")
    ledger.values = {"existingSecret": ledger.name, "memory": "512Mi", "cpu": "100m", "priorityClassName": "data"}
    ledger.roll_out({"monitoring.podMonitor": "true", "serviceAccount.create": "true"})
    assert ledger.voters() == [1, 2, 3]
    running, login, load = ledger.kubelet.running(), ledger.secret("-metrics"), Load(ledger)
    ledger.roll_out({})
    assert ledger.kubelet.running() == running
    _take_steps(ledger, load, _apply_a_mistake, _apply_five_nodes, _rotate_secrets, _grow_the_volumes, _apply_two_shards)
    assert ledger.secret("-metrics") == login
    assert ledger.client(ledger.pods()[0], **login).info("raft")["raft_voters"] == [1, 2, 3]
    load.stop()
    load.check_shards()


@isolated
def test_shards(packages: Path, scratch: Path) -> None:
    """A release of the last chart gets a second shard, and then a third for a while."""
    ledger, bucket = Deployment(_start(packages, scratch), "ledger", "ledger-holdfast"), Bucket(GATEWAY)
    run("git", "-C", ROOT, "archive", "--output", scratch / "released.tar", COMMITS[_RELEASED], "tools/chart")
    run("tar", "-xf", "released.tar")
    _put_settings("backup", {"BACKUP_TO": URL, "BACKUP_FLAGS": "--interval 5s", **bucket.variables})
    os.environ.update(bucket.variables)
    ledger.chart = scratch / "tools/chart"
    ledger.values = {"image.tag": VERSION, "memory": "512Mi", "cpu": "100m", "backup.secret": "backup"}
    # The released chart does not initialize the present programs.
    install = subprocess.Popen(ledger.helm("install"), stdout=subprocess.DEVNULL)
    ledger.initialize()
    assert install.wait() == 0
    load = Load(ledger)
    load.await_progress()
    ledger.chart = CHART
    with _one_at_a_time(ledger) as stopped:
        run(*ledger.helm("upgrade", "--reuse-values", "--set=shards=2"))
    assert len(stopped) == 3
    assert _slots(ledger) == [8192, 8192]
    pods = ledger.pods() + ledger.shard(2).pods()
    _take_steps(ledger, load, _add_a_shard, _remove_a_shard)
    assert ledger.pods() + ledger.shard(2).pods() == pods
    load.stop()
    load.check_shards()


@isolated
def test_shards_are_restored(packages: Path, scratch: Path) -> None:
    """First at new addresses while the original runs, and then in its place."""
    kubelet, bucket = _start(packages, scratch), Bucket(GATEWAY)
    ledger, drill = Deployment(kubelet, "ledger", "ledger-holdfast"), Deployment(kubelet, "drill", "drill-holdfast")
    _put_settings("backup", {"BACKUP_TO": URL, **bucket.variables})
    os.environ.update(bucket.variables)
    ledger.values = drill.values = {"shards": 2, "memory": "512Mi", "cpu": "100m", "backup.secret": "backup"}
    run(*ledger.helm("install"))
    load = Load(ledger)
    load.stop()
    files = _await_backups(ledger, 2)
    _put_secret(drill.name, ledger.secret())
    _restore_shards(drill, files)
    load.check_shards(drill)
    load.check_shards()
    for release in (drill, ledger):
        run(*release.helm("uninstall"))
    kubectl("delete", "persistentvolumeclaims", "--all")
    _restore_shards(ledger, files)
    load.check_shards()


@isolated
def test_shards_with_tls(packages: Path, scratch: Path) -> None:
    """Three shards are installed at once. Two are drained at once, and one of them returns with its old volumes."""
    ledger = Deployment(_start(packages, scratch), "ledger", "ledger-holdfast")
    run("openssl", "req", "-x509", *_NEW_KEY, "-subj", "/CN=CA", "-keyout", "ca.key", "-out", "ca.crt")
    _issue_certificate(ledger)
    ledger.tls = {"ssl": True, "ssl_ca_certs": "ca.crt"}
    ledger.values = {"shards": 3, "memory": "512Mi", "cpu": "100m", "tls.secret": "tls", "networkPolicy.enabled": "true"}
    run(*ledger.helm("install", "--wait"))
    assert _slots(ledger) == [5461, 5461, 5462]
    load = Load(ledger)
    load.await_progress()
    run(*ledger.helm("upgrade", "--set=drainTo.shards=1"))
    ledger.upgrade({"shards": 1})
    assert _slots(ledger) == [16384]
    ledger.shard(2).await_ready(0)
    ledger.upgrade({"shards": 2})
    assert _slots(ledger) == [8192, 8192]
    load.stop()
    load.check_shards()


def _take_steps(cluster: Deployment, load: Load, *steps: Callable[[Deployment], None]) -> None:
    for step in steps:
        began = time.monotonic()
        step(cluster)
        load.await_progress()
        print(f"{step.__name__[1:]}: {time.monotonic() - began:.0f} s", flush=True)


def _start(packages: Path, scratch: Path) -> Kubelet:
    engine = Engine(packages, scratch)
    api = ControlPlane(scratch)
    api.add_machines()
    api.add_namespace(NAMESPACE)
    return Kubelet(engine, api)


@contextlib.contextmanager
def _one_at_a_time(cluster: Deployment) -> Iterator[list[Pod]]:
    """Collects the pods that are stopped, and checks that each went while no other was going or had yet to get ready."""
    stopped: list[Pod] = []
    faults: list[str] = []

    def observe(pod: Pod) -> None:
        if pod in cluster.pods():
            stopped.append(pod)
            others = [it for it in cluster.pods() if it is not pod and it.has_been_ready and not it.is_deleted.is_set()]
            if len(others) != int(kubectl("get", "statefulset", cluster.name, "--output=jsonpath={.spec.replicas}")) - 1:
                faults.append(f"{pod.name} went, leaving {[it.name for it in others]}")

    cluster.kubelet.before_stop = observe
    yield stopped
    cluster.kubelet.before_stop = lambda _: None
    assert not faults, faults


@contextlib.contextmanager
def _hanging(pod: Pod) -> Iterator[None]:
    """The node stops answering, while its pod's status stays ready."""
    pod.reports = False
    pod.containers["holdfast"].send(signal.SIGSTOP)
    yield
    pod.containers["holdfast"].send(signal.SIGCONT)
    pod.reports = True


def _wait(resource: str, condition: str) -> None:
    kubectl("wait", resource, condition, f"--timeout={WAIT_SECONDS_MAX}s")


def _is_leaving(pod: Pod) -> bool:
    state = kubectl("get", "pod", pod.name, "--ignore-not-found", "--output=jsonpath={.metadata.uid}{..deletionTimestamp}")
    return state != pod.uid


def _zones(cluster: Deployment) -> list[int]:
    return sorted(Counter(pod.machine[0] for pod in cluster.pods()).values())


def _await_hook(cluster: Deployment, text: str, seen: set[Path]) -> None:
    """Waits for the text in the log of a reconciler's pod that is not among the `seen`."""
    eventually(lambda: any(text in log.read_text() for log in _hook_logs(cluster) - seen), f"the hook says {text!r}")


def _hook_logs(cluster: Deployment) -> set[Path]:
    scratch = cluster.kubelet.engine.scratch
    return {log for name in ("prepare", "reconcile", "controller") for log in scratch.glob(f"{cluster.name}-{name}-*.log")}


def _upgrade(cluster: Deployment) -> None:
    """It waits for a hanging node, which is up to date, although Kubernetes calls that node ready."""
    cluster.values["memory"] = "1Gi"
    run(*cluster.helm("upgrade", "--no-hooks"))
    _wait(f"statefulset/{cluster.name}", "--for=jsonpath={.status.observedGeneration}=2")
    kubectl("delete", "pod", f"{cluster.name}-2")
    cluster.await_ready(3)
    _wait(f"pod/{cluster.name}-2", "--for=condition=Ready")
    pods, seen = cluster.pods(), _hook_logs(cluster)
    with _one_at_a_time(cluster) as stopped:
        with _hanging(pods[2]):
            upgrade = subprocess.Popen(cluster.helm("upgrade"), stdout=subprocess.DEVNULL)
            _await_hook(cluster, f"not ready: {pods[2].name}", seen)
            assert not any(map(_is_leaving, pods))
        assert upgrade.wait() == 0
    assert set(stopped) == set(pods[:2])
    for pod in cluster.pods():
        assert cluster.client(pod).config_get("maxmemory") == {"maxmemory": str(512 << 20)}


def _roll_back(cluster: Deployment) -> None:
    """An option that no node starts with costs one pod, which the rollback brings back."""
    pods, seen = cluster.pods(), _hook_logs(cluster)
    with _one_at_a_time(cluster):
        broken = cluster.helm("upgrade", "--set=options.maxmemory-policy=mistyped")
        upgrade = subprocess.Popen(broken, stdout=subprocess.DEVNULL)
        eventually(lambda: any(pod.restart_count > 3 for pod in cluster.pods()), "the new pod crashes")
        _await_hook(cluster, "not ready", seen)
        upgrade.terminate()
        assert upgrade.wait() != 0
        run(*cluster.helm("rollback"))
    assert "kind: Secret" not in run("helm", "get", "manifest", cluster.release, "--namespace", NAMESPACE)
    assert len(set(pods) & set(cluster.pods())) == 2
    cluster.await_ready(3)


def _grow(cluster: Deployment) -> None:
    with _one_at_a_time(cluster) as stopped:
        cluster.upgrade({"replicas": 5})
    assert len(stopped) == 3
    assert cluster.voters() == [1, 2, 3, 4, 5]
    assert _zones(cluster) == [1, 2, 2]
    as_if_new = ["helm", "template", cluster.release, CHART, "--namespace", NAMESPACE, "--dry-run=server", "--take-ownership"]
    assert "install with replicas=5" in subprocess.run(as_if_new, capture_output=True, text=True, check=False).stderr


def _fail_to_shrink(cluster: Deployment) -> None:
    """The hook gives up on a hanging node. Then Kubernetes refuses the StatefulSet after the members have left."""
    seen = _hook_logs(cluster)
    deployed = cluster.revision()
    with _hanging(cluster.pods()[1]):
        cluster.fail_to_upgrade("--set=replicas=3")
        _await_hook(cluster, "no progress", seen)
    assert cluster.voters() == [1, 2, 3, 4, 5]
    assert not kubectl("get", "persistentvolumeclaims", "--output=jsonpath={..deletionTimestamp}")
    cluster.await_ready(5)
    assert "Forbidden" in cluster.fail_to_upgrade("--set=replicas=3,storage.size=10Gi")
    assert cluster.voters() == [1, 2, 3]
    run(*cluster.helm("rollback", deployed))
    assert cluster.voters() == [1, 2, 3, 4, 5]


def _shrink(cluster: Deployment) -> None:
    """One of the nodes that go is the leader."""
    client = cluster.client(cluster.pods()[4])
    eventually(lambda: client.info("raft")["raft_leader"] == 5 or client.execute_command("RAFT TRANSFER 5"), "node 5 leads")
    leaving, voters = cluster.pods()[3:], []
    cluster.kubelet.before_stop = lambda pod: voters.append(cluster.voters()) if pod in leaving else None
    cluster.upgrade({"replicas": 3})
    assert voters == [[1, 2, 3]] * 2
    cluster.await_ready(3)
    claims = [f"persistentvolumeclaim/data-{cluster.name}-{ordinal}" for ordinal in range(3)]
    eventually(lambda: kubectl("get", "persistentvolumeclaims", "--output=name").split() == claims, "two claims go")


def _lose_a_volume(cluster: Deployment) -> None:
    lost = cluster.pods()[1]
    lost.lose_machine()
    kubectl("delete", "node", lost.machine)
    kubectl("delete", "persistentvolumeclaim", f"data-{lost.name}", "--wait=false")
    kubectl("delete", "pod", lost.name, "--force")
    cluster.await_ready(3)
    assert cluster.voters() == [1, 2, 3]
    assert _zones(cluster) == [1, 1, 1]


def _back_up(cluster: Deployment) -> None:
    """The backup follows its Secret to another bucket, and no container restarts."""
    doctor, first, second = cluster.kubelet.engine.image.programs / "holdfast-doctor", Bucket(GATEWAY), Bucket(GATEWAY)
    _put_settings("backup", {"BACKUP_TO": URL, **first.variables})
    cluster.upgrade({"backup.secret": "backup"})
    pods = cluster.pods()
    for bucket, key in ((first, "first"), (second, "second")):
        _put_settings("backup", {"BACKUP_TO": URL, **bucket.variables})
        os.environ.update(bucket.variables)
        eventually(lambda bucket=bucket: bucket.objects, "an upload")
        cluster.call("SET", key, "kept")
        await_backup(doctor, URL, key)
    _run_job(f"{cluster.name}-trial")
    assert "ledger/holdfast-trial" in second.objects
    assert [(pod, pod.restart_count) for pod in cluster.pods()] == [(pod, 0) for pod in pods]


def _restore(cluster: Deployment, load: Load) -> None:
    """All volumes are lost, and so is the generated Secret."""
    doctor = cluster.kubelet.engine.image.programs / "holdfast-doctor"
    cluster.call("SET", "last", "kept")
    await_backup(doctor, URL, "last")
    run(*cluster.helm("uninstall"))
    kubectl("delete", "persistentvolumeclaims", "--selector", f"app.kubernetes.io/name={cluster.name}")
    _put_secret(cluster.name, {"password": "for-clients", "cluster-secret": "between-nodes"})
    restored = Deployment(cluster.kubelet, cluster.release, cluster.name)
    restored.values = cluster.values
    run(*restored.helm("install", "--no-hooks"))
    eventually(lambda: len(restored.pods()) == 3, "the pods start")
    # The nodes refuse it until they have found each other.
    eventually(lambda: restored.client(restored.pods()[0], socket_timeout=None).execute_command("HOLDFAST RESTORE TAKEOVER"), "the restore")
    restored.await_ready(3)
    assert restored.call("EXISTS", *load.keys) == len(load.keys)
    restored.call("SET", "restored", "kept")
    await_backup(doctor, URL, "restored")


def _add_a_release(first: Deployment) -> None:
    """A second release has TLS and all else. It starts from an image that cannot be pulled."""
    for kind in ("PodMonitor", "PrometheusRule"):
        _define_resource(kind)
    cluster, pods, bucket = Deployment(first.kubelet, "sessions", "sessions-holdfast"), first.pods(), Bucket(GATEWAY)
    run("openssl", "req", "-x509", *_NEW_KEY, "-subj", "/CN=CA", "-keyout", "ca.key", "-out", "ca.crt")
    _issue_certificate(cluster)
    _put_settings("journal", {"JOURNAL_TO": URL, "JOURNAL_PATTERN": "*", "JOURNAL_FLAGS": "--older-than 0s", **bucket.variables})
    cluster.tls = {"ssl": True, "ssl_ca_certs": "ca.crt", "ssl_certfile": "client.crt", "ssl_keyfile": "client.key"}
    cluster.values = {"memory": "512Mi", "cpu": "100m", "spread.zones": "required", "journal.secret": "journal"}
    cluster.values |= {"tls.secret": "tls", "tls.clientCertificates": "true", "networkPolicy.enabled": "true"}
    cluster.values |= {"monitoring.podMonitor": "true", "monitoring.alerts": "true"}
    run(*cluster.helm("install", "--no-hooks", "--set=image.tag=mistyped"))
    _wait(f"pod/{cluster.name}-2", "--for=create")
    cluster.upgrade({})
    assert cluster.secret()["password"] != first.secret()["password"]
    assert cluster.call("DBSIZE") == 0
    load = Load(cluster)
    _renew_certificate(cluster)
    cluster.call("XADD", "journal", "*", "amount", "30")
    _run_job(f"{cluster.name}-journal")
    assert any(name.endswith(".jsonl.zst") for name in bucket.objects)
    login = cluster.secret("-metrics")
    kubectl("rollout", "restart", "statefulset", cluster.name)
    with _one_at_a_time(cluster) as stopped:
        cluster.upgrade({})
    assert len(stopped) == 3
    _scrape(cluster, login)
    assert "all must stop" in cluster.fail_to_upgrade("--set=tls.secret=,tls.clientCertificates=false")
    kubectl("delete", "statefulset", cluster.name, "--cascade=foreground")
    eventually(lambda: not cluster.pods(), "the pods stop")
    cluster.tls = {}
    cluster.upgrade({"tls.secret": "", "tls.clientCertificates": "false"})
    load.finish()
    run(*cluster.helm("uninstall"))
    assert first.pods() == pods


def _apply_manifest(edits: dict[str, str]) -> None:
    """Applies kubernetes.yaml with these replacements, and waits as the manual does."""
    manifest = (FILES / "kubernetes.yaml").read_text()
    for old, new in edits.items():
        assert old in manifest
        manifest = manifest.replace(old, new)
    kubectl("apply", "--validate=strict", "--filename", "-", input=manifest)
    _await_controller()


def _await_controller() -> None:
    kubectl("rollout", "restart", "deployment/holdfast-controller")
    kubectl("rollout", "status", "deployment/holdfast-controller", f"--timeout={2 * WAIT_SECONDS_MAX}s")


def _upgrade_the_manifest(cluster: Deployment) -> None:
    """The budget and the status of the last pod call it ready, so only asking its node shows the truth."""
    pods = cluster.pods()
    with _one_at_a_time(cluster) as stopped:
        with _hanging(pods[2]):
            kubectl("apply", "--validate=strict", "--filename", FILES / "kubernetes.yaml")
            _await_hook(cluster, f"evicted {pods[2].name}", set())
            _await_hook(cluster, f"not ready: {pods[2].name}", set())
            assert [_is_leaving(pod) for pod in pods] == [False, False, True]
            assert not kubectl("get", "deployment", "holdfast-controller", "--output=jsonpath={.status.readyReplicas}")
        kubectl("rollout", "status", "deployment/holdfast-controller", f"--timeout={2 * WAIT_SECONDS_MAX}s")
    assert set(stopped) == set(pods)


def _repeat_the_manifest(cluster: Deployment) -> None:
    pods = cluster.pods()
    _apply_manifest({})
    assert cluster.pods() == pods


def _edit_the_manifest(cluster: Deployment) -> None:
    """To five nodes, and back in two steps."""
    last = "3=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:6379"
    more = (f"{number}=holdfast-{number - 1}.holdfast-peers.$(POD_NAMESPACE).svc:6379" for number in (4, 5))
    five_pods = {"replicas: 3": "replicas: 5", last: " ".join([last, *more])}
    with _one_at_a_time(cluster) as stopped:
        _apply_manifest(five_pods)
    assert len(stopped) == 3
    assert cluster.voters() == [1, 2, 3, 4, 5]
    pods = cluster.pods()
    _apply_manifest(five_pods | {'VOTERS, value: ""': 'VOTERS, value: "3"'})
    assert (cluster.voters(), cluster.pods()) == ([1, 2, 3], pods)
    _apply_manifest({})
    cluster.await_ready(3)


def _restart_by_hand(cluster: Deployment) -> None:
    with _one_at_a_time(cluster) as stopped:
        kubectl("rollout", "restart", "statefulset/holdfast")
        _await_controller()
    assert len(stopped) == 3
    assert all(pod.is_ready() for pod in cluster.pods())


def _move_to_the_chart(cluster: Deployment) -> None:
    cluster.values = {"existingSecret": "holdfast", "memory": "1Gi"}
    kubectl("delete", "deployment,serviceaccount,role,rolebinding", "holdfast-controller")
    kubectl("delete", "cronjob", "holdfast-trial", "holdfast-journal")
    kubectl("delete", "statefulset", "holdfast", "--cascade=orphan")
    with _one_at_a_time(cluster) as stopped:
        run(*cluster.helm("install", "--take-ownership"))
    assert len(stopped) == 3


def _apply_a_mistake(cluster: Deployment) -> None:
    """It costs one pod, and does not look healthy. The earlier rendering brings the pod back."""
    pods, seen = cluster.pods(), _hook_logs(cluster)
    with _one_at_a_time(cluster):
        cluster.apply({"options.maxmemory-policy": "mistyped"})
        eventually(lambda: any(pod.restart_count > 3 for pod in cluster.pods()), "the new pod crashes")
        _await_hook(cluster, "not ready", seen)
        assert not kubectl("get", "deployment", f"{cluster.name}-controller", "--output=jsonpath={.status.readyReplicas}")
        del cluster.values["options.maxmemory-policy"]
        cluster.roll_out({})
    assert len(set(pods) & set(cluster.pods())) == 2
    assert all(pod.is_ready() for pod in cluster.pods())


def _apply_five_nodes(cluster: Deployment) -> None:
    """An upgrade comes with the growth. The way back has two steps, but the cluster survives a plain revert too."""
    with _one_at_a_time(cluster) as stopped:
        cluster.roll_out({"replicas": 5, "memory": "1Gi"})
    assert len(stopped) == 3
    assert cluster.voters() == [1, 2, 3, 4, 5]
    pods = cluster.pods()
    assert [cluster.client(pod).config_get("maxmemory") for pod in pods] == [{"maxmemory": str(512 << 20)}] * 5
    cluster.roll_out({"drainTo.replicas": 3})
    assert (cluster.voters(), cluster.pods()) == ([1, 2, 3], pods)
    del cluster.values["drainTo.replicas"]
    for count in (3, 5, 3):
        cluster.roll_out({"replicas": count})
        assert cluster.voters() == list(range(1, count + 1))
        cluster.await_ready(count)


def _rotate_secrets(cluster: Deployment) -> None:
    former, secret = cluster.secret(), {"password": "new-password", "cluster-secret": "new-secret"}
    cluster.call("ACL", "SETUSER", "default", ">new-password")
    cluster.password = secret["password"]
    for step, previous in (("both", {"cluster-secret-previous": former["cluster-secret"]}), ("new", {})):
        _put_secret(cluster.name, secret | previous)
        with _one_at_a_time(cluster):
            cluster.roll_out({"podAnnotations.secrets": step})
        for pod in cluster.pods():
            found = cluster.client(pod).config_get("cluster-secret", "cluster-secret-previous")
            assert found == {"cluster-secret": "new-secret", "cluster-secret-previous": "", **previous}
    cluster.call("ACL", "SETUSER", "default", "resetpass", ">new-password")


def _grow_the_volumes(cluster: Deployment) -> None:
    pods = cluster.pods()
    for pod in pods:
        kubectl("patch", "pvc", f"data-{pod.name}", "--patch", "spec: {resources: {requests: {storage: 40Gi}}}")
    kubectl("delete", "statefulset", cluster.name, "--cascade=orphan")
    cluster.roll_out({"storage.size": "40Gi"})
    assert cluster.pods() == pods


def _apply_two_shards(cluster: Deployment) -> None:
    """A revert leaves the second shard running, and is reported."""
    cluster.roll_out({"shards": 2})
    assert _slots(cluster) == [8192, 8192]
    seen = _hook_logs(cluster)
    cluster.apply({"shards": 1})
    _await_hook(cluster, "shard 2 is not drained", seen)
    cluster.roll_out({"shards": 2, "drainTo.shards": 1})
    del cluster.values["drainTo.shards"]
    cluster.roll_out({"shards": 1})
    kubectl("delete", "statefulset", cluster.shard(2).name, "--cascade=foreground")
    assert _slots(cluster) == [16384]


def _slots(cluster: Deployment) -> list[int]:
    """How many each shard has, once none moves."""
    status = cluster.call("SHARD", "STATUS")
    assert status[status.index("state") + 1] == "stable", status
    return sorted(shard[shard.index("slots") + 1] for shard in status[status.index("shards") + 1])


def _add_a_shard(cluster: Deployment) -> None:
    cluster.upgrade({"shards": 3})
    assert _slots(cluster) == [5461, 5461, 5462]
    assert [_zones(cluster.shard(number)) for number in (1, 2, 3)] == [[1, 1, 1]] * 3
    _await_backups(cluster, 3)
    _run_job(f"{cluster.name}-trial3")
    [log] = cluster.kubelet.engine.scratch.glob(f"{cluster.name}-trial3-*.log")
    assert f"{URL}/shard3 restores" in log.read_text()


def _remove_a_shard(cluster: Deployment) -> None:
    """Before the drain, both an upgrade and a rollback are refused."""
    third, seen, deployed = cluster.shard(3), _hook_logs(cluster), cluster.revision()
    assert "drainTo.shards=2 first" in cluster.fail_to_upgrade("--set=shards=2")
    assert subprocess.run(cluster.helm("rollback"), capture_output=True, check=False).returncode != 0
    _await_hook(cluster, "shard 3 is not drained", seen)
    assert list(map(_is_leaving, third.pods())) == [False] * 3
    # Helm leaves the release pending after a failed hook of a rollback.
    run(*cluster.helm("rollback", deployed))
    run(*cluster.helm("upgrade", "--set=drainTo.shards=2"))
    assert _slots(cluster) == [8192, 8192]
    cluster.upgrade({"shards": 2})
    third.await_ready(0)


def _await_backups(cluster: Deployment, count: int) -> Path:
    """Waits until the backups of that many shards have the present moment, and returns its recovered files."""
    locations = [URL, *(f"{URL}/shard{number}" for number in range(2, count + 1))]
    moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 1))
    command = [cluster.kubelet.engine.image.programs / "holdfast-doctor", "recover", *locations, "--to-time", moment, "--output"]
    tries = (subprocess.run([*command, f"recovered-{number}"], capture_output=True, check=False) for number in itertools.count())
    return Path(eventually(lambda: (done := next(tries)).returncode == 0 and done.args[-1], f"the backups reach {moment}"))


def _restore_shards(cluster: Deployment, files: Path) -> None:
    run(*cluster.helm("install", "--no-hooks"))
    kubectl("create", "configmap", f"{cluster.name}-flags")
    for number in (1, 2):
        group = cluster.shard(number)
        eventually(lambda group=group: [pod.has_been_ready for pod in group.pods()] == [False] * 3, "the pods wait")
        pod = group.pods()[0]
        Path(shutil.copy(files / f"shard-{number}.rdb", pod.mounted("/data") / "recovered.rdb")).chmod(0o644)
        kubectl("patch", "configmap", f"{cluster.name}-flags", "--patch", f"data: {{{pod.name}: --import /data/recovered.rdb}}")
        kubectl("delete", "pod", pod.name)
    cluster.upgrade({})
    assert _slots(cluster) == [8192, 8192]


def _issue_certificate(cluster: Deployment) -> bytes:
    """Puts a new certificate into the Secret, and returns it."""
    for name in ("tls", "client"):
        subject = ("-subj", f"/CN={name}", "-addext", f"subjectAltName=DNS:{cluster.name}.{NAMESPACE}.svc")
        issuer = ("-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE")
        if name == "tls" or not Path("client.crt").exists():
            run("openssl", "req", "-x509", *_NEW_KEY, *subject, *issuer, "-keyout", f"{name}.key", "-out", f"{name}.crt")
    _put_secret("tls", {name: Path(name).read_text() for name in ("tls.crt", "tls.key", "ca.crt")})
    return ssl.PEM_cert_to_DER_cert(Path("tls.crt").read_text())


def _connect(cluster: Deployment, pod: Pod, port: int) -> http.client.HTTPConnection:
    """Verifies the name that the PodMonitor expects."""
    context = ssl.create_default_context(cafile="ca.crt")
    context.load_cert_chain("client.crt", "client.key")
    connection = http.client.HTTPConnection(pod.address, port, timeout=30)
    connection.connect()
    connection.sock = context.wrap_socket(connection.sock, server_hostname=f"{cluster.name}.{NAMESPACE}.svc")
    return connection


def _renew_certificate(cluster: Deployment) -> None:
    pods, renewed = cluster.pods(), _issue_certificate(cluster)

    def has_renewed(pod: Pod, port: int) -> bool:
        with contextlib.closing(_connect(cluster, pod, port)) as connection:
            return connection.sock.getpeercert(binary_form=True) == renewed

    ports = (6378, 6379, 7379, 16379)
    eventually(lambda: all(has_renewed(pod, port) for pod in pods for port in ports), "the new certificate")
    assert [(pod, pod.restart_count) for pod in cluster.pods()] == [(pod, 0) for pod in pods]


def _scrape(cluster: Deployment, login: dict[str, str]) -> None:
    """The PodMonitor's user can read the metrics, and no data."""
    basic = base64.b64encode(f"{login['username']}:{login['password']}".encode()).decode()
    for pod in cluster.pods():
        with contextlib.closing(_connect(cluster, pod, 7379)) as connection:
            connection.request("GET", "/metrics", headers={"Authorization": f"Basic {basic}"})
            assert "holdfast_ready" in connection.getresponse().read().decode()
    assert "no permissions" in cluster.call("ACL", "DRYRUN", login["username"], "GET", "key")


def _define_resource(kind: str) -> None:
    """Stands in for the Prometheus operator's definition, without its schema."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    group, plural = "monitoring.coreos.com", f"{kind.lower()}s"
    spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
    spec["versions"] = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    kubectl("create", "--filename", "-", input=json.dumps({**head, "metadata": {"name": f"{plural}.{group}"}, "spec": spec}))
    _wait(f"customresourcedefinition/{plural}.{group}", "--for=condition=Established")


def _put_secret(name: str, files: dict[str, str]) -> None:
    data = {key: base64.b64encode(text.encode()).decode() for key, text in files.items()}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}
    kubectl("apply", "--filename", "-", input=json.dumps(secret))


def _put_settings(name: str, variables: dict[str, str]) -> None:
    _put_secret(name, {f"{name}.env": "".join(f'{variable}="{value}"\n' for variable, value in variables.items())})


def _run_job(name: str) -> None:
    kubectl("create", "job", name, f"--from=cronjob/{name}")
    _wait(f"job/{name}", "--for=condition=Complete")
