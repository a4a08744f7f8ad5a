"""Checks of `recover`. The keys f, b, c and a are in the slots 3168, 3300, 7365 and 15495."""

import itertools
import json
import shutil
from typing import Any

from harness import expect
from scene import Node, Scene
from servers.polling import wait_for


class Shards:
    """Three shards of one node each. Shard 1 has all slots but that of `a`, in shard 2, and that of `c`, in shard 3."""

    def __init__(self, scene: Scene) -> None:
        self.scene, self.runs = scene, itertools.count()
        self.nodes = [Node(scene, f"shard{number}", []) for number in (1, 2, 3)]
        self.backups = [f"backup{number}" for number in (1, 2, 3)]
        for node in self.nodes:
            node.join([node])
            _bootstrap(node)
        wait_for(lambda: self.nodes[0].call("SHARD", "ADD", *(it.member_address for it in self.nodes[1:]), "NOREBALANCE"), "SHARD ADD")
        self.move(15495, 2)
        self.move(7365, 3)

    def move(self, slot: int, shard: int) -> None:
        wait_for(lambda: self.nodes[0].call("SHARD", "MOVE", slot, slot, shard), "SHARD MOVE")
        expect(all(plan["state"] == "done" for plan in self.status()["plans"]), "a move has failed")

    def status(self, state: str = "stable") -> Any:
        return wait_for(lambda: (status := self.nodes[0].call("SHARD", "STATUS"))["state"] == state and status, state)

    def back_up(self, *shards: int) -> None:
        for shard in shards:
            self.scene.run("backup", f"shard{shard}", "--to", f"backup{shard}")

    def recover(self, *words: str, status: int = 0) -> Any:
        return json.loads(self.scene.run("recover", *words, "--json", "--output", f"run{next(self.runs)}", status=status))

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
            _bootstrap(node)

    def expect_values(self, shard: int, **values: str | None) -> None:
        found = wait_for(lambda: {key: self.nodes[shard - 1].call("GET", key) for key in values}, f"shard {shard}")
        expect(found == values, f"shard {shard} has {found}")


def _bootstrap(node: Node) -> None:
    node.launch()
    wait_for(lambda: node.call("RAFT", "INIT"), "RAFT INIT")


def shards_return_at_one_moment_although_one_is_idle_and_one_backup_lags(scene: Scene) -> None:
    shards = Shards(scene)
    one, two, _ = shards.nodes
    two.call("SET", "a", 0)
    one.call("SET", "b", 100)
    shards.await_coverage(shards.times(1, "b", "SET")[0])
    shards.await_idle_logs()
    one.call("DECRBY", "b", 30)
    two.call("INCRBY", "a", 30)
    shards.move(3300, 2)
    two.call("SAVE")
    shards.back_up(2, 3)
    report = shards.recover(*shards.backups)
    expect(report["tolerated_skew_ms"] > 0 and "left out" in str(report["notes"]), report)
    late = shards.recover(*shards.backups, "--to-time", "0s ago", status=1)
    expect(late["moment_ms"] == report["moment_ms"] and "backup1 ends first" in late["warnings"][0], late)
    for words, error in [
        (["backup1", "backup2"], "shard 3 had slots"),
        (["shard2", *shards.backups], "both belong to shard 2"),
        ([*shards.backups, "--to-time", "1d ago"], "no moment in common"),
        ([*shards.backups, "--shard", "4"], "no shard 4"),
    ]:
        output = scene.run("recover", *words, "--output", "refused", status=4)
        expect(error in output and not (scene.directory / "refused").exists(), output)
    shards.restart_from(report)
    shards.expect_values(1, b="100")
    shards.expect_values(2, a="0")
    expect(shards.status()["warnings"] == [], "there are warnings")


def shards_are_not_stable_while_one_is_left_out_of_their_recovery(scene: Scene) -> None:
    shards = Shards(scene)
    shards.nodes[0].call("SET", "b", 100)
    shards.await_coverage(shards.times(1, "b", "SET")[0])
    report = shards.recover(*shards.backups)
    first, second, third = report["shards"]
    shards.restart_from({"shards": [first, third]})
    shards.expect_values(1, b="100")
    shards.expect_values(3, c=None)
    warnings = shards.status("degraded")["warnings"]
    expect([it.split(" of ")[0] for it in warnings] == ["shard 2 was left out"], warnings)
    shards.restart_from({"shards": [second]})
    expect(shards.status()["warnings"] == [], "there are warnings")

    added = Node(scene, "shard4", [])
    added.join([added])
    _bootstrap(added)
    wait_for(lambda: shards.nodes[0].call("SHARD", "ADD", added.member_address, "NOREBALANCE"), "SHARD ADD")
    status = shards.status()
    expect((len(status["shards"]), status["warnings"]) == (4, []), status)


def shards_have_each_key_once_at_every_step_of_a_move(scene: Scene) -> None:
    shards = Shards(scene)
    shards.nodes[0].call("SET", "b", 100)
    shards.move(3300, 2)
    given_ms, taken_ms = sorted(shards.times(1, "b", "GIVE") + shards.times(2, "b", "TAKE"))
    shards.await_coverage(taken_ms)
    for time_ms in (given_ms - 1, given_ms, taken_ms - 1, taken_ms):
        report = shards.recover(*shards.backups, "--to-time", str(time_ms))
        want = (taken_ms, [0, 1, 0]) if time_ms == taken_ms else (given_ms - 1, [1, 0, 0])
        expect((report["moment_ms"], [it["keys"] for it in report["shards"]]) == want, report)
        scene.run("check", report["shards"][0]["file"].partition("/")[0])

    # A removed shard's backup ends early, and holds nothing back.
    wait_for(lambda: shards.nodes[2].call("SHARD", "REMOVE", 3), "SHARD REMOVE")
    wait_for(lambda: shards.nodes[2].call("SHARD", "STATUS")["state"] == "retired", "the removal")
    shards.nodes[2].kill()
    shards.nodes[1].call("INCRBY", "b", 5)
    shards.await_coverage(shards.times(2, "b", "INCRBY")[0])
    shards.restart_from(shards.recover(*shards.backups))
    shards.expect_values(2, b="105")


def shards_give_a_lost_one_the_last_state_of_each_slot(scene: Scene) -> None:
    shards = Shards(scene)
    one, two, three = shards.nodes
    two.call("SET", "a", 1)
    shards.back_up(2)
    one.call("SET", "f", 10)
    one.call("SET", "b", 50)
    shards.move(3168, 2)
    one.call("INCRBY", "b", 25)
    shards.move(3300, 2)
    # Shard 3 flushes between two gifts, and one of them is a slot that the lost shard's backup has too.
    three.call("SET", "c", 7)
    shards.move(7365, 2)
    three.call("FLUSHALL")
    shards.back_up(3)
    shards.move(15495, 3)
    three.call("INCR", "a")
    shards.move(15495, 2)
    one.call("SAVE")
    output = scene.run("restore", "shard1", "--slots", "3160-3170")
    expect("slots 3168-3168 are NOT restored" in output, output)

    def report_of(*inputs: str) -> str:
        return scene.run("recover", *inputs, "--shard", "2", "--output", f"run{next(shards.runs)}", status=(0, 1))

    wait_for(lambda: "slots 15495-15495 lack writes" in report_of("shard1", "backup2", "backup3"), "a warning of the stale slot")
    without_backup = shards.recover("shard1", "shard3", "--shard", "2", status=1)
    for report in (shards.recover("shard1", "backup2", "shard3", "--shard", "2"), without_backup):
        shards.restart_from(report)
        shards.expect_values(2, f="10", b="75", c="7", a="2")
        expect(shards.status()["warnings"] == [], "there are warnings")
    wait_for(lambda: "before an earlier recovery" in report_of("shard1", "backup2", "shard3"), "a warning of the old backup")


CHECKS = [
    shards_are_not_stable_while_one_is_left_out_of_their_recovery,
    shards_return_at_one_moment_although_one_is_idle_and_one_backup_lags,
    shards_have_each_key_once_at_every_step_of_a_move,
    shards_give_a_lost_one_the_last_state_of_each_slot,
]
