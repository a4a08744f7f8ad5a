"""State that meets other state: the configuration of the recovering nodes, or a second input."""

import os
import shutil

import pytest
from recovery import doctor
from servers.group import Node
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.resp3 import Client, ReplyError

from .kinds import INDEXES, LIBRARIES, RULES, SETTINGS, USERS, define, library, silent_primary, state_of
from .scene import hand_over, left_behind, run_job


def single_node(scene, *options):
    node = scene.stack.enter_context(Node(scene.binary, next(scene.numbers), tuple(map(str, options))))
    wait_for(lambda: node.call("DBSIZE") >= 0, "the import")
    node.await_log("imported.*keys")
    return node


def test_a_deleted_user_stays_deleted_and_a_new_line_applies(scene):
    usual = ("--user", "contractor", "on", ">leaked")
    source = scene.node(*usual)
    source.call("ACL", "DELUSER", "contractor")
    source.call("SET", "balance", 100)
    file = scene.snapshot(source, "in.rdb")
    options = (*usual, "--user", "rescuer", "on", ">new")
    running = scene.node(*options)
    run_job(running, "import", "in.rdb")
    full = scene.node(*options)
    full.call("CONFIG", "SET", "maxmemory", 1)
    full.call("HOLDFAST", "IMPORT", "in.rdb")
    wait_for(lambda: full.info()["import_last_status"] == "err", "the failure")
    for node in (running, full, scene.node(*options, "--import", file), single_node(scene, *options, "--import", file)):
        assert sorted(node.call("ACL", "USERS")) == ["default", "rescuer"]


def test_a_client_that_connects_during_a_recovery_needs_the_recovered_password(scene, server, files):
    source = scene.node()
    backup = scene.backup(source)
    with Client(source.port) as admin:
        admin("ACL", "SETUSER", "default", ">secret")
        wait_for(lambda: admin("SAVE"), "a snapshot")
    # The server runs the doctor beside it. This one delivers that snapshot, once the gate opens.
    copy, gate, stand_in = shutil.copy(server, files), files / "gate", files / "holdfast-doctor"
    os.mkfifo(gate)
    report = """echo '{"version": 1}'"""
    stand_in.write_text(f'#!/bin/sh\ncat "{gate}"\ncp "{source.directory}/dump.rdb" "$4"\n{report}\n')
    stand_in.chmod(0o755)
    with Node(copy, next(scene.numbers), ("--import", str(backup))) as node, Client(node.port) as early:
        gate.write_text("")
        node.await_log("imported.*keys")
        with pytest.raises(ReplyError, match="NOAUTH"):
            early("DBSIZE")


def test_no_later_leader_applies_its_outdated_acl_file(scene, files, stack):
    acl_files = [files / f"{number}.acl" for number in range(3)]
    for file in acl_files:
        file.write_text("user default on nopass ~* &* +@all\nuser app on >leaked\nuser gone on >leaked\n")
    source = scene.node("--aclfile", acl_files[0])
    source.call("ACL", "SETUSER", "app", "resetpass", ">rotated")
    source.call("ACL", "DELUSER", "gone")
    source.call("ACL", "SAVE")
    group = scene.group(size=3)
    for node, file in zip(group.nodes, acl_files, strict=True):
        node.extra += ("--aclfile", str(file))
    group.nodes[0].extra += ("--import", str(scene.backup(source)))
    for node in stack.enter_context(group).nodes:
        hand_over(node)
        assert node.call("ACL", "LIST") == source.call("ACL", "LIST")


def test_restored_settings_beat_the_configuration_but_not_import_setting(scene):
    source = scene.node()
    source.call("SET", "balance", 100)
    source.call("CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", 1)
    options = ("--maxmemory-policy", "allkeys-lru", "--import", scene.snapshot(source, "in.rdb"))
    node = scene.node(*options, "--import-setting", "maxmemory", "1gb")
    assert state_of(node)[SETTINGS] == [f"maxmemory 1 {1 << 30}", "maxmemory-policy 1 noeviction"]
    assert node.info()["maxmemory_policy"] == "noeviction"
    node.await_log("restored a setting.*maxmemory-policy noeviction")
    assert "maxmemory 1, maxmemory-policy noeviction" in left_behind(single_node(scene, *options))


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("maxmemory", "give an option and its value"),
        ("maxmemory much", "--import-setting: maxmemory: "),
        ("masterauth made-up", "no setting `masterauth`"),
        ("loglevel debug", "no setting `loglevel`"),
        ("maxmemory 1gb", "needs --import"),
    ],
)
def test_import_setting_refuses_what_no_backup_has(server, files, stack, words, error):
    node = Node(server, 0, ["--import-setting", *words.split()], directory=files / "node")
    stack.callback(node.kill)
    assert node.launch().process.wait(WAIT_SECONDS_MAX) != 0
    assert error in node.log_tail()


def test_a_second_attempt_has_no_setting_of_the_first(scene, stack):
    source = scene.node()
    source.call("MSET", "a", 1, "b", 2)
    group = scene.group("--import", scene.snapshot(source, "in.rdb"))
    stack.callback(group.__exit__, None)
    [node] = group.nodes
    usual = node.extra
    node.extra += ("--import-setting", "maxmemory", "1")
    node.start()
    wait_for(lambda: not node.alive(), "the failure")
    node.extra = usual
    group.start()
    assert (group.leader().call("DBSIZE"), node.info()["maxmemory"]) == (2, "0")


def test_the_password_for_a_primary_stays_behind(scene, files, stack):
    source = scene.node("--masterauth", "made-up")
    source.call("REPLICAOF", *stack.enter_context(silent_primary()).getsockname())
    file = scene.snapshot(source, "in.rdb")
    assert "masterauth" in doctor.said("inspect", file)
    doctor.run("convert", file, "--to", "rdb12", "--output", files / "out.rdb")
    assert "masterauth" not in doctor.said("inspect", files / "out.rdb")


def test_merge_keeps_the_first_definition_and_names_the_other(scene, files):
    first, second = scene.node(), scene.node()
    define(first, "one")
    first.call("CONFIG", "SET", "lfu-log-factor", 3)
    second.call("CONFIG", "SET", "lfu-log-factor", 4)
    second.call("FUNCTION", "LOAD", library("ONE", "other"))
    second.call("FUNCTION", "LOAD", library("other", "ONE"))
    second.call("ACL", "SETUSER", "one")
    second.call("FT.CREATE", "one", "SCHEMA", "other", "TAG")
    second.call("CHANGES", "CREATE", "one-log", "PREFIX", "other")
    inputs, merged = [scene.snapshot(first, "1.rdb"), scene.snapshot(second, "2.rdb")], files / "merged.rdb"
    report = doctor.said("merge", *inputs, "--to", "rdb12", "--output", merged, status=1)
    expected, found = state_of(first), state_of(scene.node("--import", merged))
    names = {LIBRARIES: "other", USERS: "one", INDEXES: "one", RULES: "one-log", SETTINGS: "lfu-log-factor"}
    for kind, name in names.items():
        assert f"left behind: {kind}: {name} " in report
        assert found[kind] == expected[kind]
