"""A stand-in for a container engine: namespaces on a bridge, and a read-only root with this machine's /usr."""

import contextlib
import itertools
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import tempfile
import time
from dataclasses import dataclass, field
from pathlib import Path

from .dns import Dns
from .harness import ROOT, VERSION, WORKSPACE, package_in, run

FILES = ROOT / "tools" / "container"
_SUBNET = "10.88.0"
GATEWAY = f"{_SUBNET}.1"
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Image:
    """What the Containerfile says of the image. Its binaries come from the tarball."""

    name = f"holdfast:{VERSION}"

    def __init__(self, packages, scratch):
        text = (FILES / "Containerfile").read_text().replace("\\\n", " ")
        build, final = (dict(re.findall(r"^([A-Z]+) (.*)$", stage, re.MULTILINE)) for stage in text.split("\nFROM ")[1:])
        assert f"\nFROM rust:{WORKSPACE['workspace']['package']['rust-version']}-" in text
        self.environment = dict(word.split("=", 1) for word in shlex.split(final["ENV"]))
        self.user, self.directory, self.volume = final["USER"], final["WORKDIR"], final["VOLUME"]
        self.owned_directories = final["RUN"].rpartition("-m 750")[2].split()
        self.entrypoint = json.loads(final["ENTRYPOINT"])
        self.ports = {int(port) for port in final["EXPOSE"].split()}

        profile = re.search(r"--profile (\w+)", build["RUN"])[1]
        assert profile in WORKSPACE["profile"]
        _, *sources, self.programs_target = final["COPY"].split()
        names = re.findall(r"-p (\S+)", build["RUN"])
        assert sources == [f"{build['WORKDIR']}/target/{profile}/{name}" for name in names]
        self.programs = scratch / "bin"
        members = [f"*/bin/{name}" for name in names]
        run("tar", "-xf", package_in(packages, ".tar.gz"), "-C", scratch, "--strip-components=1", "--wildcards", *members)


@dataclass
class Spec:
    """What a compose service or a pod asks of the engine."""

    hostname: str
    command: list[str]
    environment: dict[str, str]
    user: str
    # From a path in the container to a directory or file outside.
    mounts: dict[str, Path]
    grace_seconds: int
    search_domains: list[str] = field(default_factory=list)


class Engine:
    def __init__(self, packages, scratch):
        self.image, self.scratch = Image(packages, scratch), scratch
        self._hosts = itertools.count(2)
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        run("ip", "link", "add", "bridge0", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "addr", "add", f"{GATEWAY}/24", "dev", "bridge0")
        run("ip", "link", "set", "bridge0", "up")
        self.dns = Dns(GATEWAY)

    def start(self, spec: Spec, network: "Network | None" = None) -> "Container":
        """Starts a container in a pod's network, or else in a new one."""
        return Container(self, spec, network or self.new_network())

    def new_network(self) -> "Network":
        """Its address is one that no other has had."""
        return Network(next(self._hosts))

    def directory(self, name, owner, mode):
        """A directory for a volume, which is created at its first use."""
        path = self.scratch / name
        if not path.exists():
            path.mkdir()
            os.chown(path, *map(int, owner.split(":")))
            path.chmod(mode)
        return path


class Network:
    """A network namespace on the bridge."""

    def __init__(self, number: int) -> None:
        self.address = f"{_SUBNET}.{number}"
        self.name = name = f"container{number}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", name, "master", "bridge0", "up")
        run("ip", "-n", name, "-batch", "-", input=f"addr add {self.address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n")

    def disconnect(self) -> None:
        run("ip", "link", "delete", self.name)


class Container:
    def __init__(self, engine: Engine, spec: Spec, network: Network) -> None:
        self.spec, self.address, self._network = spec, network.address, network
        self._name = name = network.name
        image, root = engine.image, Path(tempfile.mkdtemp(prefix=name, dir=engine.scratch))
        mounts = {"/usr": Path("/usr"), "/dev/null": Path("/dev/null"), image.programs_target: image.programs, **spec.mounts}
        self._make_root(root, mounts)
        Path(f"{root}{image.directory}").mkdir(exist_ok=True)
        script = [["hostname", spec.hostname], ["mount", "--bind", "-o", "ro", root, root]]
        script += [["mount", "--bind", source, f"{root}{target}"] for target, source in mounts.items()]
        script += [["mount", "-t", "proc", "proc", root / "proc"]]
        user, group = spec.user.split(":")
        environment = {"PATH": _PATH, "HOSTNAME": spec.hostname, **image.environment, **spec.environment}
        last = ["exec", "chroot", root, "setpriv", "--reuid", user, "--regid", group, "--clear-groups", "--no-new-privs"]
        last += ["env", "-i", "-C", image.directory, *(f"{name}={value}" for name, value in environment.items())]
        text = "\n".join(shlex.join(map(str, line)) for line in [*script, last + spec.command])
        unshare = ["unshare", "--uts", "--mount", "--pid", "--fork", "--kill-child"]
        with (engine.scratch / f"{spec.hostname}.log").open("a") as log:
            command = ["ip", "netns", "exec", name, *unshare, "sh", "-ec", text]
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _make_root(self, root, mounts):
        for name in ("etc", "proc"):
            (root / name).mkdir(parents=True)
        for name in ("bin", "sbin", "lib", "lib64"):
            (root / name).symlink_to(f"usr/{name}")
        for target, source in mounts.items():
            point = Path(f"{root}{target}")
            point.parent.mkdir(parents=True, exist_ok=True)
            point.mkdir() if source.is_dir() else point.touch()
        shutil.copy("/etc/ld.so.cache", root / "etc")
        (root / "etc/nsswitch.conf").write_text("hosts: files dns\n")
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{self.address} {self.spec.hostname}\n")
        search = f"search {' '.join(self.spec.search_domains)}\noptions ndots:5\n" if self.spec.search_domains else ""
        (root / "etc/resolv.conf").write_text(f"nameserver {GATEWAY}\n{search}")
        run("chmod", "-R", "a+rX", root)

    def succeeds(self, command):
        """Whether a command succeeds in the container's network."""
        return subprocess.run(["ip", "netns", "exec", self._name, *command], env={"PATH": _PATH}, check=False).returncode == 0

    def wait(self) -> int:
        """The exit status of a container that ends by itself."""
        return self._process.wait()

    def poll(self) -> int | None:
        """The exit status, if the container has ended."""
        return self._process.poll()

    def send(self, number: int) -> None:
        """Signals process 1 of the container, unless it has ended."""
        children = Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children")
        while self.poll() is None:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError, IndexError):
                child = children.read_text().split()[0]
                os.kill(int(child), number)
                return
            time.sleep(0.05)

    def stop(self):
        """Sends SIGTERM to process 1 of the container, which must end well within its grace period."""
        self.send(signal.SIGTERM)
        assert self._process.wait(self.spec.grace_seconds) == 0
        self._network.disconnect()

    def vanish(self):
        """Ends the container as a lost machine would: its peers see no connection close."""
        self._network.disconnect()
        self.send(signal.SIGKILL)
        self._process.wait()
