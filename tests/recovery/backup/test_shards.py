"""`recover`. The keys f, b, c and a are in the slots 3168, 3300, 7365 and 15495."""

import shutil
import time
from datetime import datetime

from servers.polling import WAIT_SECONDS_MAX, wait_for

from .scene import Node
from .shards import Shards, bootstrap


def test_shards_return_at_one_moment_although_one_is_idle_and_one_backup_lags(scene):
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
    assert report["tolerated_skew_ms"] > 0 and "left out" in str(report["notes"]), report
    late = shards.recover(*shards.backups, "--to-time", "0s ago", status=1)
    assert late["moment_ms"] == report["moment_ms"] and "backup1 ends first" in late["warnings"][0], late
    for words, error in [
        (["backup1", "backup2"], "shard 3 had slots, but its backup is not among the inputs; add that shard's backup"),
        (["shard2", *shards.backups], "both belong to shard 2"),
        ([*shards.backups, "--to-time", "1d ago"], "no moment in common"),
        ([*shards.backups, "--shard", "4"], "no shard 4"),
    ]:
        output = scene.run("recover", *words, "--output", "refused", status=4)
        assert error in output and not (scene.directory / "refused").exists(), output
    for flags in [], ["--take-over"]:
        assert "is the backup of shard 1" in scene.run("backup", "shard2", "--to", "backup1", *flags, status=4)
    shards.restart_from(report)
    shards.expect_values(1, b="100")
    shards.expect_values(2, a="0")
    assert shards.status()["warnings"] == [], "there are warnings"
    # All groups have new ids now.
    assert "is the backup of shard 1" in scene.run("backup", "shard2", "--to", "backup1", "--take-over", status=4)
    assert "now belongs" in scene.run("backup", "shard1", "--to", "backup1", "--take-over")


def test_idle_shards_cover_a_later_moment_only_while_they_commit(scene):
    shards = Shards(scene)
    shards.nodes[0].call("SET", "b", 100)
    shards.await_coverage(shards.times(1, "b", "SET")[0])
    shards.await_idle_logs()
    moment_ms = time.time_ns() // 1_000_000
    shards.await_coverage(moment_ms)
    report = shards.recover(*shards.backups, "--to-time", str(moment_ms))
    assert (report["moment_ms"], [it["keys"] for it in report["shards"]]) == (moment_ms, [1, 0, 0]), report

    shards.nodes[2].kill()
    moment_ms = time.time_ns() // 1_000_000 + 1000

    def others_cover_it():
        shards.back_up(1, 2, 3)
        return all(datetime.fromisoformat(scene.latest(it)).timestamp() * 1000 > moment_ms for it in shards.backups[:2])

    wait_for(others_cover_it, "the watermarks of the running shards")
    assert "backup3 ends first" in shards.recover(*shards.backups, "--to-time", str(moment_ms), status=1)["warnings"][0]


def test_shards_are_restored_at_new_addresses_and_take_their_own_backups_over(scene):
    shards = Shards(scene)
    shards.nodes[0].call("SET", "b", 70)
    wait_for(lambda: shards.nodes[1].call("SET", "a", 30), "a write")
    shards.await_coverage(shards.times(2, "a", "SET")[0])
    scene.run("recover", *shards.backups, "--output", "all")
    for node in shards.nodes:
        node.kill()
    shards.nodes = [Node(scene, f"new{it}", ["--cluster-enabled", "yes", "--import", f"all/shard-{it}.rdb"]) for it in (1, 2, 3)]
    for node in shards.nodes:
        node.join([node])
        bootstrap(node)
    wait_for(lambda: all(it.info().get("shard_fenced") == "1" for it in shards.nodes), "the imports")
    wait_for(lambda: shards.nodes[2].call("SHARD", "ADD", *(it.member_address for it in shards.nodes)), "SHARD ADD")
    status = shards.status()
    assert ([it["slots"] for it in status["shards"]], status["warnings"]) == ([16382, 1, 1], []), status
    shards.expect_values(1, b="70")
    shards.expect_values(2, a="30")
    assert "is the backup of shard 1" in scene.run("backup", "new2", "--to", "backup1", "--take-over", status=4)
    assert "now belongs" in scene.run("backup", "new2", "--to", "backup2", "--take-over")


def test_shards_are_not_stable_while_one_is_left_out_of_their_recovery(scene):
    shards = Shards(scene)
    shards.nodes[0].call("SET", "b", 100)
    shards.await_coverage(shards.times(1, "b", "SET")[0])
    report = shards.recover(*shards.backups)
    first, second, third = report["shards"]
    shards.restart_from({"shards": [first, third]})
    shards.expect_values(1, b="100")
    shards.expect_values(3, c=None)
    warnings = shards.status("degraded")["warnings"]
    assert [it.split(" of ")[0] for it in warnings] == ["shard 2 was left out"], warnings
    shards.restart_from({"shards": [second]})
    assert shards.status()["warnings"] == [], "there are warnings"

    added = Node(scene, "shard4", [])
    added.join([added])
    bootstrap(added)
    wait_for(lambda: shards.nodes[0].call("SHARD", "ADD", added.member_address, "NOREBALANCE"), "SHARD ADD")
    status = shards.status()
    assert (len(status["shards"]), status["warnings"]) == (4, []), status


def test_no_shard_imports_the_files_of_all_at_its_old_address(scene):
    shards = Shards(scene)
    shards.nodes[0].call("SET", "b", 70)
    wait_for(lambda: shards.nodes[1].call("SET", "a", 30), "a write")
    shards.await_coverage(shards.times(2, "a", "SET")[0])
    scene.run("recover", *shards.backups, "--output", "all")
    for node in shards.nodes:
        node.kill()
        shutil.rmtree(node.directory)
    first, second, third = shards.nodes

    first.extra += ("--import", "all")
    first.launch()
    assert first.process.wait(WAIT_SECONDS_MAX) == 1, "shard 1 has imported all shards"
    assert "--import all/shard-1.rdb" in first.log_path.read_text()

    second.extra += ("--holdfast-files-dir", str(scene.directory))
    bootstrap(second)
    wait_for(lambda: second.call("HOLDFAST", "IMPORT", "all"), "the import")
    wait_for(lambda: "all/shard-2.rdb" in second.info().get("import_last_error", ""), "the refusal")

    third.extra += ("--import", "all", "--holdfast-import-as-shard", "no")
    bootstrap(third)
    shards.expect_values(3, a="30", b="70")


def test_shards_have_each_key_once_at_every_step_of_a_move(scene):
    shards = Shards(scene)
    shards.nodes[0].call("SET", "b", 100)
    shards.move(3300, 2)
    given_ms, taken_ms = sorted(shards.times(1, "b", "GIVE") + shards.times(2, "b", "TAKE"))
    shards.await_coverage(taken_ms)
    for time_ms in (given_ms - 1, given_ms, taken_ms - 1, taken_ms):
        report = shards.recover(*shards.backups, "--to-time", str(time_ms))
        want = (taken_ms, [0, 1, 0]) if time_ms == taken_ms else (given_ms - 1, [1, 0, 0])
        assert (report["moment_ms"], [it["keys"] for it in report["shards"]]) == want, report
        scene.run("check", report["shards"][0]["file"].partition("/")[0])

    # A removed shard's backup ends early, and holds nothing back.
    wait_for(lambda: shards.nodes[2].call("SHARD", "REMOVE", 3), "SHARD REMOVE")
    wait_for(lambda: shards.nodes[2].call("SHARD", "STATUS")["state"] == "retired", "the removal")
    shards.nodes[2].kill()
    shards.nodes[1].call("INCRBY", "b", 5)
    shards.await_coverage(shards.times(2, "b", "INCRBY")[0])
    shards.restart_from(shards.recover(*shards.backups))
    shards.expect_values(2, b="105")


def test_shards_give_a_lost_one_the_last_state_of_each_slot(scene):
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
    output = scene.run("restore", "shard1", "--slots", "3160-3170", status=1)
    assert "slots 3168-3168 are NOT restored" in output, output

    def report_of(*inputs: str) -> str:
        return scene.run("recover", *inputs, "--shard", "2", "--output", f"run{next(shards.runs)}", status=(0, 1))

    wait_for(lambda: "slots 15495-15495 lack writes" in report_of("shard1", "backup2", "backup3"), "a warning of the stale slot")
    without_backup = shards.recover("shard1", "shard3", "--shard", "2", status=1)
    for report in (shards.recover("shard1", "backup2", "shard3", "--shard", "2"), without_backup):
        shards.restart_from(report)
        shards.expect_values(2, f="10", b="75", c="7", a="2")
        assert shards.status()["warnings"] == [], "there are warnings"
    wait_for(lambda: "before an earlier recovery" in report_of("shard1", "backup2", "shard3"), "a warning of the old backup")
