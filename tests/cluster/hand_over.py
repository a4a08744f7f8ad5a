"""Leadership is handed over on purpose, while clients of every node read and write without ever repeating a command."""

import itertools
import socket
import statistics
import threading
import time

import redis

from nodes import eventually
from servers.long_log import lengthen_log

# So many rounds are a measurement. Fewer are what CI runs, on machines whose times mean nothing.
_MEASURED_ROUNDS_MIN = 20
_REPLY_SECONDS_MAX = 0.1


class Traffic:
    """A client of each node: increments a counter of its own, and sometimes reads it, a transaction or a blocking pop."""

    def __init__(self, cluster):
        self.clients = {node: cluster.client(node) for node in cluster.processes}
        self.errors = []
        self.slowest = 0.0
        self.done = 0
        self._ends = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=pair) for pair in self.clients.items()]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._ends.set()
        for thread in self._threads:
            thread.join()

    def _run(self, node, client):
        counter = f"traffic{node}"
        client.delete(counter)
        expected = 0
        for number in itertools.count():
            if self._ends.is_set():
                return
            began = time.monotonic()
            try:
                if number % 4 == 3:
                    got = client.pipeline().incr(counter).get(counter).execute()[0]
                else:
                    got = client.incr(counter)
                written = time.monotonic()
                expected += 1
                assert got == expected, f"{counter} is {got}, not {expected}"
                assert client.get(counter) == str(expected)
            except (redis.RedisError, AssertionError) as error:
                self.errors.append(f"node {node}: {type(error).__name__} {error}")
                return
            self.slowest = max(self.slowest, written - began, time.monotonic() - written)
            self.done += 1


def round_of(cluster, number):
    """One hand-over; returns how long the slowest reply took."""
    leader = cluster.leader()
    target = next(node for node in cluster.processes if node != leader)
    with Traffic(cluster) as traffic, cluster.client(leader, socket_timeout=30) as asking:
        time.sleep(0.5)
        before = traffic.slowest
        traffic.slowest = 0.0
        if number % 2:
            asking.execute_command("RAFT", "TRANSFER", target)
        else:
            assert asking.execute_command("FAILOVER", "TO", "127.0.0.1", cluster.ports[target]) == "OK"
            eventually(lambda: asking.role()[0] == "slave")
        time.sleep(0.5)
        done = traffic.done
        eventually(lambda: traffic.errors or traffic.done > done + 10)
    assert not traffic.errors, traffic.errors
    assert cluster.leader() == target
    print(f"  slowest reply: {traffic.slowest * 1000:.0f} ms, {before * 1000:.0f} ms before", flush=True)
    return traffic.slowest


def waiting_clients_are_served_by_the_next_leader(cluster):
    """BLPOP at the old leader, and at a follower, before a hand-over; RPUSH after it."""
    leader = cluster.leader()
    target = next(node for node in cluster.processes if node != leader)
    got = []
    with cluster.client(leader) as one, cluster.client(target) as other:
        waits = [threading.Thread(target=lambda c=client: got.append(c.blpop("queue", 10))) for client in (one, other)]
        for wait in waits:
            wait.start()
        with cluster.client(leader) as asking:
            eventually(lambda: asking.info("clients")["blocked_clients"] == 2)
            asking.execute_command("RAFT", "TRANSFER", target)
        with cluster.client(target) as pushing:
            pushing.rpush("queue", "a", "b")
        for wait in waits:
            wait.join()
    assert sorted(got) == [("queue", "a"), ("queue", "b")], got


def idle_clients_notice_nothing(cluster):
    """A client of each node writes before a hand-over, and next when any wait for a leader would long be over."""
    leader = cluster.leader()
    target = next(node for node in cluster.processes if node != leader)
    clients = [cluster.client(node, single_connection_client=True) for node in cluster.processes]
    before = max(client.incr("idle") for client in clients)
    with cluster.client(leader) as asking:
        asking.execute_command("RAFT", "TRANSFER", target)
    time.sleep(2)
    assert [client.incr("idle") for client in clients] == [before + 1, before + 2, before + 3]


def only_a_change_of_a_watched_key_fails_the_transaction(cluster):
    """WATCH before a hand-over, EXEC after it: the new leader knows from its log whether the key has changed."""
    for node, is_changed in itertools.product(cluster.processes, (False, True)):
        with cluster.client(node) as client:
            pipe = client.pipeline()
            pipe.watch("watched")
            leader = cluster.leader()
            with cluster.client(leader) as asking:
                if is_changed:
                    asking.set("watched", "changed")
                asking.execute_command("RAFT", "TRANSFER", next(n for n in cluster.processes if n != leader))
            pipe.multi()
            pipe.set("watched", node)
            try:
                has_run = pipe.execute() == [True]
            except redis.WatchError:
                has_run = False
            assert has_run != is_changed, f"node {node}, leader {leader}, changed: {is_changed}"


def a_watch_that_failed_at_the_old_leader_is_forgotten_by_unwatch(cluster):
    leader = cluster.leader()
    node, target = (node for node in cluster.processes if node != leader)
    with cluster.client(node, single_connection_client=True) as client, cluster.client(leader) as asking:
        client.execute_command("WATCH", "watched")
        asking.set("watched", "changed")
        asking.execute_command("RAFT", "TRANSFER", target)
        eventually(lambda: client.role()[2] == cluster.ports[target])
        for words in (["UNWATCH"], ["MULTI"], ["INCR", "unwatched"]):
            client.execute_command(*words)
        assert client.execute_command("EXEC") == [1]


def who_caches_or_listens_goes_on_hearing(cluster):
    """At each node, however it has come to: no client goes on without hearing what it was promised."""
    beginnings = [
        b"CLIENT TRACKING ON\r\n",
        b"READONLY\r\nCLIENT TRACKING ON\r\n",
        b"MULTI\r\nCLIENT TRACKING ON\r\nSET other 1\r\nEXEC\r\n",
        b"CLIENT TRACKING ON OPTIN\r\nCLIENT CACHING YES\r\nMULTI\r\nGET cached\r\nEXEC\r\n",
        b"CLIENT TRACKING ON OPTOUT\r\nCLIENT CACHING NO\r\nECHO between\r\n",
        b"CLIENT TRACKING ON OPTOUT\r\nCLIENT CACHING NO\r\nPING\r\n",
        b"MULTI\r\nSUBSCRIBE cached\r\nEXEC\r\n",
    ]
    links = {}
    for node, beginning in itertools.product(cluster.processes, beginnings):
        link = links[node, beginning] = socket.create_connection(("127.0.0.1", cluster.ports[node]), 10)
        link.sendall(b"HELLO 3\r\n" + beginning + b"GET cached\r\nECHO ready\r\n")
        assert b"ready" in _read_until(link, b"ready")
    leader = cluster.leader()
    with cluster.client(leader) as asking:
        asking.set("cached", "changed")
        asking.publish("cached", "changed")
        for name, link in links.items():
            assert b"cached" in _read_until(link, b"cached"), name
        asking.execute_command("RAFT", "TRANSFER", next(node for node in cluster.processes if node != leader))
        asking.publish("cached", "moved")
    for (node, beginning), link in links.items():
        if b"SUBSCRIBE" in beginning:
            assert b"moved" in _read_until(link, b"moved"), node
        else:
            everything = b"invalidate\r\n_\r\n"
            assert everything in _read_until(link, everything), (node, beginning)
            link.sendall(b"CLIENT TRACKINGINFO\r\n")
            assert b"\r\non\r\n" in _read_until(link, b"prefixes"), (node, beginning)
        link.close()


def _read_until(link, wanted):
    read = b""
    while wanted not in read and (more := link.recv(4096)):
        read += more
    return read


def a_transaction_that_lost_a_command_never_runs(cluster):
    """One command of it is refused; whoever leads when EXEC comes refuses it, too, whatever became of the leader before."""
    ends, wrong, done = threading.Event(), [], []

    def run(node):
        with cluster.client(node, single_connection_client=True) as client:
            while not ends.is_set():
                client.execute_command("MULTI")
                try:
                    client.execute_command("DECRBY", "lost")
                except redis.ResponseError:
                    pass
                client.execute_command("INCR", "kept")
                try:
                    wrong.append(client.execute_command("EXEC"))
                except redis.exceptions.ExecAbortError:
                    done.append(node)

    threads = [threading.Thread(target=run, args=(node,)) for node in list(cluster.processes) * 3]
    for thread in threads:
        thread.start()
    for _ in range(8):
        leader = cluster.leader()
        with cluster.client(leader) as asking:
            asking.execute_command("RAFT", "TRANSFER", next(node for node in cluster.processes if node != leader))
    ends.set()
    for thread in threads:
        thread.join()
    assert not wrong and done, wrong
    assert cluster.client(cluster.leader()).get("kept") is None


def others_notice_nothing(cluster, leave):
    """Clients of the followers write while the leader leaves; returns how long that took in seconds."""
    cluster.all_follow()
    leader = cluster.leader()
    others = [node for node in cluster.processes if node != leader]
    clients = {node: cluster.client(node) for node in others}
    errors, ends = [], threading.Event()

    def run(node):
        while not ends.is_set():
            try:
                clients[node].incr(f"left{node}")
            except redis.RedisError as error:
                errors.append(f"node {node}: {error}")
                return

    threads = [threading.Thread(target=run, args=(node,)) for node in others]
    for thread in threads:
        thread.start()
    time.sleep(0.3)
    began = time.monotonic()
    leave(leader)
    took = time.monotonic() - began
    time.sleep(0.5)
    ends.set()
    for thread in threads:
        thread.join()
    assert not errors, errors
    return took


def a_leader_that_is_ended_hands_over(cluster):
    """SIGTERM of the leader: the others' clients see nothing but a pause."""

    def end(leader):
        assert cluster.terminate(leader) == 0
        left.append(leader)

    left = []
    took = others_notice_nothing(cluster, end)
    cluster.start(left[0])
    print(f"  ended in {took * 1000:.0f} ms", flush=True)


def a_leader_that_removes_itself_hands_over(cluster):
    """RAFT REMOVE of the leader: the same. It ends soon afterwards, and comes back with an empty directory."""

    def remove(leader):
        with cluster.client(leader, socket_timeout=10) as asking:
            assert asking.execute_command("RAFT", "REMOVE", leader) == "OK"
        left.append(leader)

    left = []
    others_notice_nothing(cluster, remove)
    removed = left[0]
    began = time.monotonic()
    assert cluster.terminate(removed) == 0
    took = time.monotonic() - began
    assert took < 5, f"it took {took:.1f} s to end"
    cluster.start(removed, "--rejoin")
    with cluster.client(cluster.leader(among=[node for node in cluster.processes if node != removed])) as leader:
        cluster.take_in(removed, leader)


def failover_refuses_what_redis_refuses(cluster):
    """The errors of FAILOVER."""
    leader, follower = cluster.leader(), cluster.follower()
    for node, words, text in (
        (follower, (), "FAILOVER is not valid when server is a replica."),
        (leader, ("TO", "127.0.0.1", 1), "FAILOVER target HOST and PORT is not a replica."),
        (leader, ("TIMEOUT", 0), "FAILOVER timeout must be greater than 0"),
        (leader, ("ABORT",), "No failover in progress."),
        (leader, ("FORCE",), "FAILOVER with force option requires both a timeout and target HOST and IP."),
    ):
        try:
            with cluster.client(node) as client:
                client.execute_command("FAILOVER", *words)
            raise AssertionError(f"{words} was taken")
        except redis.ResponseError as error:
            assert str(error) == text, error


def run(cluster, rounds):
    """The rounds; a measurement runs on a long log, and its slowest reply is judged."""
    is_measured = rounds >= _MEASURED_ROUNDS_MIN
    if is_measured:
        cluster.all_follow()
        for node in cluster.processes:
            cluster.client(node).config_set("save", "")
        lengthen_log("127.0.0.1", cluster.ports[cluster.leader()])
    slowest = sorted(round_of(cluster, number) for number in range(rounds))
    print(f"  {rounds} hand-overs: median {statistics.median(slowest) * 1000:.0f} ms, worst {slowest[-1] * 1000:.0f} ms")
    assert not is_measured or slowest[-1] <= _REPLY_SECONDS_MAX, f"a reply took over {_REPLY_SECONDS_MAX * 1000:.0f} ms"


CHECKS = [
    waiting_clients_are_served_by_the_next_leader,
    idle_clients_notice_nothing,
    only_a_change_of_a_watched_key_fails_the_transaction,
    a_watch_that_failed_at_the_old_leader_is_forgotten_by_unwatch,
    who_caches_or_listens_goes_on_hearing,
    a_transaction_that_lost_a_command_never_runs,
    failover_refuses_what_redis_refuses,
    a_leader_that_is_ended_hands_over,
    a_leader_that_removes_itself_hands_over,
]
