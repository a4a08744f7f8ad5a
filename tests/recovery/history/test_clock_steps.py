"""Times mean wall time after the system clock has stepped. It needs Debian's libfaketime."""

import json
import subprocess
import time
from pathlib import Path

import pytest
from recovery import doctor
from servers import web
from servers.children import spawned
from servers.clock import SteppingClock
from servers.group import Group
from servers.polling import wait_for
from servers.saving import save

STEP_SECONDS = 500
# More than the error that a clock record may have.
MARGIN_SECONDS = 0.05


class SteppingCluster(Group):
    """Three nodes that share a wall clock, which can be set."""

    def __init__(self, binary: str) -> None:
        super().__init__(binary)
        for node in self.nodes:
            node.environment |= SteppingClock(self.directory).environment()
            node.enable_http()

    def set_clock(self, offset_seconds: int) -> None:
        """Steps the clock to this offset from the true time."""
        SteppingClock(self.directory).set(offset_seconds)

    def write(self, *words: object) -> None:
        """Sends a command that is safe to repeat after an election."""
        wait_for(lambda: [self.leader().call(*words)], words[0])

    def add_key(self, key: str) -> int:
        """Writes a new key, and returns a true time at which it was the newest."""
        self.write("SET", key, 1, "NX")
        time.sleep(MARGIN_SECONDS)
        time_ms = time.time_ns() // 1_000_000
        time.sleep(MARGIN_SECONDS)
        return time_ms

    def has_logged_true_time(self) -> bool:
        """Whether the newest entry has the corrected time."""
        latest_ms = int(self.leader().info()["history_latest_time_ms"])
        return abs(latest_ms / 1000 - time.time()) < STEP_SECONDS / 2


@pytest.mark.parametrize("offset_seconds", [-STEP_SECONDS, STEP_SECONDS], ids=["slow", "fast"])
def test_true_times_restore_and_ambiguous_ones_are_refused(server, stack, offset_seconds):
    cluster = SteppingCluster(server)
    cluster.set_clock(offset_seconds)
    times_ms = write_across_a_step(stack.enter_context(cluster))
    data, backup = cluster.leader().directory, cluster.directory / "backup"
    doctor.run("backup", data, "--to", backup)
    for source in (data, backup):
        check_times_after_the_step(source, times_ms)
        # By a fast clock, the first key was written after that time too.
        changes = doctor.history(source, "--since", times_ms["saved"])
        assert changes[0]["keys"] == ["early" if offset_seconds > 0 else "failover"], changes
        # A slow clock skipped the true time, and a fast one shows its own time twice.
        check_is_ambiguous(source, times_ms["early"] + max(offset_seconds, 0) * 1000)
    check_status_page(cluster)


def write_across_a_step(cluster: SteppingCluster) -> dict[str, int]:
    """Adds a key after each event, and returns their times."""
    times_ms = {key: cluster.add_key(key) for key in ("early", "before")}
    cluster.set_clock(0)
    wait_for(cluster.has_logged_true_time, "the clock record")
    times_ms["stepped"] = cluster.add_key("stepped")
    for node in cluster.nodes:
        save(node)
    times_ms["saved"] = cluster.add_key("saved")
    cluster.leader().kill()
    times_ms["failover"] = cluster.add_key("failover")
    cluster.kill()
    cluster.start()
    times_ms["restarted"] = cluster.add_key("restarted")
    cluster.write("FLUSHALL")
    times_ms["flushed"] = cluster.add_key("flushed")
    cluster.write("FLUSHALL")
    return times_ms


def check_times_after_the_step(source: Path, times_ms: dict[str, int]) -> None:
    """Checks `restore`, `history` and `check` against the true times."""
    keys = list(times_ms)
    for key in ("stepped", "saved", "failover", "restarted"):
        at = keys.index(key)
        since_ms, until_ms = times_ms[keys[at - 1]], times_ms[key]
        assert doctor.report("restore", source, "--to-time", until_ms)["keys"] == at + 1, key
        change = doctor.history(source, "--since", since_ms, "--until", until_ms)[-1]
        assert change["keys"] == [key] and since_ms < change["time_ms"] < until_ms, (change, times_ms)
    restored = doctor.report("restore", source, "--before-flush", "--to-time", times_ms["flushed"])
    assert restored["keys"] == keys.index("flushed"), restored
    latest_ms = doctor.report("check", source)["restorable"]["latest"]["time_ms"]
    assert times_ms["flushed"] < latest_ms < (time.time() + MARGIN_SECONDS) * 1000, latest_ms


def check_status_page(cluster: SteppingCluster) -> None:
    """A history that begins after the step, and a backup that ends after it, show the true time."""
    node, began_ms = cluster.leader(), (time.time() - MARGIN_SECONDS) * 1000
    cluster.write("HOLDFAST", "HISTORY", "PURGE")
    cluster.add_key("backed up")

    def shows_now() -> bool:
        status = json.loads(web.fetch(node.http_port, "/status.json").text)
        history, backup = status["report"]["history"], status["backup"] or {}
        times_ms = (history["earliest_ms"], history["gapless_from_ms"], backup.get("latest_ms"))
        return all(began_ms <= (time_ms or 0) <= time.time() * 1000 for time_ms in times_ms)

    command = [doctor.program(), "backup", node.directory, "--to", cluster.directory / "followed", "--follow"]
    with spawned(command, stderr=subprocess.DEVNULL):
        wait_for(shows_now, "the true time on the status page")


def check_is_ambiguous(source: Path, time_ms: int) -> None:
    """The refusal must offer the index of the first key."""
    index = doctor.history(source, "early")[0]["index"]
    done = doctor.run("restore", source, "--to-time", time_ms, status=range(1, 256))
    assert "ambiguous" in done.stderr and f"index {index} (" in done.stderr, done
