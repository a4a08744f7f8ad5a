"""Shards with a backup each."""

import itertools
import json
import shutil
from typing import Any

from servers.polling import wait_for

from .scene import Node, Scene


class Shards:
    """Three shards of one node each. Shard 1 has all slots but that of `a`, in shard 2, and that of `c`, in shard 3."""

    def __init__(self, scene: Scene) -> None:
        self.scene, self.runs = scene, itertools.count()
        self.nodes = [Node(scene, f"shard{number}", []) for number in (1, 2, 3)]
        self.backups = [f"backup{number}" for number in (1, 2, 3)]
        for node in self.nodes:
            node.join([node])
            bootstrap(node)
        wait_for(lambda: self.nodes[0].call("SHARD", "ADD", *(it.member_address for it in self.nodes[1:]), "NOREBALANCE"), "SHARD ADD")
        self.move(15495, 2)
        self.move(7365, 3)

    def move(self, slot: int, shard: int) -> None:
        wait_for(lambda: self.nodes[0].call("SHARD", "MOVE", slot, slot, shard), "SHARD MOVE")
        assert all(plan["state"] == "done" for plan in self.status()["plans"]), "a move has failed"

    def status(self, state: str = "stable") -> Any:
        return wait_for(lambda: (status := self.nodes[0].call("SHARD", "STATUS"))["state"] == state and status, state)

    def back_up(self, *shards: int) -> None:
        for shard in shards:
            is_stopped = self.nodes[shard - 1].process.poll() is not None
            self.scene.run("backup", f"shard{shard}", "--to", f"backup{shard}", status=int(is_stopped))

    def recover(self, *words: str, status: int = 0) -> Any:
        said = self.scene.run("recover", *words, "--json", "--output", f"run{next(self.runs)}", status=status)
        # Standard error follows the report.
        return json.JSONDecoder().raw_decode(said)[0]

    def await_coverage(self, time_ms: int) -> None:
        def is_covered() -> bool:
            self.back_up(1, 2, 3)
            return self.recover(*self.backups)["moment_ms"] >= time_ms

        wait_for(is_covered, "idle shards to cover the last write")

    def await_idle_logs(self) -> None:
        seen: list[list[str]] = []

        def is_idle() -> bool:
            seen.append([node.info()["raft_committed_index"] for node in self.nodes])
            return seen[-2:-1] == seen[-1:]

        wait_for(is_idle, "the watermarks to end", pause_seconds=1.5)

    def times(self, shard: int, key: str, word: str) -> list[int]:
        """When the key had changes with this word."""
        lines = self.scene.run("history", f"shard{shard}", key, "--json").splitlines()
        changes = [json.loads(line) for line in lines if line.startswith("{")]
        return [it["time_ms"] for it in changes if word in it.get("command", ())]

    def restart_from(self, report: Any) -> None:
        files = {self.nodes[it["shard"] - 1]: it["file"] for it in report["shards"]}
        for node in files:
            node.kill()
            shutil.rmtree(node.directory)
        for node, file in files.items():
            node.extra += ("--import", str(self.scene.directory / file))
            bootstrap(node)

    def expect_values(self, shard: int, **values: str | None) -> None:
        found = wait_for(lambda: {key: self.nodes[shard - 1].call("GET", key) for key in values}, f"shard {shard}")
        assert found == values, f"shard {shard} has {found}"


def bootstrap(node: Node) -> None:
    node.launch()
    node.initialize()
