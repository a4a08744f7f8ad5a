"""Reads compose.yaml and kubernetes.yaml, and does with them what compose and a kubelet would."""

import re
from pathlib import Path

import yaml
from servers import web

from .engine import FILES, Container, Spec

DOMAIN = "cluster.local"
SECRETS = {"cluster-secret": "between-nodes", "password": "for-clients"}


class Compose:
    def __init__(self, engine, **variables):
        self._engine = engine
        text = (FILES / "compose.yaml").read_text()
        text = re.sub(r"\$\{(\w+):-(.*?)}", lambda found: variables.get(found[1], found[2]), text)
        self._file = yaml.safe_load(text.replace("$$", "$"))
        self.services = self._file["services"]

    def start(self, name):
        engine, service = self._engine, self.services[name]
        assert service["image"] == engine.image.name
        mounts = {path: engine.directory(f"{name}-tmpfs", "0:0", 0o1777) for path in service["tmpfs"]}
        for volume, path in (entry.split(":")[:2] for entry in service["volumes"]):
            assert volume in self._file["volumes"]
            assert path in engine.image.owned_directories
            mounts[path] = engine.directory(f"volume-{volume}", engine.image.user, 0o750)
        for secret in service.get("secrets", []):
            file = engine.scratch / self._file["secrets"][secret]["file"]
            file.parent.mkdir(0o700, exist_ok=True)
            if not file.exists():
                file.write_text(f"{SECRETS[secret]}\n")
                file.chmod(0o644)
            mounts[f"/run/secrets/{secret}"] = file
        words = service.get("command", [])
        assert isinstance(words, list), "podman-compose splits a string before it fills in the variables"
        command = service.get("entrypoint", engine.image.entrypoint) + words
        grace_seconds = int(service["stop_grace_period"].removesuffix("s"))
        spec = Spec(service["hostname"], command, service.get("environment", {}), engine.image.user, mounts, grace_seconds)
        container = engine.start(spec)
        engine.dns.records[name] = container.address
        return container

    def is_healthy(self, name, container):
        kind, *command = self.services[name]["healthcheck"]["test"]
        assert kind == "CMD"
        return container.succeeds(command)

    def published_ports(self, name):
        """The container's side of each."""
        return [int(entry.rpartition(":")[2]) for entry in self.services[name]["ports"]]


class Kubernetes:
    NAMESPACE = "shop"

    def __init__(self, engine):
        self._engine = engine
        documents = yaml.safe_load_all((FILES / "kubernetes.yaml").read_text())
        self.objects = {(it["kind"], it["metadata"]["name"]): it["spec"] for it in documents if "spec" in it}
        self.stateful_set = self.objects["StatefulSet", "holdfast"]
        self._pod = self.stateful_set["template"]["spec"]
        [self._container] = self._pod["containers"]
        [self.sidecar] = self._pod["initContainers"]
        assert self._container["image"] == self.sidecar["image"] == engine.image.name
        self.ports = {port["name"]: port["containerPort"] for port in self._container["ports"]}
        self.pod_names = [f"holdfast-{ordinal}" for ordinal in range(self.stateful_set["replicas"])]
        self.config_maps = {}
        self.secrets = {"holdfast": SECRETS}

    def start(self, name):
        """Starts a pod. Its name does not resolve, or has its old address, until `publish`."""
        return self._start(name, self._container, self._pod)

    def start_sidecar(self, name: str) -> Container:
        """It shares the pod's volumes, but here not its network."""
        return self._start(name, self.sidecar, self._pod)

    def start_job(self, name: str) -> Container:
        """Starts one run of a CronJob."""
        template = self.objects["CronJob", name]["jobTemplate"]["spec"]["template"]
        assert template["metadata"]["labels"] != self.stateful_set["selector"]["matchLabels"]
        [container] = template["spec"]["containers"]
        assert container["image"] == self._engine.image.name
        return self._start(name, container, template["spec"])

    def _start(self, name: str, container: dict, pod: dict) -> Container:
        mounts = {it["mountPath"]: self.volume(name, it["name"], pod) for it in container["volumeMounts"]}
        # What a kubelet adds for the Service `holdfast`, should service links be turned on.
        links = {"HOLDFAST_PORT": "tcp://10.96.0.7:6379", "HOLDFAST_SERVICE_HOST": "10.96.0.7"}
        metadata = {"name": name, "namespace": self.NAMESPACE}
        return self._engine.start(container_spec({"metadata": metadata, "spec": pod}, container, mounts, links))

    def volume(self, pod_name, name, pod=None):
        pod = pod or self._pod
        group = pod["securityContext"]["fsGroup"]
        path = self._engine.directory(f"{name}-{pod_name}", f"0:{group}", 0o2775)
        if any(claim["metadata"]["name"] == name for claim in self.stateful_set["volumeClaimTemplates"]):
            (path / "lost+found").mkdir(0o770, exist_ok=True)
            return path
        [volume] = (it for it in pod["volumes"] if it["name"] == name)
        files, mode = {}, 0o644
        if "secret" in volume:
            secret = volume["secret"]
            assert secret["secretName"] in self.secrets or secret["optional"]
            files, mode = self.secrets.get(secret["secretName"], {}), secret["defaultMode"]
        elif "configMap" in volume:
            assert volume["configMap"]["optional"]
            files = self.config_maps.get(volume["configMap"]["name"], {})
        for old in path.iterdir():
            old.unlink()
        for key, value in files.items():
            (path / key).write_text(value)
            (path / key).chmod(mode)
        return path

    def dns_name(self, name):
        return f"{name}.{self.stateful_set['serviceName']}.{self.NAMESPACE}.svc.{DOMAIN}"

    def publish(self, pod):
        self._engine.dns.records[self.dns_name(pod.spec.hostname)] = pod.address

    def probe(self, pod, kind):
        """The HTTP status that a probe gets."""
        request = self._container[f"{kind}Probe"]["httpGet"]
        return web.fetch(self.ports[request["port"]], request["path"], host=pod.address, seconds=30).status


def container_spec(pod: dict, container: dict, mounts: dict[str, Path], links: dict[str, str]) -> Spec:
    """What a kubelet asks of the engine for one container of a pod."""
    metadata, security, environment = pod["metadata"], pod["spec"]["securityContext"], dict(links)
    for variable in container.get("env", []):
        if source := variable.get("valueFrom"):
            environment[variable["name"]] = metadata[source["fieldRef"]["fieldPath"].removeprefix("metadata.")]
        else:
            environment[variable["name"]] = _expand(variable.get("value", ""), environment)
    command = [_expand(word, environment) for word in container["command"]]
    user = f"{security['runAsUser']}:{security['runAsGroup']}"
    search = [f"{metadata['namespace']}.svc.{DOMAIN}", f"svc.{DOMAIN}", DOMAIN]
    grace_seconds = pod["spec"]["terminationGracePeriodSeconds"]
    return Spec(metadata["name"], command, environment, user, mounts, grace_seconds, search)


def _expand(text, environment):
    """Replaces `$(NAME)` and `$$` as Kubernetes does, but insists that the variable exists."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: environment[found[1]] if found[1] else "$", text)
