"""Every kind of state through every path. It arrives whole, or is named as left behind."""

import shutil

import kinds
from case import Case, hand_over, left_behind
from kinds import DIGESTS, INDEXES, LIBRARIES, PORTABLE, RULES, SCRIPTS, SETTINGS, USERS, define, doctor, state_of
from servers.clock import SteppingClock
from servers.polling import wait_for


class Paths(Case):
    def source_group(self, size):
        self.clock = SteppingClock(self.files)
        self.clock.set(0)
        return self.enterContext(self.group(*kinds.OPTIONS, size=size, environment=self.clock.environment()))

    def source(self):
        """A node with every kind."""
        node = self.source_group(1).leader()
        kinds.fill(node, self.clock)
        self.state = state_of(node)
        return node

    def check(self, node, left=(), report=None):
        """The node has the portable state of the source, apart from the kinds that the report names."""
        found, report = state_of(node), left_behind(node) if report is None else report
        self.assertEqual(
            {kind: found[kind] for kind in PORTABLE}, {kind: [] if kind in left else self.state[kind] for kind in PORTABLE}
        )
        self.assertEqual({kind for kind in PORTABLE if kind in report}, set(left), report)

    def check_member(self, node):
        """The node has all state of the source. A new leader may have added a clock record."""
        found = state_of(node)
        self.assertIn(self.state["clock records"][0], found["clock records"][0])
        self.assertEqual({**found, "clock records": self.state["clock records"]}, self.state)

    def test_every_declared_kind_has_a_sample(self):
        self.assertEqual(kinds.declared(), {kind: kind in PORTABLE for kind in kinds.FIELDS})

    def test_replication_snapshot_install_and_restart(self):
        group = self.source_group(3)
        follower, late = group.followers()
        late.kill()
        leader = group.leader()
        kinds.fill(leader, self.clock)
        leader.call("HOLDFAST", "HISTORY", "PURGE")
        self.state = state_of(leader)
        group.restart(late)
        for node in (late, follower):
            hand_over(node)
            self.check_member(node)
        self.assertIn("loading the snapshot", late.log_path.read_text())
        group.kill()
        for node in group.nodes:
            node.launch()
        self.check_member(group.leader())

    def test_a_repair_is_remembered_but_not_imported(self):
        group = self.enterContext(self.group("--holdfast-self-repair", "yes", size=3))
        lost = group.followers()[0]
        lost.kill()
        shutil.rmtree(lost.directory)
        lost.launch()
        wait_for(lambda: any(" ended " in it for it in state_of(group.leader())[kinds.REPAIRS]), "the repair")
        records = state_of(group.leader())[kinds.REPAIRS]
        snapshot = self.snapshot(group.leader(), "in.rdb")
        group.kill()
        for node in group.nodes:
            node.launch()
        self.assertEqual(state_of(group.leader())[kinds.REPAIRS], records)
        self.assertEqual(state_of(self.node("--import", snapshot))[kinds.REPAIRS], [])

    def test_a_failed_index_is_remembered_but_not_imported(self):
        node = self.node("--maxmemory", "32mb")
        node.call("EVAL", "for n = 1, 4000 do redis.call('HSET', n, 'f', string.rep('x', 500)) end", 0)
        node.call("FT.CREATE", "large", "SCHEMA", *(word for n in range(40) for word in ("f", "AS", f"f{n}", "TAG")))
        wait_for(lambda: "its build failed" in node.log_path.read_text(), "the failure")
        self.assertIn("FAILED", state_of(node)[kinds.BUILDS][0])
        copy = self.node("--maxmemory", "32mb", "--import", self.snapshot(node, "in.rdb"))
        self.assertEqual((copy.call("DBSIZE"), state_of(copy)[INDEXES], state_of(copy)[kinds.BUILDS]), (4000, [], []))

    def test_backup_and_recovery(self):
        source = self.source()
        # These are in the backup's log, and the others in its base.
        define(source, "second")
        source.call("CONFIG", "SET", "lfu-log-factor", 3)
        backup = self.backup(source)
        self.state = state_of(source)
        self.check(self.node("--import", backup))
        doctor("restore", backup, "--pattern", "first:*", "--output", self.files / "some.rdb")
        self.check(self.node("--import", self.files / "some.rdb"))

    def test_imports(self):
        self.check(self.node("--import", self.snapshot(self.source(), "in.rdb")))
        for mode in ([], ["FLUSH"], ["REPLACE"]):
            node = self.node()
            self.run_job(node, "import", "in.rdb", *mode)
            self.check(node, [SETTINGS, RULES] + ([USERS, DIGESTS] if mode else []))

    def shards(self, first):
        second = self.node()
        wait_for(lambda: first.call("SHARD", "ADD", second.address, "NOREBALANCE"), "SHARD ADD")
        wait_for(lambda: first.call("SHARD", "MOVE", 0, 99, 2), "SHARD MOVE")
        wait_for(lambda: first.call("SHARD", "STATUS")["state"] == "stable", "the end of the move")
        self.assertEqual(len(second.call("CLUSTER", "SLOTS")), 2, first.call("SHARD", "STATUS"))
        return [first, second]

    def test_shard_add_backup_and_import(self):
        source = self.source()
        with self.assertRaisesRegex(RuntimeError, "index"):
            source.call("SHARD", "ADD", self.node().address)
        source.call("FT.DROPINDEX", "first")
        self.state[INDEXES] = []
        source.call("SHARD", "MODE", "STRICT")
        old = self.shards(source)
        [warning] = source.call("SHARD", "STATUS")["warnings"]
        self.check(old[1], [SETTINGS], warning.replace("different settings", SETTINGS))

        source.call("SHARD", "BACKUP", "all")
        self.check(self.node("--import", self.files / "all"))
        for mode in ([], ["FLUSH"]):
            new = self.shards(self.node())
            if mode:
                # The first attempt fails on one shard.
                new[1].call("CONFIG", "SET-LOCAL", "maxmemory", 1)
                self.assertRaisesRegex(RuntimeError, "maxmemory", new[0].call, "SHARD", "IMPORT", "all", *mode)
                new[1].call("CONFIG", "SET-LOCAL", "maxmemory", 0)
            new[0].call("SHARD", "IMPORT", "all", *mode)
            for before, after in zip(old, new, strict=True):
                self.check(after, [SETTINGS] + ([USERS, DIGESTS] if mode else []))
                streams = [[(it["key"], it["length"]) for it in node.call("CHANGES", "LIST")] for node in (before, after)]
                self.assertEqual(*streams)

    def test_replicaof_and_diff_of_servers(self):
        source, replica = self.source(), self.node()
        replica.call("REPLICAOF", "127.0.0.1", source.port)
        wait_for(lambda: replica.info()["master_link_status"] == "up", "the full sync")
        self.check(replica, [USERS, DIGESTS, SETTINGS, RULES])

        define(source, "second")
        source.call("FT.DROPINDEX", "first")
        source.call("FT.ALTER", "second", "SCHEMA", "ADD", "age", "NUMERIC")
        source.call("SET", "done", 1)
        wait_for(lambda: replica.call("EXISTS", "done"), "the stream")
        self.state = state_of(source)
        self.check(replica, [USERS, DIGESTS, SETTINGS, RULES])
        diff = ("diff", f"redis://{source.address}", f"redis://{replica.address}", "--rechecks", 0)
        report = doctor(*diff)
        for line in (f"{USERS}: second", f"{RULES}: second-log", f"{SETTINGS}: maxmemory-policy"):
            self.assertIn(f"note: {line} is only in the first", report)

        replica.call("REPLICAOF", "NO", "ONE")
        replica.call("FUNCTION", "DELETE", "first")
        replica.call("FT.ALTER", "second", "SCHEMA", "ADD", "city", "TAG")
        report = doctor(*diff, status=1)
        self.assertIn(f"! {LIBRARIES}: first is only in the first\n! {INDEXES}: second differs\n", report)

    def test_export(self):
        info = self.run_job(self.source(), "export", "out.rdb")
        losses = info["export_last_losses"]
        data = (SCRIPTS, USERS, DIGESTS, INDEXES, RULES)
        self.assertEqual(int(info["export_last_losses_count"]), sum(len(self.state[kind]) for kind in data))
        self.check(self.node("--import", self.files / "out.rdb"), [*data, SETTINGS], losses)

    def test_split_merge_and_diff_of_files(self):
        first, other = self.snapshot(self.source(), "first.rdb"), self.node()
        doctor("split", first, "--parts", 2, "--to", "rdb12", "--output-prefix", self.files / "part")
        parts = [self.files / f"part-{number}.rdb" for number in range(2)]
        for part in parts:
            self.check(self.node("--import", part))

        report = doctor("diff", first, self.snapshot(other, "empty.rdb"), status=1)
        self.assertEqual([kind for kind in PORTABLE if kind not in report], [])

        define(other, "second")
        other.call("CONFIG", "SET", "lfu-log-factor", 3)
        merged = self.files / "merged.rdb"
        doctor("merge", *parts, self.snapshot(other, "second.rdb"), "--to", "rdb12", "--output", merged)
        self.state = {kind: sorted(self.state[kind] + more) for kind, more in state_of(other).items()}
        self.check(self.node("--import", merged))
