"""Checks the manual: runs its commands against real nodes, and checks its links and its command table.

    python3 tests/docs [--server PATH] [--only TEXT] [--write-commands]

Needs redis-cli, redis-benchmark, redis-server, redis-py, openssl, curl, weed, ip, unshare, pip and npm.
Each page runs in its own network, mount and process namespaces, which takes root or unprivileged user namespaces.
docs/contributing.md says how to write a runnable block.
"""

import argparse
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[1:1] = [str(TESTS), str(TESTS / "failover")]

import command_table
import links
import packages
from pages import DEPLOYMENTS, ROOT, Failure, all_pages, steps_of
from servers.pinned import install_pinned
from transcript import Programs, run_steps

README_BYTES_MAX = 8000
PAGES_AT_ONCE = 2

# These fail if they have nothing to run, as does every runbook.
MUST_RUN = [ROOT / "README.md", ROOT / "docs" / "getting-started.md"]
RUNBOOKS = ROOT / "docs" / "runbooks"
RUNBOOK_NAMES = ["dead-node.md", "lost-quorum.md", "lost-cluster.md", "lost-shard.md", "damaged-disk.md", "full-disk.md"]


def check_readme_size() -> None:
    size = (ROOT / "README.md").stat().st_size
    if size >= README_BYTES_MAX:
        raise Failure(f"README.md has {size} bytes; keep it under {README_BYTES_MAX}")


def run_page(page: Path, programs: Programs, deployment: str | None = None) -> None:
    steps = [step for step in steps_of(page) if step.deployment in (None, deployment)]
    if not any(step.expected for step in steps if step.page == page):
        raise Failure("the page has no runnable block with output to check")
    run_steps(steps, programs)


def runnable_pages() -> list[Path]:
    required = {*MUST_RUN, *RUNBOOKS.glob("*.md"), *(RUNBOOKS / name for name in RUNBOOK_NAMES)}
    return sorted(required | {page for page in all_pages() if steps_of(page)})


def attempt(name: str, check: Callable[[], None]) -> bool:
    began = time.monotonic()
    try:
        check()
    except (Failure, OSError) as error:
        print(f"FAILED {name}\n{error}\n", flush=True)
        return False
    print(f"ok     {name} ({time.monotonic() - began:.1f} s)", flush=True)
    return True


def main() -> int:
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--server", type=Path, default=target / "release" / "holdfast")
    parser.add_argument("--only", default="", help="run only the checks whose name contains this text")
    parser.add_argument("--write-commands", action="store_true", help="regenerate the tables of docs/commands.md")
    options = parser.parse_args()

    server = options.server.resolve()
    if not os.access(server, os.X_OK):
        parser.error(f"no server at {server}: build it, or name it with --server")
    if options.write_commands:
        return 0 if attempt("write docs/commands.md", partial(command_table.write, server)) else 1
    doctor = Path(os.environ.get("HOLDFAST_DOCTOR") or server.with_name("holdfast-doctor")).resolve()
    if not os.access(doctor, os.X_OK):
        parser.error(f"no doctor at {doctor}: build it, or name it in HOLDFAST_DOCTOR")

    checks: dict[str, Callable[[], None]] = {
        "size of the README": check_readme_size,
        "links": links.check,
        "command table": partial(command_table.check, server),
    }
    for page in runnable_pages():
        name, run = str(page.relative_to(ROOT)), partial(run_page, page, Programs(server, doctor))
        if any(step.deployment for step in steps_of(page)):
            checks |= {f"{name} on {deployment}": partial(run, deployment) for deployment in DEPLOYMENTS}
        else:
            checks[name] = run
    checks = {name: check for name, check in checks.items() if options.only in name}
    if not checks:
        parser.error(f"no check has {options.only!r} in its name")
    # Installed here, because the pages have private networks.
    places = (packages.install().resolve(), install_pinned("docs", TESTS / "docs"))
    os.environ["PINNED_PYTHON_PACKAGES"] = os.pathsep.join(str(place / "python") for place in places)
    with ThreadPoolExecutor(PAGES_AT_ONCE) as pool:
        passed = list(pool.map(attempt, checks.keys(), checks.values()))
    print(f"{sum(passed)} of {len(passed)} checks passed")
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
