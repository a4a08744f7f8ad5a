"""The history on a small disk: how much it keeps, what it predicts, and how it holds the source of a restore.

    python3 tests/window [--server PATH]

It mounts its disks in a private namespace, and needs redis-py and unshare.
"""

import argparse
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest
from typing import Any

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(1, str(TESTS))

import redis
from servers import Server, doctor_program, flavour_of, target_directory
from servers.polling import wait_for

MIB = 1 << 20
DISK_BYTES = 96 * MIB
WARNING = "may push this moment out of the history"


class Window(unittest.TestCase):
    def start(self, *options: str) -> None:
        self.disk = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", self.disk], check=True)
        self.addCleanup(subprocess.run, ["umount", self.disk], check=True)
        self.data = self.disk / "data"
        self.data.mkdir()
        extra = ("--wal-segment-bytes", "1mb", *options)
        self.server = self.enterContext(Server(flavour_of(OPTIONS.server), extra=extra, directory=self.data))
        self.client = self.enterContext(redis.Redis("127.0.0.1", self.server.port))

    def info(self, name: str) -> Any:
        return self.client.info("persistence")[f"history_{name}"]

    def write(self, rounds_count: int) -> None:
        """Each round replaces all data, 2 MiB that do not compress, and takes a snapshot."""
        for _ in range(rounds_count):
            self.client.mset({f"key:{number}": os.urandom(MIB // 8) for number in range(16)})
            self.client.save()
            # The archiver has a low priority, and the disk is too small for a backlog.
            wait_for(lambda: self.info("state") != "on" or self.is_archived(), "the archiver")

    def is_archived(self) -> bool:
        """Whether the purged log is archived, but for the entries of a few segments."""
        names = [path.name for path in self.data.glob("history/*/*-*.seg.zst")]
        last_index = max((int(name.split("-")[1][:20]) for name in names), default=self.info("gapless_from_index"))
        return bool(self.client.info("persistence")["log_purged_index"] - last_index < 20)

    def restore(self, index: int, *options: str) -> subprocess.CompletedProcess[str]:
        url = f"redis://127.0.0.1:{self.server.port}"
        command = [DOCTOR, "restore", self.data, "--to-index", str(index), "--into", url, "--replace", "--json", *options]
        return subprocess.run(command, check=True, capture_output=True, text=True, timeout=120)

    def hold(self) -> int:
        """Restores the current state, and returns its index."""
        wait_for(lambda: self.info("bases"), "a base")
        index = int(self.info("latest_index"))
        self.assertNotIn(WARNING, self.restore(index).stderr)
        wait_for(lambda: self.info("holds") == 1, "the hold")
        return index

    def expect_warning(self, reason: str) -> None:
        done = self.restore(self.info("latest_index"))
        for text in (done.stderr, " ".join(json.loads(done.stdout)["notes"])):
            self.assertRegex(text, f"{WARNING}.*{reason}")

    def test_the_history_fills_the_free_space_mostly_with_log_and_says_that_it_is_short(self) -> None:
        self.start()
        self.write(5)
        wait_for(lambda: self.info("outlook") == "will-be-short", "the forecast")
        self.assertGreater(self.info("needed_bytes"), DISK_BYTES)
        self.assertLess(self.info("forecast_seconds"), 86400)
        self.write(35)
        wait_for(lambda: self.info("outlook") == "short", "a short history")
        wait_for(lambda: shutil.disk_usage(self.disk).free > 0.14 * DISK_BYTES, "free space")
        self.assertGreater(self.info("bytes"), DISK_BYTES / 3)
        self.assertLess(self.info("base_bytes"), 0.4 * self.info("bytes"))
        self.restore((self.info("gapless_from_index") + self.info("latest_index")) // 2, "--dry-run")
        self.client.config_set("holdfast-history-seconds", 1)
        wait_for(lambda: self.info("outlook") == "met", "the target to be met")
        self.client.config_set("holdfast-history-seconds", 0)
        wait_for(lambda: self.info("outlook") == "no-target", "the target to be gone")

    def test_the_source_of_a_restore_outlives_the_size_limit_and_a_restart_until_the_hold_ends(self) -> None:
        self.start("--holdfast-history-bytes-max", "7mb")
        self.write(4)
        value = self.client.get("key:0")
        self.restore(self.info("latest_index"), "--dry-run")
        self.assertEqual(list(self.data.glob("history/*/hold-*")), [])
        index = self.hold()
        self.server.kill()
        self.server.start()
        self.write(6)
        wait_for(lambda: self.info("bytes") > 14 * MIB, "the history to grow")
        self.restore(index)
        self.assertEqual(self.client.get("key:0"), value)
        self.client.config_set("holdfast-history-hold-seconds", 1)
        wait_for(lambda: self.info("bytes") <= 7 * MIB and self.info("holds") == 0, "the history to shrink")

    def test_a_hold_gives_way_to_writes_and_to_a_purge(self) -> None:
        self.start()
        self.write(2)
        index = self.hold()
        self.write(50)
        wait_for(lambda: self.info("holds") == 0 and self.info("earliest_index") > index, "the hold to yield")
        self.client.config_set("holdfast-history-bytes-max", "30mb")
        wait_for(lambda: shutil.disk_usage(self.disk).free > 20 * MIB, "free space")
        index = self.hold()
        self.client.execute_command("HOLDFAST HISTORY PURGE")
        self.assertEqual(self.info("holds"), 0)
        self.assertGreater(self.info("earliest_index"), index)

    def test_a_restore_warns_if_its_source_may_not_be_kept(self) -> None:
        self.start("--holdfast-history-hold-seconds", "0")
        self.write(1)
        wait_for(lambda: self.info("bases"), "a base")
        self.expect_warning("holdfast-history-hold-seconds is 0")
        view = self.disk / "view"
        view.mkdir()
        subprocess.run(["mount", "--bind", "-o", "ro", self.data, view], check=True)
        self.addCleanup(subprocess.run, ["umount", view], check=True)
        self.data = view
        self.expect_warning("cannot be written")
        self.client.config_set("holdfast-history-seconds", 0)
        wait_for(lambda: not (self.data / "history").exists(), "the history's removal")
        self.expect_warning("keeps no history")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    OPTIONS, rest = parser.parse_known_args()
    if not OPTIONS.in_namespace:
        user = ["--map-root-user"] if os.geteuid() else []
        os.execvp("unshare", ["unshare", "--mount", *user, *sys.orig_argv, "--in-namespace"])
    DOCTOR = doctor_program()
    unittest.main(argv=[sys.argv[0], *rest])
