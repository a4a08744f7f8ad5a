"""The history on a small disk: how much it keeps, what it predicts, and how it holds the source of a restore."""

import json
import os
import re
import shutil
import subprocess

import pytest
import redis
from recovery import doctor
from servers import Server, flavour_of
from servers.polling import wait_for
from servers.saving import save

pytestmark = pytest.mark.root

MIB = 1 << 20
DISK_BYTES = 96 * MIB
WARNING = "may push this moment out of the history"


class Window:
    """A node whose data is on a small disk at `disk`."""

    def __init__(self, binary, disk, stack):
        self.binary, self.disk, self.data, self.stack = binary, disk, disk / "data", stack

    def start(self, *options):
        self.mount("-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", self.disk)
        self.data.mkdir()
        extra = ("--wal-segment-bytes", "1mb", *options)
        self.server = self.stack.enter_context(Server(flavour_of(self.binary), extra=extra, directory=self.data))
        self.client = self.stack.enter_context(redis.Redis("127.0.0.1", self.server.port))

    def mount(self, *words):
        words[-1].mkdir()
        subprocess.run(["mount", *words], check=True)
        # Lazily, because the server log stays open for the report of a failure.
        self.stack.callback(subprocess.run, ["umount", "--lazy", words[-1]], check=True)

    def info(self, name):
        return self.client.info("persistence")[f"history_{name}"]

    def free_bytes(self):
        return shutil.disk_usage(self.disk).free

    def write(self, rounds_count):
        """Each round replaces all data, 2 MiB that do not compress, and takes a snapshot."""
        for _ in range(rounds_count):
            self.client.mset({f"key:{number}": os.urandom(MIB // 8) for number in range(16)})
            save(self.server)
            # The archiver has a low priority, and the disk is too small for a backlog.
            wait_for(lambda: self.info("state") != "on" or self.is_archived(), "the archiver")

    def is_archived(self):
        """Whether the purged log is archived, but for the entries of a few segments."""
        names = [path.name for path in self.data.glob("history/*/*-*.seg.zst")]
        last_index = max((int(name.split("-")[1][:20]) for name in names), default=self.info("gapless_from_index"))
        return bool(self.client.info("persistence")["log_purged_index"] - last_index < 20)

    def restore(self, index, *options):
        # The newest state would be refused.
        self.client.incr("restores")
        url = f"redis://127.0.0.1:{self.server.port}"
        return doctor.run("restore", self.data, "--to-index", index, "--into", url, "--replace", "--json", *options)

    def hold(self):
        """Restores the state of a moment ago, and returns its index."""
        wait_for(lambda: self.info("bases"), "a base")
        index = int(self.info("latest_index"))
        assert WARNING not in self.restore(index).stderr
        wait_for(lambda: self.info("holds") == 1, "the hold")
        return index

    def expect_warning(self, reason, index=None):
        done = self.restore(index or self.info("latest_index"))
        for text in (done.stderr, " ".join(json.loads(done.stdout)["notes"])):
            assert re.search(f"{WARNING}.*{reason}", text)


@pytest.fixture
def window(server, files, stack):
    return Window(server, files / "disk", stack)


def test_the_history_fills_the_free_space_mostly_with_log_and_says_that_it_is_short(window):
    window.start()
    window.write(5)
    wait_for(lambda: window.info("outlook") == "will-be-short", "the forecast")
    assert window.info("needed_bytes") > DISK_BYTES
    assert window.info("forecast_seconds") < 86400
    window.write(35)
    wait_for(lambda: window.info("outlook") == "short", "a short history")
    wait_for(lambda: window.free_bytes() + window.info("bytes") - window.info("bytes_max") > 0.14 * DISK_BYTES, "the limit")
    # The last round may have taken the history past that limit, and only later writes make it give way.
    wait_for(lambda: window.free_bytes() > 0.14 * DISK_BYTES or window.write(1), "free space")
    assert window.info("bytes") > DISK_BYTES / 3
    assert window.info("base_bytes") < 0.4 * window.info("bytes")
    window.restore((window.info("gapless_from_index") + window.info("latest_index")) // 2, "--dry-run")
    window.client.config_set("holdfast-history-seconds", 1)
    wait_for(lambda: window.info("outlook") == "met", "the target to be met")
    window.client.config_set("holdfast-history-seconds", 0)
    wait_for(lambda: window.info("outlook") == "no-target", "the target to be gone")


def test_the_source_of_a_restore_outlives_the_size_limit_and_a_restart_until_the_hold_ends(window):
    window.start("--holdfast-history-bytes-max", "7mb")
    window.write(4)
    value = window.client.get("key:0")
    window.restore(window.info("latest_index"), "--dry-run")
    assert list(window.data.glob("history/*/hold-*")) == []
    index = window.hold()
    window.server.kill()
    window.server.start()
    window.write(6)
    wait_for(lambda: window.info("bytes") > 14 * MIB, "the history to grow")
    window.restore(index)
    assert window.client.get("key:0") == value
    window.server.kill()
    # A hold's name ends with the time of its grant, and it lasts an hour.
    for hold in list(window.data.glob("history/*/hold-*")):
        name, granted_ms = hold.name.rsplit("-", 1)
        hold.rename(hold.with_name(f"{name}-{int(granted_ms) - 3_600_000}"))
    window.server.start()
    wait_for(lambda: window.info("bytes") <= 7 * MIB and window.info("holds") == 0, "the history to shrink")


def test_a_hold_gives_way_to_writes_and_to_a_purge(window):
    window.start()
    window.write(2)
    index = window.hold()
    window.write(50)
    wait_for(lambda: window.info("holds") == 0 and window.info("earliest_index") > index, "the hold to yield")
    window.client.config_set("holdfast-history-bytes-max", "30mb")
    wait_for(lambda: window.free_bytes() > 20 * MIB, "free space")
    index = window.hold()
    window.client.execute_command("HOLDFAST HISTORY PURGE")
    assert window.info("holds") == 0
    assert window.info("earliest_index") > index


def test_a_restore_warns_if_its_source_may_not_be_kept(window):
    window.start("--holdfast-history-bytes-max", "1mb")
    window.write(4)
    index = window.client.info("all")["raft_committed_index"]
    # Only the snapshot after this is small enough to become a base.
    window.client.flushall()
    window.client.set("small", 1)
    save(window.server)
    wait_for(lambda: window.info("bases"), "a base")
    window.expect_warning("no base snapshot", index)
    view = window.disk / "view"
    window.mount("--bind", "-o", "ro", window.data, view)
    window.data = view
    window.expect_warning("cannot be written")
    window.client.config_set("holdfast-history-seconds", 0)
    wait_for(lambda: not (window.data / "history").exists(), "the history's removal")
    window.expect_warning("keeps no history")
