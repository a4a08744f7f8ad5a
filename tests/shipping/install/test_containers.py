"""Runs the clusters that the files of tools/container describe, through the events that containers bring."""

import itertools
import os
import shutil
import threading

import pytest
import redis
from servers.polling import wait_for

from .bucket import URL, Bucket
from .engine import GATEWAY, Engine
from .harness import NOT_READY, await_backup, run
from .isolation import isolated
from .manifests import SECRETS, Compose, Kubernetes


@isolated
def test_compose(packages, scratch):
    engine = Engine(packages, scratch)
    compose = Compose(engine)
    first, *others = (name for name in compose.services if name not in ("backup", "init"))
    nodes = {first: compose.start(first)}
    wait_for(lambda: engine.dns.denied >= set(others), "the first node looks for the others")
    assert not compose.is_healthy(first, nodes[first])
    init = compose.start("init")
    nodes |= {name: compose.start(name) for name in others}
    assert init.wait() == 0

    def await_health():
        for name, node in nodes.items():
            wait_for(lambda name=name, node=node: compose.is_healthy(name, node), f"{name} is healthy")

    await_health()
    for number, (name, node) in enumerate(nodes.items(), 1):
        ports = compose.published_ports(name)
        assert set(ports) <= engine.image.ports
        _check_identity(node, ports[0], number)
        wait_for(lambda name=name, node=node, port=ports[0]: _client(node, port).set(name, "kept"), "a write succeeds", tolerated=NOT_READY)

    assert compose.services["backup"]["mem_limit"]
    backup = compose.start("backup")
    wait_for(lambda: _client(nodes[first], 6379).set("backed-up", "yes"), "a write succeeds", tolerated=NOT_READY)
    await_backup(engine.image.programs / "holdfast-doctor", scratch / "volume-backup", "backed-up")
    backup.stop()

    # `down`, then `up`: every address changes at once.
    for node in nodes.values():
        node.stop()
    engine.dns.records.clear()
    nodes = {name: compose.start(name) for name in reversed(nodes)}
    await_health()
    client = _client(nodes[first], compose.published_ports(first)[0])
    assert wait_for(lambda: client.mget(nodes), "a read succeeds", tolerated=NOT_READY) == ["kept"] * len(nodes)

    for name, node in nodes.items():
        node.vanish()
        shutil.rmtree(scratch / f"volume-{name}")
    # It would wait for the nodes if it meant to create another cluster.
    assert compose.start("init").wait() == 0
    compose = Compose(engine, START_FLAGS="--import /backup", BACKUP_TO="/backup/2")
    nodes = {name: compose.start(name) for name in nodes}
    assert wait_for(lambda: _client(nodes[first], 6379).mget("backed-up"), "the import", tolerated=NOT_READY) == ["yes"]


@isolated
def test_kubernetes_manifest(packages, scratch):
    engine = Engine(packages, scratch)
    kubernetes = Kubernetes(engine)
    _check_objects(kubernetes, engine.image)
    pods = Pods(kubernetes)
    pods.bootstrap(engine.dns)
    writer = Writer(pods)
    for event in (pods.restart_one_by_one, pods.lose_the_leaders_machine, pods.lose_a_volume, pods.restart_all):
        event()
        writer.await_progress()
    keys = writer.finish()
    for name in kubernetes.pod_names:
        own_copy = pods.client(name, single_connection_client=True)
        own_copy.readonly()
        wait_for(lambda client=own_copy: client.exists(*keys) == len(keys), f"{name} has every acknowledged write", tolerated=NOT_READY)
    _check_journal(kubernetes, pods)
    _check_sidecar(engine, kubernetes, pods)
    _check_recovery(engine, kubernetes, pods)
    assert wait_for(lambda: [pods.client(name).exists("last", *keys)], "a read", tolerated=NOT_READY) == [len(keys) + 1]


def _check_journal(kubernetes: Kubernetes, pods: "Pods") -> None:
    assert kubernetes.start_job("holdfast-journal").wait() == 0
    name, bucket = kubernetes.pod_names[0], Bucket(GATEWAY)
    wait_for(lambda: pods.client(name).xadd("journal", {"amount": 30}), "a write succeeds", tolerated=NOT_READY)
    variables = {"JOURNAL_TO": URL, "JOURNAL_PATTERN": "*journal", "JOURNAL_FLAGS": "--older-than 0s", **bucket.variables}
    # No Service has an address here.
    variables["JOURNAL_URL"] = f"redis://{kubernetes.dns_name(name)}"
    settings = "".join(f'{variable}="{value}"\r\n' for variable, value in variables.items())
    kubernetes.secrets["holdfast-journal"] = {"journal.env": settings}
    assert kubernetes.start_job("holdfast-journal").wait() == 0
    assert any(stored.endswith("000000000001.jsonl.zst") for stored in bucket.objects)


def _check_sidecar(engine: Engine, kubernetes: Kubernetes, pods: "Pods") -> None:
    """It outlives a missing and a wrong Secret, takes up a right one, and uploads the last write when it stops."""
    assert kubernetes.sidecar["restartPolicy"] == "Always"
    assert kubernetes.sidecar["resources"]["limits"]["memory"]
    name = kubernetes.pod_names[0]
    log, bucket = engine.scratch / f"{name}.log", Bucket(GATEWAY)
    os.environ.update(bucket.variables)
    doctor, key = engine.image.programs / "holdfast-doctor", engine.scratch / "backup.key"
    run(doctor, "keygen", "--output", key)
    sidecar = kubernetes.start_sidecar(name)
    wait_for(lambda: "there is no backup" in log.read_text(), "the sidecar is idle")

    def configure(flags: str) -> None:
        variables = {"BACKUP_TO": URL, "BACKUP_FLAGS": flags, **bucket.variables}
        settings = "".join(f'{variable}="{value}"\r\n' for variable, value in variables.items())
        kubernetes.secrets["holdfast-backup"] = {"backup.key": key.read_text(), "backup.env": settings}
        kubernetes.volume(name, "backup")

    configure("--mistyped")
    wait_for(lambda: "--mistyped" in log.read_text(), "the doctor fails")
    wait_for(lambda: pods.client(name).set("first", "kept"), "a write succeeds", tolerated=NOT_READY)
    configure("--interval 1h")
    await_backup(doctor, URL, "first", "--key-file", key)
    wait_for(lambda: pods.client(name).set("last", "kept"), "a write succeeds", tolerated=NOT_READY)
    await_backup(doctor, kubernetes.volume(name, "data"), "last")
    pods.running.pop(name).stop()
    sidecar.stop()
    await_backup(doctor, URL, "last", "--key-file", key)
    assert kubernetes.start_job("holdfast-trial").wait() == 0
    assert "ledger/holdfast-trial" in bucket.objects


def _check_recovery(engine: Engine, kubernetes: Kubernetes, pods: "Pods") -> None:
    """All volumes are lost. The new pods serve nothing until the steps of docs/kubernetes.md restore the backup."""
    names = kubernetes.pod_names
    for pod in pods.running.values():
        pod.vanish()
    kubernetes.config_maps.clear()
    for name in names:
        shutil.rmtree(kubernetes.volume(name, "data"))
        pods.recreate(name)
    logs = [engine.scratch / f"{name}.log" for name in names]
    wait_for(lambda: any("serves nothing until its import" in log.read_text() for log in logs), "the cluster waits")
    assert all(kubernetes.probe(pod, "readiness") == 503 for pod in pods.running.values())
    kubernetes.config_maps["holdfast-flags"] = {names[0]: f"--import {URL}"}
    pods.running[names[0]].stop()
    pods.recreate(names[0])


def _check_objects(kubernetes, image):
    """What only a control plane would act on."""
    stateful_set = kubernetes.stateful_set
    labels = stateful_set["template"]["metadata"]["labels"]
    assert stateful_set["selector"] == {"matchLabels": labels}
    assert stateful_set["podManagementPolicy"] == "Parallel"
    assert stateful_set["updateStrategy"] == {"type": "OnDelete"}
    budget = kubernetes.objects["PodDisruptionBudget", "holdfast"]
    assert budget == {"maxUnavailable": (stateful_set["replicas"] - 1) // 2, "selector": {"matchLabels": labels}}
    headless = kubernetes.objects["Service", stateful_set["serviceName"]]
    assert (headless["clusterIP"], headless["publishNotReadyAddresses"]) == ("None", True)
    for service in (headless, kubernetes.objects["Service", "holdfast"]):
        assert service["selector"] == labels
        assert all(kubernetes.ports[port["targetPort"]] == port["port"] for port in service["ports"])
    assert set(kubernetes.ports.values()) == image.ports


class Pods:
    def __init__(self, kubernetes):
        self._kubernetes = kubernetes
        self.running = {name: kubernetes.start(name) for name in kubernetes.pod_names}

    def client(self, name, **options):
        return _client(self.running[name], self._kubernetes.ports["redis"], **options)

    def _await(self, name, probe):
        wait_for(lambda: self._kubernetes.probe(self.running[name], probe) == 200, f"{name} passes its {probe} probe")

    def recreate(self, name):
        """The new pod runs for a moment while its name still has the old address."""
        self.running[name] = self._kubernetes.start(name)
        self._await(name, "liveness")
        self._kubernetes.publish(self.running[name])

    def _leader(self):
        def find():
            return next((name for name in self.running if self.client(name).info("raft")["raft_role"] == "leader"), None)

        return wait_for(find, "a pod leads", tolerated=NOT_READY)

    def bootstrap(self, dns):
        """The pods start before any of their names resolve."""
        names = {self._kubernetes.dns_name(name) for name in self.running}
        wait_for(lambda: dns.denied >= names, "the pods look for each other")
        for name, pod in self.running.items():
            self._await(name, "liveness")
            assert self._kubernetes.probe(pod, "readiness") == 503
        for pod in self.running.values():
            self._kubernetes.publish(pod)
        # As the reconciler does.
        first = self.client(self._kubernetes.pod_names[0])
        wait_for(lambda: first.info("raft")["raft_voters"] or first.execute_command("RAFT", "INIT"), "RAFT INIT", tolerated=NOT_READY)
        for number, (name, pod) in enumerate(self.running.items(), 1):
            self._await(name, "readiness")
            _check_identity(pod, self._kubernetes.ports["redis"], number)
            assert _client(pod, self._kubernetes.ports["balancer"]).info("replication")["role"] == "master"
            assert pod.succeeds(["bash", "-c", f": < /dev/tcp/{pod.address}/{self._kubernetes.ports['peer']}"])

    def restart_one_by_one(self):
        for name in reversed(self._kubernetes.pod_names):
            self.running[name].stop()
            self.recreate(name)
            self._await(name, "readiness")

    def restart_all(self) -> None:
        for pod in self.running.values():
            pod.vanish()
        for name in self._kubernetes.pod_names:
            self.recreate(name)
        for name in self.running:
            self._await(name, "readiness")

    def lose_the_leaders_machine(self):
        name = self._leader()
        self.running[name].vanish()
        self.recreate(name)
        for name in self.running:
            self._await(name, "readiness")

    def lose_a_volume(self):
        """The new pod gets its vote back by itself."""
        name = self._kubernetes.pod_names[-1]
        self.running[name].vanish()
        shutil.rmtree(self._kubernetes.volume(name, "data"))
        self.recreate(name)
        self._await(name, "readiness")


class Writer:
    """Writes new keys through each pod in turn, and remembers those that were acknowledged."""

    def __init__(self, pods):
        self._pods, self._keys, self._is_done = pods, [], threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def _write(self):
        for number, name in enumerate(itertools.cycle(list(self._pods.running))):
            if self._is_done.wait(0.02):
                return
            try:
                self._pods.client(name, socket_timeout=2).set(f"key:{number}", "kept")
            except (redis.RedisError, OSError):
                continue
            self._keys.append(f"key:{number}")

    def await_progress(self):
        count = len(self._keys)
        wait_for(lambda: len(self._keys) > count + 3, "writes go on")

    def finish(self):
        self._is_done.set()
        self._thread.join()
        return self._keys


def _client(container, port, **options):
    options = {"password": SECRETS["password"], "socket_timeout": 30, **options}
    return redis.Redis(container.address, port, decode_responses=True, **options)


def _check_identity(container, port, node_id):
    """The node has its id from its host name, and both secrets from their files."""
    client = _client(container, port)
    assert client.info("raft")["raft_node_id"] == node_id
    with pytest.raises(redis.AuthenticationError):
        _client(container, port, password=None).get("key")
