"""State that meets other state: the configuration of the recovering nodes, or a second input."""

import os
import re
import shutil

from case import Case, hand_over, left_behind
from kinds import INDEXES, LIBRARIES, RULES, SETTINGS, USERS, define, doctor, library, silent_primary, state_of
from servers.group import Node
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.resp3 import Client


class Conflicts(Case):
    def single_node(self, *options):
        node = self.enterContext(Node(self.binary, next(self.numbers), tuple(map(str, options))))
        wait_for(lambda: node.call("DBSIZE") >= 0, "the import")
        wait_for(lambda: re.search("imported.*keys", node.log_path.read_text()), "the import's log line")
        return node

    def test_a_deleted_user_stays_deleted_and_a_new_line_applies(self):
        usual = ("--user", "contractor", "on", ">leaked")
        source = self.node(*usual)
        source.call("ACL", "DELUSER", "contractor")
        source.call("SET", "balance", 100)
        file = self.snapshot(source, "in.rdb")
        options = (*usual, "--user", "rescuer", "on", ">new")
        running = self.node(*options)
        self.run_job(running, "import", "in.rdb")
        full = self.node(*options)
        full.call("CONFIG", "SET", "maxmemory", 1)
        full.call("HOLDFAST", "IMPORT", "in.rdb")
        wait_for(lambda: full.info()["import_last_status"] == "err", "the failure")
        for node in (running, full, self.node(*options, "--import", file), self.single_node(*options, "--import", file)):
            self.assertEqual(sorted(node.call("ACL", "USERS")), ["default", "rescuer"])

    def test_a_client_that_connects_during_a_recovery_needs_the_recovered_password(self):
        source = self.node()
        backup = self.backup(source)
        with Client(source.port) as admin:
            admin("ACL", "SETUSER", "default", ">secret")
            wait_for(lambda: admin("SAVE"), "a snapshot")
        # The server runs the doctor beside it. This one delivers that snapshot, once the gate opens.
        server, gate, stand_in = shutil.copy(self.binary, self.files), self.files / "gate", self.files / "holdfast-doctor"
        os.mkfifo(gate)
        stand_in.write_text(f'#!/bin/sh\ncat "{gate}"\ncp "{source.directory}/dump.rdb" "$4"\n')
        stand_in.chmod(0o755)
        with Node(server, next(self.numbers), ("--import", str(backup))) as node, Client(node.port) as early:
            gate.write_text("")
            wait_for(lambda: re.search("imported.*keys", node.log_path.read_text()), "the import")
            self.assertRaisesRegex(RuntimeError, "NOAUTH", early, "DBSIZE")

    def test_no_later_leader_applies_its_outdated_acl_file(self):
        files = [self.files / f"{number}.acl" for number in range(3)]
        for file in files:
            file.write_text("user default on nopass ~* &* +@all\nuser app on >leaked\nuser gone on >leaked\n")
        source = self.node("--aclfile", files[0])
        source.call("ACL", "SETUSER", "app", "resetpass", ">rotated")
        source.call("ACL", "DELUSER", "gone")
        source.call("ACL", "SAVE")
        group = self.group(size=3)
        for node, file in zip(group.nodes, files, strict=True):
            node.extra += ("--aclfile", str(file))
        group.nodes[0].extra += ("--import", str(self.backup(source)))
        for node in self.enterContext(group).nodes:
            hand_over(node)
            self.assertEqual(node.call("ACL", "LIST"), source.call("ACL", "LIST"))

    def test_restored_settings_beat_the_configuration_but_not_import_setting(self):
        source = self.node()
        source.call("SET", "balance", 100)
        source.call("CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", 1)
        options = ("--maxmemory-policy", "allkeys-lru", "--import", self.snapshot(source, "in.rdb"))
        node = self.node(*options, "--import-setting", "maxmemory", "1gb")
        self.assertEqual(state_of(node)[SETTINGS], [f"maxmemory 1 {1 << 30}", "maxmemory-policy 1 noeviction"])
        self.assertEqual(node.info()["maxmemory_policy"], "noeviction")
        self.assertRegex(node.log_path.read_text(), "restored a setting.*maxmemory-policy noeviction")
        self.assertIn("maxmemory 1, maxmemory-policy noeviction", left_behind(self.single_node(*options)))

    def test_import_setting_refuses_what_no_backup_has(self):
        for words, error in [
            (["maxmemory"], "give an option and its value"),
            (["maxmemory", "much"], "--import-setting: maxmemory: "),
            (["masterauth", "made-up"], "no setting `masterauth`"),
            (["loglevel", "debug"], "no setting `loglevel`"),
            (["maxmemory", "1gb"], "needs --import"),
        ]:
            node = Node(self.binary, 0, ["--import-setting", *words], directory=self.files / "node")
            self.assertNotEqual(node.launch().process.wait(WAIT_SECONDS_MAX), 0)
            self.assertIn(error, node.log_tail())

    def test_a_second_attempt_has_no_setting_of_the_first(self):
        source = self.node()
        source.call("MSET", "a", 1, "b", 2)
        group = self.group("--import", self.snapshot(source, "in.rdb"))
        self.addCleanup(group.__exit__, None)
        [node] = group.nodes
        usual = node.extra
        node.extra += ("--import-setting", "maxmemory", "1")
        node.start()
        wait_for(lambda: not node.alive() or not node.call("RAFT", "INIT"), "the failure")
        node.extra = usual
        group.start()
        self.assertEqual((group.leader().call("DBSIZE"), node.info()["maxmemory"]), (2, "0"))

    def test_the_password_for_a_primary_stays_behind(self):
        source = self.node("--masterauth", "made-up")
        source.call("REPLICAOF", *self.enterContext(silent_primary()).getsockname())
        file = self.snapshot(source, "in.rdb")
        self.assertIn("masterauth", doctor("inspect", file))
        doctor("convert", file, "--to", "rdb12", "--output", self.files / "out.rdb")
        self.assertNotIn("masterauth", doctor("inspect", self.files / "out.rdb"))

    def test_merge_keeps_the_first_definition_and_names_the_other(self):
        first, second = self.node(), self.node()
        define(first, "one")
        first.call("CONFIG", "SET", "lfu-log-factor", 3)
        second.call("CONFIG", "SET", "lfu-log-factor", 4)
        second.call("FUNCTION", "LOAD", library("ONE", "other"))
        second.call("FUNCTION", "LOAD", library("other", "ONE"))
        second.call("ACL", "SETUSER", "one")
        second.call("FT.CREATE", "one", "SCHEMA", "other", "TAG")
        second.call("CHANGES", "CREATE", "one-log", "PREFIX", "other")
        inputs, merged = [self.snapshot(first, "1.rdb"), self.snapshot(second, "2.rdb")], self.files / "merged.rdb"
        report = doctor("merge", *inputs, "--to", "rdb12", "--output", merged, status=1)
        expected, found = state_of(first), state_of(self.node("--import", merged))
        names = {LIBRARIES: "other", USERS: "one", INDEXES: "one", RULES: "one-log", SETTINGS: "lfu-log-factor"}
        for kind, name in names.items():
            self.assertIn(f"left behind: {kind}: {name} ", report)
            self.assertEqual(found[kind], expected[kind])
