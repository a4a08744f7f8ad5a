"""Cuts the power of a guest under writers, boots it again, and checks every acknowledged write."""

import contextlib
import itertools
import os
import random
import time

import pytest
from servers.network import online
from servers.polling import wait_for
from shipping.install.harness import run

from .disks import Disk, Power
from .load import Load, WritesLost
from .machine import ADDRESS, SLOW_TIMERS, WAIT_SECONDS_MAX, Guest, eventually

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.root]

# Seven meet each later moment with each method of the log.
_CUTS_COUNT = int(os.environ.get("HOLDFAST_POWER_CUTS", "7"))
_DISK_BYTES = 2 << 30
# XFS cannot always replay its own log over a directory block that is torn within.
_SECTOR_BYTES = {"ext4": 512, "xfs": 4096}
_WRITERS_COUNT = 6
_EXIT = "A NODE HAS EXITED"


class NodeExited(AssertionError):
    """A node has refused to start, or has crashed."""


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_power_cuts_lose_no_write(system, files, server, seed, file_system, size):
    """Three nodes have a disk each, and all lose their power in the same moment."""
    _Trial(Guest(system, files), server, seed, file_system, size).run(["direct", "fdatasync"])


def test_power_cuts_catch_a_missing_fsync(request, system, files, seed):
    with online():
        server = request.getfixturevalue("mutant_server")
    trial = _Trial(Guest(system, files), server, seed, "ext4", 1, "HOLDFAST_MUTANT=no-fsync")
    # Direct writes need no fsync.
    with pytest.raises((WritesLost, NodeExited)) as caught:
        trial.run(["fdatasync"])
    # A node that notices the loss refuses to start.
    assert caught.type is WritesLost or "the log failed while opening" in str(caught.value)


class _Trial:
    def __init__(self, guest, server, seed, file_system, size, variables=""):
        self._guest, self._file_system, self._variables = guest, file_system, variables
        self._random, self._load = random.Random(seed), Load()
        self._addresses = [(ADDRESS, 7001 + index) for index in range(size)]
        self._disks = [self._new_disk(guest.files / f"data{index}.img") for index in range(size)]
        guest.add_program(server, "holdfast")

    def _new_disk(self, image):
        image.touch()
        os.truncate(image, _DISK_BYTES)
        run(*self._guest.system.program(f"usr/sbin/mkfs.{self._file_system}"), "-q", image)
        return Disk(image, self._random.getrandbits(32), _SECTOR_BYTES[self._file_system])

    def run(self, methods):
        later = itertools.cycle([self._in_a_snapshot, self._in_the_start, self._under_load])
        moments = [self._after_the_first_reply, *itertools.islice(later, _CUTS_COUNT - 1)]
        for moment, method in zip(moments, itertools.cycle(methods)):
            with self._booted(method) as power, contextlib.ExitStack() as writers:
                moment(writers)
                power.cut()
                # The guest runs on without its disks, so a reply that has not waited for its flush still arrives.
                time.sleep(0.5)
            dropped = sum(disk.dropped_sectors_count for disk in self._disks)
            print(f"cut{moment.__name__.replace('_', ' ')}, with {method}: {dropped} sectors dropped so far", flush=True)
        with self._booted(methods[0]):
            self._check()
        assert dropped > 0

    def _after_the_first_reply(self, writers):
        self._start_writers(writers)
        self._await(lambda: self._load.acknowledged, "the first reply")

    def _under_load(self, writers):
        self._start_writers(writers)
        self._load.await_progress(self._random.randrange(200, 1000))

    def _in_a_snapshot(self, writers):
        self._under_load(writers)
        for address in self._addresses:
            self._load.call(address, "BGSAVE")
        time.sleep(self._random.uniform(0, 0.3))

    def _in_the_start(self, _):
        self._await(lambda: "INFO" in self._guest.console(), "the server log begins")
        time.sleep(self._random.uniform(0, 0.3))

    def _start_writers(self, writers):
        self._check()
        writers.enter_context(self._load.running(self._addresses * (_WRITERS_COUNT // len(self._addresses)), 0))

    def _check(self):
        for address in self._addresses:
            eventually(lambda address=address: self._serves(address), f"{address} serves")
        self._load.check(self._addresses)

    def _serves(self, address):
        self._assert_no_exit()
        with self._load.client(address) as client:
            return client.get("nothing") is None

    def _await(self, probe, what):
        wait_for(lambda: self._assert_no_exit() or probe(), what, WAIT_SECONDS_MAX, pause_seconds=0.02)

    def _assert_no_exit(self):
        if _EXIT in (console := self._guest.console()):
            raise NodeExited(console)

    @contextlib.contextmanager
    def _booted(self, method):
        script = self._guest.shared / "start"
        script.write_text(self._start_script(method))
        script.chmod(0o755)
        power = Power()
        with contextlib.ExitStack() as stack:
            disks = [stack.enter_context(disk.attached(power)) for disk in self._disks]
            stack.enter_context(self._guest.powered("/mnt/start", disks))
            yield power

    def _start_script(self, method):
        """The guest's first process."""
        options = f"--bind 0.0.0.0 --protected-mode no --wal-method {method} --wal-segment-bytes 1mb"
        if len(self._addresses) > 1:
            members = " ".join(f"{number}=127.0.0.1:{port}" for number, (_, port) in enumerate(self._addresses, 1))
            options += f" --init --cluster '{members}' --cluster-secret between-the-three-nodes --node-id $number --holdfast-self-repair no"
            options += "".join(f" --holdfast-{name} {value}" for name, value in SLOW_TIMERS.items())
        return f"""#!/bin/sh
            export PATH=/usr/sbin:/usr/bin {self._variables}
            mount -t proc proc /proc; mount -t sysfs sys /sys; modprobe {self._file_system}
            number=0
            for disk in /dev/vd[c-z]; do
                number=$((number + 1)); mkdir /data$number
                (mount -t {self._file_system} $disk /data$number && mkdir -p /data$number/node && sync &&
                    /mnt/holdfast --dir /data$number/node --port 700$number {options}; echo {_EXIT}) &
            done
            exec sleep infinity
        """
