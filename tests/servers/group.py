"""The cluster launcher: the nodes of one Raft group, on loopback."""

import contextlib
import os
import re
import shutil
import signal
import time

from .flavour import flavour_of
from .polling import wait_for
from .process import Server, temporary_directory
from .resp3 import Client, ReplyError

NODES_COUNT_MAX = 20
HTTP_PORT_OFFSET = 3 * NODES_COUNT_MAX
# For groups whose leader must outlast a stall of the machine.
STABLE = ("--holdfast-election-timeout-ms", "3000")
# A repair would hide a node that cannot start, so a test has to ask for it.
BY_HAND = ("--holdfast-self-repair", "no")
_FIRST_PORT = int(os.environ.get("HOLDFAST_PROOF_PORT", "7821")) + 100


class Node(Server):
    """A server whose `start` returns once it listens, which is before its group has a leader.

    Its `number` chooses its ports. The `settings` are those of `Server`.
    """

    def __init__(self, binary, number=0, options=(), **settings):
        assert number < NODES_COUNT_MAX
        super().__init__(flavour_of(binary), extra=options, **{"port": _FIRST_PORT + number, **settings})
        self.directory.mkdir(parents=True, exist_ok=True)
        self.id = 1
        self.peer_port = self.port + NODES_COUNT_MAX
        self.tls_port = self.port + 2 * NODES_COUNT_MAX
        self.http_port = self.port + HTTP_PORT_OFFSET
        self.address = f"127.0.0.1:{self.port}"

    @property
    def member_address(self):
        """Its address in `--cluster`, RAFT ADD and RAFT REPLACE."""
        return f"{self.address}:{self.peer_port}"

    def join(self, members, tls=(), repair=BY_HAND):
        """Configures it as one of `members`, whose ids count from 1. Its own options take precedence.

        Three or more form a cluster when they start empty. Fewer need `initialize`.
        """
        # Older releases would refuse the flag.
        self.flag_variables = {"HOLDFAST_INIT": "yes"} if len(members) >= 3 else {}
        self.id = members.index(self) + 1
        listed = " ".join(
            f"{node_id}={node.member_address}" + (f"/{node.tls_port}" if tls else "")
            for node_id, node in enumerate(members, 1)
        )
        self.extra = ("--node-id", str(self.id), "--cluster", listed, "--cluster-secret", "shards", *repair, *self.extra)
        self.extra += ("--tls-port", str(self.tls_port), *tls) if tls else ()

    def initialize(self) -> None:
        """Creates its cluster, unless an import or a backup has done so."""

        def is_created() -> bool:
            try:
                return self.call("RAFT", "INIT") == "OK"
            except ReplyError as error:
                if "this node is in cluster" not in str(error):
                    raise
                return True

        wait_for(is_created, "RAFT INIT")

    def enable_http(self):
        """Opens `http_port` from the next start on."""
        self.extra += ("--http-port", str(self.http_port))

    def serves(self):
        with contextlib.suppress(OSError, ReplyError):
            return f"process_id:{self.pid}\r\n" in self.call("INFO", "server")
        return False

    def call(self, *words):
        """One command on a connection of its own."""
        with Client(self.port) as client:
            return client(*words)

    def info(self):
        """Every INFO field, by name."""
        with Client(self.port) as client:
            return client.info()

    def await_log(self, pattern):
        """A thread of its own writes the server log, so a line can come later than a reply."""
        wait_for(lambda: re.search(pattern, self.log_path.read_text()), f"{pattern!r} in the server log")

    def redis_py(self, **options):
        """A redis-py client that never repeats a command by itself."""
        # Imported late, because some suites first put a pinned version on the path.
        import redis

        settings = {"retry": None, "socket_timeout": 15, "decode_responses": True, **options}
        return redis.Redis("127.0.0.1", self.port, **settings)


class Group:
    """One Raft group, which runs from `with` to its end. `tls` holds the options for its certificates, if any.

    Data and logs are in `directory`. They are kept if an exception ends the group, or if `is_kept` is set.
    """

    def __init__(self, binary, numbers=range(3), options=(), tls=()):
        self.directory = temporary_directory("group")
        self.is_kept = False
        self.nodes = [
            Node(binary, number, options, directory=self.directory / f"node-{number + 1}", owned=True)
            for number in numbers
        ]
        for node in self.nodes:
            node.join(self.nodes, tls)

    def __enter__(self):
        self.start()
        self.bootstrap()
        self.followers()
        return self

    def __exit__(self, error, *_):
        self.kill()
        if error or self.is_kept:
            print(f"data and logs: {self.directory}")
        else:
            shutil.rmtree(self.directory, ignore_errors=True)

    def start(self):
        """Starts the nodes that do not run, all at once: one with ACL users answers only when it knows a leader."""
        for node in [node.launch() for node in self.nodes if not node.alive()]:
            node._wait_until_serving(time.monotonic() + 60)

    def bootstrap(self):
        """Waits for the first leader. A single node elects itself only on request."""
        if len(self.nodes) == 1:
            self.nodes[0].initialize()
        self.leader()

    def kill(self):
        for node in self.nodes:
            node.kill()

    def others(self, node):
        """The running nodes except this one."""
        return [other for other in self.nodes if other is not node and other.alive()]

    def leader(self):
        """Waits until a node leads and serves, and returns it."""

        def leads(node):
            return node.alive() and node.call("ROLE")[0] == "master" and node.call("DBSIZE") >= 0

        return wait_for(lambda: next(filter(leads, self.nodes), None), "a leader")

    def followers(self):
        """Waits until the other running nodes are connected to the leader, and returns them."""

        def followed_leader():
            leader = self.leader()
            return all("connected" in node.call("ROLE") for node in self.others(leader)) and leader

        followers = self.others(wait_for(followed_leader, "the followers"))
        for node in self.nodes:
            assert not node.process or node.process.poll() in (None, 0, -signal.SIGKILL), node.log_tail()
        return followers

    def restart(self, node):
        """Starts a node that has ended, and waits until it is back in the group."""
        node.start()
        self.followers()
        assert node.alive(), node.log_tail()
