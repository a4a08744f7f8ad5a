"""Runs the commands of each page against real nodes. docs/contributing.md says how to write a runnable block.

Each page runs in its own network, mount and process namespaces, which takes root or unprivileged user namespaces.
"""

import os
from pathlib import Path

import pytest
from cluster.workers import packages
from servers import target_directory
from servers.pinned import install_pinned

from .pages import DEPLOYMENTS, ROOT, all_pages, steps_of
from .transcript import Programs, run_steps

# These fail if they have nothing to run, as does every runbook.
MUST_RUN = [ROOT / "README.md", *(ROOT / "docs" / name for name in ("getting-started.md", "ledger.md", "ledger-finance.md", "ledger-operations.md", "production.md"))]
RUNBOOKS = ROOT / "docs" / "runbooks"
RUNBOOK_NAMES = ["lost-disk.md", "lost-shard.md", "full-disk.md"]
# Go programs use Debian's packages.
GO_CACHE = target_directory().resolve() / "proof" / "go-cache"
GO_ENVIRONMENT = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOCACHE": str(GO_CACHE)}


def runs():
    required = {*MUST_RUN, *RUNBOOKS.glob("*.md"), *(RUNBOOKS / name for name in RUNBOOK_NAMES)}
    for page in sorted(required | set(filter(steps_of, all_pages()))):
        name = str(page.relative_to(ROOT))
        if page.exists() and any(step.deployment for step in steps_of(page)):
            yield from (pytest.param(page, deployment, id=f"{name} on {deployment}") for deployment in DEPLOYMENTS)
        else:
            yield pytest.param(page, None, id=name)


@pytest.mark.parametrize(("page", "deployment"), list(runs()))
def test_commands_print_what_the_page_shows(page, deployment, server, doctor, monkeypatch):
    clients = packages.install()
    places = (clients, install_pinned("docs", Path(__file__).parent))
    monkeypatch.setenv("PINNED_PYTHON_PACKAGES", os.pathsep.join(str(place / "python") for place in places))
    monkeypatch.setenv("NODE_PATH", str(clients / "node_modules"))
    for name, value in GO_ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    steps = [step for step in steps_of(page) if step.deployment in (None, deployment)]
    assert any(step.expected for step in steps if step.page == page), "the page has no runnable block with output to check"
    run_steps(steps, Programs(Path(server), doctor))
