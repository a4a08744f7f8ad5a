"""A network of its own for each node: namespaces on one bridge, and what can go wrong between them.

Callers: `cluster.py` starts nodes in the namespaces, `nemesis.py` cuts and slows. The clients stay outside
and reach every node at all times: a leader that is cut off from its peers can still be asked, which is
what shows stale reads. Packets are dropped where they arrive, so that the sender learns nothing.
"""

import contextlib
import itertools
import json
import os
import shutil
import subprocess

_TABLE = "inet holdfast_faults"
_made = itertools.count()


class ToolMissing(RuntimeError):
    """Namespaces cannot be made here: no root, or no `ip`, `tc`, `nft`."""


class Network:
    """One bridge with `count` nodes, numbered from 1."""

    def __init__(self, count):
        for tool, package in (("ip", "iproute2"), ("tc", "iproute2"), ("nft", "nftables")):
            if shutil.which(tool) is None:
                raise ToolMissing(f"{tool} (Debian: {package})")
        if os.geteuid() != 0:
            raise ToolMissing("root, to make network namespaces")
        made = next(_made)
        self._name = f"hf{os.getpid() % 10_000}x{made % 1000}"
        self._subnet = f"10.{200 + os.getpid() % 50}.{(os.getpid() // 50 + made) % 250}"
        self.nodes = range(1, count + 1)
        self._drops = {}
        self._dropped = 0
        self._slowed = set()
        self._slowed_towards = set()
        try:
            self._make()
        except subprocess.CalledProcessError as error:
            self.close()
            raise ToolMissing(f"{' '.join(error.cmd)}: {error.stderr.strip()}") from error

    def _make(self):
        run("ip", "link", "add", self._name, "type", "bridge")
        run("ip", "addr", "add", f"{self._subnet}.254/24", "dev", self._name)
        run("ip", "link", "set", self._name, "up")
        for node in self.nodes:
            space, outside = self._space(node), f"{self._name}v{node}"
            run("ip", "netns", "add", space)
            run("ip", "link", "add", outside, "type", "veth", "peer", "name", "eth0", "netns", space)
            run("ip", "link", "set", outside, "master", self._name, "up")
            run("ip", "-n", space, "addr", "add", f"{self.host(node)}/24", "dev", "eth0")
            run("ip", "-n", space, "link", "set", "eth0", "up")
            run("ip", "-n", space, "link", "set", "lo", "up")

    def _space(self, node):
        return f"{self._name}n{node}"

    def host(self, node):
        """The address of a node."""
        return f"{self._subnet}.{node}"

    def inside(self, node, *command):
        """A command line that runs in the namespace of a node."""
        return ["ip", "netns", "exec", self._space(node), *command]

    # ---- what goes wrong ------------------------------------------------------------------------

    def drop(self, links, percent=100):
        """Drops this share of the packets on each link, a pair (from, to), until `heal`."""
        for link in links:
            self._drops[link] = max(percent, self._drops.get(link, 0))
        self._apply({target for _, target in links})

    def isolating(self, node):
        """All links to and from a node."""
        return [link for other in self.nodes if other != node for link in ((node, other), (other, node))]

    def slow(self, node, rate="256kbit", longest="800ms"):
        """Lets a node send slowly, through a long queue, until `heal`."""
        self._slowed.add(node)
        shape = ("tbf", "rate", rate, "burst", "4kb", "latency", longest)
        run(*self.inside(node, "tc", "qdisc", "replace", "dev", "eth0", "root", *shape))

    def slow_towards(self, node, rate):
        """Lets a node receive slowly, through a queue that is short enough for heartbeats, until `heal`."""
        self._slowed_towards.add(node)
        run("tc", "qdisc", "replace", "dev", f"{self._name}v{node}", "root", "tbf", "rate", rate, "burst", "32kb", "latency", "50ms")

    def heal(self):
        """Ends everything; returns how many packets were dropped since the last time."""
        targets = {target for _, target in self._drops}
        self._drops.clear()
        self._apply(targets)
        for node in self._slowed:
            run(*self.inside(node, "tc", "qdisc", "del", "dev", "eth0", "root"))
        self._slowed.clear()
        while self._slowed_towards:
            run("tc", "qdisc", "del", "dev", f"{self._name}v{self._slowed_towards.pop()}", "root")
        dropped, self._dropped = self._dropped, 0
        return dropped

    def _apply(self, targets):
        for target in targets:
            self._dropped += self._count(target)
            lines = [f"add table {_TABLE}", f"delete table {_TABLE}", f"add table {_TABLE}"]
            lines.append(f"add chain {_TABLE} arriving {{ type filter hook input priority 0; }}")
            for (source, to), percent in self._drops.items():
                if to == target:
                    chance = "" if percent == 100 else f"numgen random mod 100 < {percent} "
                    lines.append(f"add rule {_TABLE} arriving ip saddr {self.host(source)} {chance}counter drop")
            run(*self.inside(target, "nft", "-f", "-"), given="\n".join(lines) + "\n")

    def _count(self, target):
        listed = run(*self.inside(target, "nft", "-j", "list", "ruleset")) or "{}"
        rules = [item["rule"] for item in json.loads(listed).get("nftables", []) if "rule" in item]
        counters = [part["counter"]["packets"] for rule in rules for part in rule["expr"] if "counter" in part]
        return sum(counters)

    def close(self):
        """Takes everything down. The nodes must have ended."""
        for node in self.nodes:
            # Sockets that are still closing keep a namespace alive for a while, and its link with it.
            for what in (("link", "del", f"{self._name}v{node}"), ("netns", "del", self._space(node))):
                with contextlib.suppress(subprocess.CalledProcessError):
                    run("ip", *what)
        with contextlib.suppress(subprocess.CalledProcessError):
            run("ip", "link", "del", self._name)


def run(*command, given=None):
    """Runs a command that must succeed; returns what it printed."""
    return subprocess.run(command, input=given, check=True, capture_output=True, text=True).stdout
