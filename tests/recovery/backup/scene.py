"""The processes of one test: nodes, and runs of the doctor against the S3 server."""

import itertools
import json
import random
import re
import signal
import subprocess

import redis
from servers import group
from servers.polling import WAIT_SECONDS_MAX, wait_for

from .gateway import Gateway
from .proxy import Proxy
from .seaweedfs import BUCKET, KEY_ID, REGION, SECRET, next_port

MIB = 1 << 20
KEY_FILE = "HOLDFAST_BACKUP_KEY_FILE"


class Node(group.Node):
    """A node in the directory and the environment of a scene. It takes any free ports."""

    def __init__(self, scene, name, options):
        super().__init__(scene.server, options=options, port=next_port(), directory=scene.directory.resolve() / name)
        self.scene, self.name, self.environment, self.peer_port = scene, name, scene.environment, next_port()
        self.client = self.redis_py(socket_timeout=WAIT_SECONDS_MAX, decode_responses=False)

    def launch(self):
        super().launch(cwd=self.scene.directory)
        self.scene.processes.append(self.process)
        return self

    def wait_until_serving(self):
        def serves():
            assert self.alive(), f"{self.name} has ended"
            return self.client.exists("x") == 0

        wait_for(serves, self.name, tolerated=redis.RedisError)
        return self

    def insist(self, *words):
        """Sends a command that may be repeated until it succeeds, for an election can fail it."""
        wait_for(lambda: self.call(*words), words[0])


class Scene:
    """Its backup is at `url`. Every process that it starts talks to the S3 server on loopback only."""

    _numbers = itertools.count()

    def __init__(self, parent, s3, server, doctor):
        directory = parent / f"scene-{next(self._numbers)}"
        directory.mkdir()
        self.directory, self.s3, self.server, self.doctor = directory, s3, server, doctor
        self.prefix = f"{directory.name}/"
        self.url = f"s3://{BUCKET}/{directory.name}"
        self.proxy = Proxy(s3.port)
        self.gateway = Gateway(s3.port)
        self.processes = []
        self.environment = {
            "AWS_ACCESS_KEY_ID": KEY_ID,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_REGION": REGION,
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{s3.port}",
            "AWS_METADATA_ENDPOINT": f"http://127.0.0.1:{self.proxy.port}",
            "PATH": str(doctor.parent),
            "TMPDIR": str(directory),
        }
        self.through_proxy = {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.proxy.port}"}

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.proxy.close()
        self.gateway.close()

    def keygen(self, name: str) -> str:
        """Makes a key file, and returns its public key."""
        return self.run("keygen", "--output", name).split()[0]

    def encrypt(self) -> None:
        """Gives `backup.key` to all processes that start from now on."""
        if KEY_FILE not in self.environment:
            self.keygen("backup.key")
            self.environment[KEY_FILE] = "backup.key"

    def spawn(self, arguments, log_name, variables=None):
        """Starts the doctor."""
        command, environment = [self.doctor, *arguments], {**self.environment, **(variables or {})}
        with open(self.directory / log_name, "ab") as log:
            process = subprocess.Popen(command, cwd=self.directory, env=environment, stdout=log, stderr=log)
        self.processes.append(process)
        return process

    def log(self, name):
        return (self.directory / name).read_text(errors="replace")

    def wait_for_line(self, name: str, pattern: str) -> None:
        wait_for(lambda: re.search(pattern, self.log(name)), f"{pattern!r} in {name}")

    def node(self, *options):
        return Node(self, "node", options).launch().wait_until_serving()

    def cluster(self, name, *options):
        nodes = [Node(self, f"{name}{node_id}", options) for node_id in (1, 2, 3)]
        for node in nodes:
            node.join(nodes)
            node.launch()
        return [node.wait_until_serving() for node in nodes]

    def run(self, *arguments, status=0, variables=None):
        """Runs the doctor, and returns all that it printed. `status` may be a tuple of several."""
        done = subprocess.run(
            [self.doctor, *arguments],
            cwd=self.directory,
            env={**self.environment, **(variables or {})},
            capture_output=True,
            text=True,
            timeout=WAIT_SECONDS_MAX,
            check=False,
        )
        output = done.stdout + done.stderr
        statuses = status if isinstance(status, tuple) else (status,)
        assert done.returncode in statuses, f"{arguments} ended with {done.returncode}, not {status}:\n{output}"
        assert SECRET not in output, f"{arguments} printed the secret"
        return output

    def tool(self, *command, given=b""):
        """Runs another program, and returns its output."""
        return subprocess.run(command, cwd=self.directory, input=given, capture_output=True, check=True).stdout

    def latest(self, location):
        """The latest restorable moment of a backup."""
        return re.findall(r"latest restorable moment: (\S+)", self.run("check", location))[0]

    def backup(self, node, *options, variables=None):
        return json.loads(self.run("backup", node.name, "--to", self.url, "--json", *options, variables=variables))

    def follow(self, node, *options, variables=None):
        command = ["backup", node.name, "--to", self.url, "--follow", *options]
        log = f"follow-{node.name}.log"
        (self.directory / log).unlink(missing_ok=True)
        process = self.spawn(command, log, variables)
        self.wait_for_line(log, "up to date|standing by")
        return process

    def stop(self, follower):
        follower.send_signal(signal.SIGTERM)
        assert follower.wait(WAIT_SECONDS_MAX) == 0, f"--follow ended with {follower.returncode}"

    def expect_backup_equals(self, node):
        """The backup is intact, and its newest state is the node's."""
        self.run("check", self.url)
        # An import ends with a snapshot, during which SAVE is refused.
        wait_for(lambda: not node.client.info("persistence")["rdb_bgsave_in_progress"], "the running snapshot")
        node.client.save()
        self.run("restore", self.url, "--output", "restored.rdb")
        self.run("diff", "restored.rdb", f"{node.name}/dump.rdb")
        (self.directory / "restored.rdb").unlink()


def write(node, count):
    """One log entry for each write."""
    for _ in range(count):
        node.client.rpush("list", random.randbytes(8))
