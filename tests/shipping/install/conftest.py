"""Checks the ways to install Holdfast: crates, the tarball, the Debian package and the container files.

    cargo xtask package [--binaries SERVER DOCTOR]
    python3 tests/install [--packages DIRECTORY] [--only NAME] [--server PATH]

Needs root, git, curl, ip, strace, man, lintian, logrotate, systemd-analyze, helm, promtool, redis-py and PyYAML.
Whatever is installed or started is in private mount, network and process namespaces, so the machine stays as it is.
`--only systemd` boots the Debian package under a real systemd, and installs debootstrap for that.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))

import chart
import commits
import containers
import crates
import packages
import releases
import services
from harness import ROOT, run

# These need the machine's network, for the index of crates.
WITH_CARGO = {
    "cargo-package": crates.check_packaged_crates,
    "cargo-install": crates.check_install_from_git,
    "commit": commits.check_commits,
}
ISOLATED = {
    "tarball": packages.check_tarball,
    "deb": packages.check_deb,
    "lintian": packages.check_lintian,
    "compose": containers.check_compose,
    "kubernetes": containers.check_kubernetes,
    "chart": chart.check_chart,
    "helm": releases.check_helm,
    "control-plane": releases.check_manifest,
}
# These install a system from the network, and boot it in a container.
BOOTED = {"systemd": services.check_services}
# These need more programs, and run only with --only.
LONG = {"helm", "control-plane", *BOOTED}
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
SECONDS_MAX = 600
CHECKS_AT_ONCE = 2


def attempt(name, directory, server):
    """Runs one check in a process of its own, whose end takes its servers and mounts along."""
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="holdfast-install-") as scratch:
        command = [sys.executable, "-B", Path(__file__).resolve(), "--packages", directory, "--only", name]
        command += ["--server", server.resolve()] if server else []
        command = [*(UNSHARE if name in ISOLATED else []), *command, "--scratch", scratch]
        has_passed = subprocess.run(command, timeout=None if name in LONG else SECONDS_MAX, check=False).returncode == 0
    print(f"{'ok    ' if has_passed else 'FAILED'} {name} ({time.monotonic() - began:.1f} s)", flush=True)
    return has_passed


def check(name, directory, server, scratch):
    if name in WITH_CARGO:
        WITH_CARGO[name](scratch)
        return
    if name in BOOTED:
        BOOTED[name](directory, server, scratch)
        return
    assert os.getpid() == 1, "this check changes the system, and runs only in namespaces of its own"
    run("ip", "link", "set", "lo", "up")
    try:
        ISOLATED[name](directory, scratch)
    except BaseException:
        for log in sorted(scratch.glob("*.log")):
            print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-30:], sep="\n", file=sys.stderr)
        raise


def main():
    names = [*WITH_CARGO, *ISOLATED, *BOOTED]
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--packages", type=Path, default=target / "packages")
    parser.add_argument("--only", choices=names, action="append")
    parser.add_argument("--server", type=Path, help="for systemd: run this server, and the doctor beside it, in place of the packaged ones")
    parser.add_argument("--scratch", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.scratch:
        check(options.only[0], options.packages, options.server, options.scratch)
        return 0
    chosen = options.only or [name for name in names if name not in LONG]
    with ThreadPoolExecutor(CHECKS_AT_ONCE) as pool:
        passed = list(pool.map(lambda name: attempt(name, options.packages.resolve(), options.server), chosen))
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
