"""One round: clients take seeded steps, one at a time, so that both servers see the same order of commands.

Three differences are by design, and the round avoids or mirrors them. A new leader may fail a watch after a flush,
clients that block on the same key may be served in another order, and a kill of the leader closes all subscribers.
"""

import collections
import contextlib
import itertools
import re

from servers.imports import importing_from
from servers.polling import TimedOut, wait_for

from .pairs import Pair, differ

with importing_from("compat/differential"):
    import compare
    import known
    from coverage import Coverage
    from generator import Generator
    from link import Link
    from rounds import Diverged, Round, apart
    from specials import SPECIALS
    from tables import Table
    from words import SCRIPTS

_CLIENTS_COUNT = 7
_STEPS_COUNT = 200
_TRANSFERS_COUNT = 6
_SETTLING = {"pause_seconds": 0.002, "tolerated": ()}
_CHANNELS = ("news:a", "news:b", "news:c")
_GROUPS = ("string", "bitmap", "hyperloglog", "list", "set", "sorted-set", "hash", "geo", "stream", "generic")
_SCRIPTING = ("eval", "eval_ro", "evalsha", "evalsha_ro")
# Their replies depend on the time that a failover takes, or on one node's encodings and access times.
_LEFT_OUT = ("ttl", "pttl", "expiretime", "pexpiretime", "xinfo", "xpending", "xclaim", "xautoclaim", "object", "sort")
# Steps of their own block, and RESTORE needs payloads.
_LEFT_OUT += ("bl", "br", "bz", "xread", "wait", "restore")


class ClusterRound(Round):
    """`links` are an observer on redis-server and one on the leader."""

    def __init__(self, cluster, peer_port, source):
        self.cluster, self.peer_port, self.random, self.counts = cluster, peer_port, source, collections.Counter()
        with contextlib.closing(Link(peer_port)) as link:
            table = Table(link.beside())
        self.leader = cluster.leader()
        super().__init__([Link(peer_port), Link(self.leader.port)], None, Coverage(), 2)
        self.generator = Generator(table, self.coverage, source, apart(table.docs))
        self.names = [
            name
            for name in self.generator.names
            if (table.docs[name]["group"] in _GROUPS or name in _SCRIPTING)
            and name not in SPECIALS
            and name not in known.SHAPES
            and not name.startswith(_LEFT_OUT)
        ]
        self.clients, self.trace, self.serial = [], [], 0

    def play(self):
        """Fails at the first difference."""
        self._lead_at(self.random.choice(self.cluster.nodes))
        for link in self.links:
            self.generator.words.shas = [sha for _, sha in link.all([["SCRIPT", "LOAD", text] for text in SCRIPTS])]
        self._fill(self.generator)
        self.clients = [self._connect(number) for number in range(_CLIENTS_COUNT)]
        self._settle()
        plan = [self._step] * _STEPS_COUNT + [self._transfer] * _TRANSFERS_COUNT + [self._kill]
        self.random.shuffle(plan)
        try:
            for step in plan:
                step()
                self._collect_unblocked()
            self._compare_messages()
            self.states()
        except Diverged:
            self.counts["rounds ended by an unspecified reply"] += 1

    def close(self):
        """Closes all connections."""
        for one in [*self.clients, *self.links]:
            one.close()

    # Steps of one client ------------------------------------------------------------------------

    def _step(self):
        client = self.random.choice(self.clients)
        if client.blocked_on:
            weights = {self._serve: 3, self._close: 1, self._half_close: 1, self._wait: 10}
        elif client.queued is not None:
            weights = {self._pipeline: 5, self._end_transaction: 5, self._close: 1}
        elif client.subscriptions:
            weights = {self._subscribe: 4, self._unsubscribe: 4, self._pipeline: 3, self._reset: 1, self._close: 1}
            if client.protocol == 3:
                weights |= {self._publish: 3, self._hello: 1}
        else:
            weights = {self._pipeline: 8, self._transaction: 3, self._multi: 2, self._watch: 2, self._silently: 3}
            weights |= {self._block: 4, self._push: 4, self._publish: 6, self._subscribe: 2, self._select: 1}
            weights |= {self._hello: 2, self._reset: 1, self._close: 1, self._half_close: 1}
        self.random.choices(list(weights), list(weights.values()))[0](client)

    def _wait(self, client):
        """A blocked client stays blocked."""

    def _pipeline(self, client):
        self._run(client, self._data_commands())

    def _transaction(self, client):
        self._run(client, [["MULTI"], *self._data_commands(), self._feed(), ["EXEC"]])

    def _multi(self, client):
        self._run(client, [["MULTI"]])

    def _end_transaction(self, client):
        ends = [[["EXEC"]], [self._message(), ["EXEC"]], [["GET"], ["EXEC"]], [["DISCARD"]]]
        self._run(client, self.random.choices(ends, [5, 2, 1, 1])[0])

    def _watch(self, client):
        self._run(client, [["WATCH", "leadership", "contended"], ["GET", "contended"]])

    def _silently(self, client):
        commands = self._data_commands()
        if self.random.random() < 0.5:
            end = ["CLIENT", "REPLY", "ON"]
            self._run(client, [["CLIENT", "REPLY", "OFF"], *commands, end], [end])
        else:
            self._run(client, [["CLIENT", "REPLY", "SKIP"], *commands, ["PING"]], [*commands[1:], ["PING"]])

    def _select(self, client):
        client.database = 1 - client.database
        self._run(client, [["INCR", "contended"], ["SELECT", str(client.database)], ["INCR", "contended"]])

    def _hello(self, client):
        self._compare_messages()
        client.protocol = 5 - client.protocol
        self._run(client, [["HELLO", str(client.protocol)]])

    def _reset(self, client):
        self._compare_messages()
        self._run(client, [["RESET"]])
        client.reset()
        self._settle()

    def _block(self, client):
        kind, timeout = self.random.choice(["list", "list", "zset", "stream"]), self.random.choice(["0", "900"])
        key = f"waited:{kind}"
        commands = {
            "list": [["BLPOP", key, timeout], ["BLMOVE", key, "moved", "RIGHT", "LEFT", timeout]],
            "zset": [["BZPOPMIN", key, timeout], ["BZMPOP", timeout, "1", key, "MAX"]],
            "stream": [["XREAD", "BLOCK", f"{timeout}000", "STREAMS", key, "$"]],
        }
        # The reply to PING shows that redis-server has also run the blocking command.
        self._send(client, [["PING"], self.random.choice(commands[kind]), ["INCR", f"woken:{client.number}"]])
        self._receive(client, 1)
        client.blocked_on = key
        self._collect_unblocked()
        self._settle()

    def _push(self, client):
        self._run(client, [self._feed()])

    def _serve(self, client):
        """The observers feed the key of a blocked client."""
        self._observe([["SELECT", str(client.database)], self._feed(client.blocked_on), ["SELECT", "0"]])

    def _publish(self, client):
        self._run(client, [self._message() for _ in range(self.random.randint(1, 3))])

    def _subscribe(self, client):
        command = self.random.choice(["SUBSCRIBE", "SUBSCRIBE", "SSUBSCRIBE", "PSUBSCRIBE"])
        # Each client has a pattern of its own, so that PUBSUB NUMPAT counts the clients.
        name = f"news:[ab{client.number}]" if command == "PSUBSCRIBE" else self.random.choice(_CHANNELS)
        self._run(client, [[command, name]])
        client.subscriptions.add((command, name))

    def _unsubscribe(self, client):
        command, name = self.random.choice(sorted(client.subscriptions))
        self._compare_messages()
        self._run(client, [[command.replace("SUB", "UNSUB"), name]])
        client.subscriptions.remove((command, name))

    def _half_close(self, client):
        if not client.blocked_on:
            self._send(client, self._data_commands())
        self._note(client, "half-closes")
        client.half_close()
        if not client.blocked_on:
            self._receive(client)
        client.expect_end()
        self._close(client)

    def _close(self, client, nodes=None):
        """A new client takes its place, on one of `nodes`."""
        self._compare_messages()
        self._note(client, "closes")
        client.close()
        wait_for(lambda: not self._peer_describes(client), "redis-server notices a close", **_SETTLING)
        self._settle()
        self.clients[client.number] = self._connect(client.number, nodes)
        self.counts["closes"] += 1

    def _connect(self, number, nodes=None):
        node = self.random.choice(nodes or self.cluster.nodes)
        return Pair(number, self.peer_port, node.id, node.port)

    # Commands -----------------------------------------------------------------------------------

    def _data_commands(self):
        commands = []
        for _ in range(self.random.choice((1, 1, 3, 8, 40))):
            words = self.generator.of(self.random.choice(self.names)).words
            has_generated_id = words[0] == "XADD" and "*" in words
            commands.append(["INCR", "contended"] if has_generated_id or self.random.random() < 0.1 else words)
        return commands

    def _feed(self, key=None):
        key = key or f"waited:{self.random.choice(['list', 'zset', 'stream'])}"
        self.serial += 1
        value = str(self.serial)
        commands = {"list": ["RPUSH", key, value], "zset": ["ZADD", key, value, value]}
        return commands.get(key.removeprefix("waited:"), ["XADD", key, f"{value}-0", "field", value])

    def _message(self):
        self.serial += 1
        return [self.random.choice(["PUBLISH", "PUBLISH", "SPUBLISH"]), self.random.choice(_CHANNELS), str(self.serial)]

    # Faults -------------------------------------------------------------------------------------

    def _transfer(self):
        target = self.random.choice([node for node in self.cluster.nodes if node != self.leader])
        self._change_leader(lambda: self._lead_at(target))
        self.counts["transfers"] += 1

    def _kill(self):
        victim = self.leader
        survivors = [node for node in self.cluster.nodes if node != victim]
        for client in list(self.clients):
            if client.node == victim.id or client.subscriptions:
                self._close(client, survivors)
        # The election is not seeded, so the next leader is chosen here.
        successor = self.random.choice(survivors)

        def kill():
            self.trace.append(f"kill of node {victim.id}")
            victim.kill()
            self.cluster.restart(victim)
            self._lead_at(successor)

        self._change_leader(kill)
        self.counts["kills"] += 1

    def _change_leader(self, change):
        """Runs `change` while a pipeline is in flight."""
        while crowded := self._shares_a_key():
            self._serve(crowded)
            self._collect_unblocked()
        self._compare_messages()
        free = [client for client in self.clients if not client.blocked_on]
        sender = self.random.choice(free) if free else None
        if sender:
            commands = [words for _ in range(8) for words in self._data_commands()]
            # The reply to one PFDEBUG GETREG exceeds a receipt, and the writes behind it would rightly get UNKNOWN in a kill.
            self._send(sender, [words for words in commands if "GETREG" not in map(str.upper, words)])
        change()
        if sender:
            self._receive(sender)
        # A new leader may fail a watch whose keys have not changed, so all watches are made to fail.
        for link, database in itertools.product(self.links, "10"):
            link.all([["SELECT", database], ["SET", "leadership", "changed"], ["DEL", "leadership"]])
        self._settle()

    def _shares_a_key(self):
        """A blocked client whose key another one waits for, too."""
        waiters = collections.defaultdict(list)
        for client in self.clients:
            if client.blocked_on:
                waiters[client.database, client.blocked_on].append(client)
        return next((clients[0] for clients in waiters.values() if len(clients) > 1), None)

    def _lead_at(self, target):
        self.trace.append(f"transfer to node {target.id}")
        self.links[1].close()
        self.links[1] = link = Link(target.port)

        def leads():
            if link.ask(["ROLE"])[1][0] == ("$", "master"):
                return True
            # This is refused while the target is catching up.
            link.ask(["RAFT", "TRANSFER", str(target.id)])
            return False

        wait_for(leads, f"node {target.id} takes over", **_SETTLING)
        self.leader = target

    # Comparison ---------------------------------------------------------------------------------

    def _run(self, client, commands, answered=None):
        self._send(client, commands, answered)
        self._receive(client)

    def _send(self, client, commands, answered=None):
        self._note(client, "; ".join(" ".join(words) for words in commands))
        self.history += commands
        client.send(commands, answered)

    def _note(self, client, text):
        self.trace.append(f"client {client.number} on node {client.node}, RESP{client.protocol}: {text[:200]!r}")

    def _receive(self, client, count=None):
        for words, one, two in client.receive(count):
            queued = client.queued or []
            # HELLO describes the node.
            is_same = one[0] == two[0] if words[0] == "HELLO" else compare.same(words, one, two)
            is_same = is_same or compare.same_exec(words, one, two, queued)
            if not is_same and words[0] == "EXEC" and any(known.is_left_open(it, self.history) for it in queued):
                raise Diverged
            self._check(words, one, two, is_same)
            if one == ("+", "QUEUED"):
                client.queued.append(words)
            elif words[0] in ("MULTI", "EXEC", "DISCARD"):
                client.queued = [] if words[0] == "MULTI" else None

    def _observe(self, commands):
        self.trace.append(f"observer: {commands}")
        for words, one, two in zip(commands, *(link.all(commands) for link in self.links)):
            self._check(words, one, two, one == two)

    def _check(self, words, one, two, same, state=False):
        """Replaces the check of `Round`, which also calls it when it fills and compares the keys."""
        self.counts["replies"] += 1
        if words[0] == "PTTL":
            same = (int(one[1]) < 0) == (int(two[1]) < 0)
        if same or words[0] == "OBJECT":
            return
        if known.is_left_open(words, self.history):
            raise Diverged
        raise differ(" ".join(map(repr, words)), one, two)

    def _collect_unblocked(self):
        """Compares the replies of the clients that redis-server has unblocked."""
        for client in self.clients:
            if client.blocked_on and not re.search(" flags=[^ ]*b", self._peer_describes(client)):
                client.blocked_on = None
                self._receive(client)
                self.counts["blocking commands"] += 1

    def _compare_messages(self):
        for client in self.clients:
            if client.subscriptions:
                self.counts["messages"] += client.compare_messages()

    def _peer_describes(self, client):
        return self.links[0].ask(["CLIENT", "LIST", "ID", client.peer_id])[1]

    def _settle(self):
        """Waits until the leader has as many blocked clients and subscribers as redis-server."""
        expected = _waiters(self.links[0])
        try:
            wait_for(lambda: _waiters(self.links[1]) == expected, "the same waiters", **_SETTLING)
        except TimedOut:
            raise differ("subscribers and blocked clients", expected, _waiters(self.links[1])) from None


def _waiters(link):
    queries = [["PUBSUB", "NUMSUB", *_CHANNELS], ["PUBSUB", "SHARDNUMSUB", *_CHANNELS], ["PUBSUB", "NUMPAT"]]
    *subscribers, (_, info) = link.all([*queries, ["INFO", "clients"]])
    return [*subscribers, next(line for line in info.split() if line.startswith("blocked_clients:"))]
