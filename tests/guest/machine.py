"""A running guest. Its only link is a tap device in the test's own network namespace, which has no route out."""

import contextlib
import subprocess
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from servers.children import spawned
from servers.polling import wait_for
from servers.wire import WireError
from shipping.install.engine import GATEWAY
from shipping.install.harness import NOT_READY, run

from .system import System

ADDRESS = GATEWAY.removesuffix(".1") + ".2"
# Only catches a hang: emulation is slow, and slower on a busy machine.
WAIT_SECONDS_MAX = 900
# The manual's values for a round trip of 1 s.
SLOW_TIMERS = {"heartbeat-interval-ms": 600, "election-timeout-ms": 4000, "leader-wait-ms": 20000}
_TAP = "guest0"
# qemu can abort if one core maps a device while another runs, so the second core starts after the drivers.
_KERNEL_OPTIONS = "console=ttyS0 quiet panic=-1 maxcpus=1 mitigations=off no_timer_check tsc=reliable clocksource=tsc net.ifnames=0"
_QEMU_OPTIONS = (
    "-accel tcg -cpu Westmere -smp 2 -m 4G -nodefaults -display none -no-reboot -serial stdio"
    f" -netdev tap,id=link,ifname={_TAP},script=no,downscript=no -device virtio-net-pci,netdev=link,romfile="
)
_SSH_OPTIONS = (
    "BatchMode=yes StrictHostKeyChecking=no UserKnownHostsFile=/dev/null LogLevel=error ConnectTimeout=60"
    " ControlMaster=auto ControlPersist=yes ControlPath=ssh"
)
_CONSOLE_CHARACTERS_SHOWN = 6000


def eventually(probe: Callable[[], object], what: str) -> object:
    return wait_for(probe, what, WAIT_SECONDS_MAX, tolerated=(*NOT_READY, WireError), pause_seconds=1)


@contextlib.contextmanager
def link() -> Iterator[None]:
    """The host's end, at `GATEWAY`."""
    assert not run("ip", "route", "show", "default"), "a guest needs a network namespace without a route out"
    script = f"tuntap add dev {_TAP} mode tap\naddress add {GATEWAY}/24 dev {_TAP}\nlink set {_TAP} up\n"
    run("ip", "-batch", "-", input=script)
    try:
        yield
    finally:
        run("ip", "link", "delete", _TAP)


class Guest:
    """The guest sees a copy of `shared` at /mnt. What it writes to its root file system ends with each boot."""

    def __init__(self, system: System, files: Path) -> None:
        self.system, self.files, self.shared = system, files, files / "shared"
        self.shared.mkdir()

    def add_program(self, program: str | Path, path: str) -> None:
        (self.shared / path).parent.mkdir(parents=True, exist_ok=True)
        run("strip", "-o", self.shared / path, program)

    @contextlib.contextmanager
    def powered(self, first: str = "/sbin/init", disks: Sequence[str] = ()) -> Iterator[None]:
        """Boots into the program `first`, with the `disks` from /dev/vdc on. The end of the block kills qemu."""
        system, shared = self.system, self.files / "shared.img"
        run("mkfs.ext4", "-q", "-F", "-O", "^has_journal", "-d", self.shared, shared, "2G")
        command = [*system.program("usr/bin/qemu-system-x86_64"), *_QEMU_OPTIONS.split()]
        command += ["-L", system.root / "usr/share/qemu", "-L", system.root / "usr/share/seabios"]
        command += ["-kernel", system.kernel, "-initrd", system.initrd]
        command += ["-append", f"{_KERNEL_OPTIONS} address={ADDRESS}/24 first={first}"]
        for disk in (f"{system.disk},snapshot=on", f"{shared},readonly=on", *disks):
            command += ["-drive", f"if=virtio,format=raw,file={disk}"]
        with (
            (self.files / "console.log").open("wb") as console,
            spawned(command, cwd=self.files, stdin=subprocess.DEVNULL, stdout=console, stderr=console) as self._qemu,
        ):
            try:
                yield
            except BaseException:
                print((self.files / "console.log").read_text(errors="replace")[-_CONSOLE_CHARACTERS_SHOWN:])
                raise

    def console(self) -> str:
        """Fails if qemu has ended."""
        text = (self.files / "console.log").read_text(errors="replace")
        assert self._qemu.poll() is None, f"qemu has ended:\n{text[-_CONSOLE_CHARACTERS_SHOWN:]}"
        return text

    def await_login(self) -> None:
        def logs_in() -> bool:
            self.console()
            return self.attempt("true").returncode == 0

        eventually(logs_in, "the guest boots")

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs a script as root inside. `stdout` has both streams."""
        return self._ssh("exec bash -eo pipefail -c \"$(cat)\" 2>&1", input=script)

    def run(self, script: str) -> str:
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}\nended with {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def forward(self, port: int) -> None:
        """Connects this port of the host's loopback address to the same one of the guest's."""
        self._ssh("-O", "forward", "-L", f"127.0.0.1:{port}:127.0.0.1:{port}").check_returncode()

    def _ssh(self, *arguments: str, **options: object) -> subprocess.CompletedProcess[str]:
        settings = [f"-o{option}" for option in _SSH_OPTIONS.split()]
        command = ["ssh", "-F", "/dev/null", "-i", self.system.key, *settings, f"root@{ADDRESS}", *arguments]
        return subprocess.run(command, cwd=self.files, capture_output=True, text=True, check=False, **options)
