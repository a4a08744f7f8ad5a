"""A stand-in for the kubelets and the cluster's DNS. It runs each scheduled pod on the stand-in for a container engine.

A Service's name resolves to one of its ready pods. Resources, liveness probes and network policies have no effect.
"""

import base64
import contextlib
import http.client
import os
import signal
import ssl
import tempfile
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from .control_plane import PORT, ControlPlane
from .engine import GATEWAY, Container, Engine
from .manifests import container_spec

_PAUSE_SECONDS = 0.5
_VOLUME_REFRESH_SECONDS = 3
_LINKS = {"KUBERNETES_SERVICE_HOST": GATEWAY, "KUBERNETES_SERVICE_PORT": str(PORT)}


class Kubelet:
    def __init__(self, engine: Engine, api: ControlPlane) -> None:
        self.engine, self.api = engine, api
        # The names that can be pulled. All have the present programs.
        self.images = {engine.image.name}
        # By uid, also those that have ended.
        self.pods: dict[str, Pod] = {}
        # Called before a running pod is told to stop.
        self.before_stop: Callable[[Pod], None] = lambda _: None
        _spawn(self._watch)

    def running(self) -> dict[str, "Pod"]:
        return {pod.name: pod for pod in list(self.pods.values()) if pod.containers and not pod.has_ended}

    def _watch(self) -> None:
        while True:
            listed = {it["metadata"]["uid"]: it for it in self.api.request("GET", "/api/v1/pods")["items"]}
            for uid, it in listed.items():
                if uid not in self.pods and "nodeName" in it["spec"]:
                    self.pods[uid] = Pod(self, it)
            for uid, pod in self.pods.items():
                if uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]:
                    pod.is_deleted.set()
            self.engine.dns.records = self.api.dns_records()
            time.sleep(_PAUSE_SECONDS)


class Pod:
    def __init__(self, kubelet: Kubelet, definition: dict) -> None:
        self._kubelet, self._api, self._definition = kubelet, kubelet.api, definition
        metadata, self._spec = definition["metadata"], definition["spec"]
        self.name, self.uid, self.machine = metadata["name"], metadata["uid"], self._spec["nodeName"]
        self._namespace = f"/api/v1/namespaces/{metadata['namespace']}"
        [self._main] = self._spec["containers"]
        self._all = [*self._spec.get("initContainers", []), self._main]
        self._network = kubelet.engine.new_network()
        self.address = self._network.address
        self.containers: dict[str, Container] = {}
        self.restart_count, self.has_been_ready = 0, False
        self.is_deleted, self.has_ended = threading.Event(), False
        # False imitates a kubelet that has stopped reporting.
        self.reports = True
        self._volumes: dict[str, Path] = {}
        self._status: dict = {}
        self._refreshed_at, self._token = 0.0, ""
        _spawn(self._run)

    def is_ready(self) -> bool:
        """What the readiness probe finds now."""
        if probe := self._main["readinessProbe"].get("exec"):
            *command, path = probe["command"]
            assert command == ["test", "-e"]
            return (self.mounted(str(Path(path).parent)) / Path(path).name).exists()
        request = self._main["readinessProbe"]["httpGet"]
        [port] = (it["containerPort"] for it in self._main["ports"] if it["name"] == request["port"])
        connection = http.client.HTTPConnection(self.address, port, timeout=5)
        if request["scheme"] == "HTTPS":
            connection = http.client.HTTPSConnection(self.address, port, timeout=5, context=unverified_context())
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
            connection.request("GET", request["path"])
            is_ready = connection.getresponse().status == 200
            self.has_been_ready |= is_ready
            return is_ready
        return False

    def mounted(self, path: str) -> Path:
        """The volume that the main container has at this path."""
        [name] = (it["name"] for it in self._main["volumeMounts"] if it["mountPath"] == path)
        return self._volumes[name]

    def lose_machine(self) -> None:
        """Its processes end, and its peers see no connection close."""
        self.has_ended = True
        self._network.disconnect()
        for container in self.containers.values():
            container.send(signal.SIGKILL)

    def _run(self) -> None:
        while not self.is_deleted.wait(_PAUSE_SECONDS):
            # A pod with another image stays pending, as if the pull failed.
            if not self.has_ended and self._main["image"] in self._kubelet.images and self._mount():
                self._supervise()
        if self.containers and not self.has_ended:
            self._kubelet.before_stop(self)
            self._stop()
        self._report("Failed" if self._status.get("phase") != "Succeeded" else "Succeeded", "False")
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}
        self._api.request("DELETE", f"{self._namespace}/pods/{self.name}", options)

    def _supervise(self) -> None:
        for container in self._all:
            running = self.containers.get(container["name"])
            if running and running.poll() is None:
                continue
            if running and self._spec["restartPolicy"] == "Never":
                self.has_ended = True
                self._report("Failed" if running.poll() else "Succeeded", "False")
                return
            self.restart_count += bool(running)
            mounts = {it["mountPath"]: self._volumes[it["name"]] for it in container["volumeMounts"]}
            spec = container_spec(self._definition, container, mounts, _LINKS)
            self.containers[container["name"]] = self._kubelet.engine.start(spec, self._network)
        if self.reports:
            is_ready = "readinessProbe" not in self._main or self.is_ready()
            # The probe may have run into the hang that `reports` is to hide.
            if self.reports:
                self._report("Running", str(is_ready))

    def _stop(self) -> None:
        """Sidecars stop last."""
        deadline = time.monotonic() + self._spec["terminationGracePeriodSeconds"]
        for container in reversed(self.containers.values()):
            while container.poll() is None:
                container.send(signal.SIGTERM if time.monotonic() < deadline else signal.SIGKILL)
                while container.poll() is None and time.monotonic() < deadline:
                    time.sleep(0.1)
        self.has_ended = True
        self._network.disconnect()

    def _report(self, phase: str, ready: str) -> None:
        status = {"phase": phase, "conditions": [{"type": "Ready", "observedGeneration": 1, "status": ready}]}
        if self.containers:
            status |= {"podIP": self.address, "podIPs": [{"ip": self.address}]}
        if status != self._status:
            path = f"{self._namespace}/pods/{self.name}"
            present = self._api.request("GET", path)
            if present and present["metadata"]["uid"] == self.uid:
                self._api.request("PATCH", f"{path}/status", {"status": status})
            self._status = status

    def _mount(self) -> bool:
        """Brings the volumes up to date, and returns whether all exist."""
        if time.monotonic() > self._refreshed_at + _VOLUME_REFRESH_SECONDS:
            self._refreshed_at = time.monotonic()
            for volume in self._spec["volumes"]:
                name = f"{self.uid}-{volume['name']}"
                if claim := volume.get("persistentVolumeClaim"):
                    if volume["name"] in self._volumes:
                        continue
                    claimed = self._api.request("GET", f"{self._namespace}/persistentvolumeclaims/{claim['claimName']}")
                    name = f"volume-{claimed['spec']['volumeName']}"
                path = self._kubelet.engine.directory(name, f"0:{self._spec['securityContext']['fsGroup']}", 0o2775)
                if claim or "emptyDir" in volume:
                    self._volumes[volume["name"]] = path
                elif (files := self._files(volume)) is not None:
                    _project(path, files)
                    self._volumes[volume["name"]] = path
        return len(self._volumes) == len(self._spec["volumes"])

    def _files(self, volume: dict) -> dict[str, bytes] | None:
        if "projected" in volume:
            account = f"{self._namespace}/serviceaccounts/{self._spec['serviceAccountName']}"
            self._token = self._token or self._api.request("POST", f"{account}/token", {"spec": {}})["status"]["token"]
            return {"token": self._token.encode(), "ca.crt": Path("apiserver.crt").read_bytes()}
        if source := volume.get("secret"):
            path, decode = f"secrets/{source['secretName']}", base64.b64decode
        else:
            source = volume["configMap"]
            path, decode = f"configmaps/{source['name']}", str.encode
        found = self._api.request("GET", f"{self._namespace}/{path}")
        if not found:
            return {} if source.get("optional") else None
        items = source.get("items") or [{"key": key, "path": key} for key in found.get("data", {})]
        if any(item["key"] not in found["data"] for item in items):
            return None
        return {item["path"]: decode(found["data"][item["key"]]) for item in items}


def unverified_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _project(directory: Path, files: dict[str, bytes]) -> None:
    """Changes all files at once, by replacing the link `..data`, as a kubelet does."""
    if {it.name: it.read_bytes() for it in directory.glob("..data/*")} == files:
        return
    version = Path(tempfile.mkdtemp(prefix="..", dir=directory))
    version.chmod(0o2755)
    for name, contents in files.items():
        (version / name).write_bytes(contents)
        (version / name).chmod(0o440)
    (directory / "..new").symlink_to(version.name)
    (directory / "..new").replace(directory / "..data")
    for name in files:
        if not (directory / name).is_symlink():
            (directory / name).symlink_to(f"..data/{name}")


def _spawn(work: Callable[[], None]) -> None:
    """Runs a thread whose failure ends the check."""

    def guarded() -> None:
        try:
            work()
        except Exception:  # noqa: BLE001
            traceback.print_exc()
            os.kill(os.getpid(), signal.SIGINT)

    threading.Thread(target=guarded, daemon=True).start()
