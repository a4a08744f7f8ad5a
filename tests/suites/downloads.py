"""Fills the caches of the suites that use other projects' packages. Inside their namespaces they cannot download."""

import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from compat.redis_py import package as redis_py
from compat.tcl import suite as tcl
from failover import packages as client_libraries
from servers import repository_root
from servers.pinned import install_pinned

from search import libraries as search_libraries

_NPM_SECONDS_MAX = 300


def fetch_all() -> None:
    """Raises the error of the first download that failed."""
    locks = (repository_root() / "tests").rglob("package-lock.json")
    jobs = [tcl.fetch, redis_py.fetch, client_libraries.install, search_libraries.install]
    jobs += [partial(_cache_npm, lock) for lock in locks]
    folders = {"changes": "changes", "docs": "docs", "clients": "clients/programs"}
    jobs += [partial(install_pinned, name, repository_root() / "tests" / folder) for name, folder in folders.items()]
    with ThreadPoolExecutor() as pool:
        for job in [pool.submit(job) for job in jobs]:
            job.result()


def _cache_npm(lock: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        for path in (lock, lock.with_name("package.json")):
            shutil.copy(path, scratch)
        command = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]
        subprocess.run(command, cwd=scratch, check=True, timeout=_NPM_SECONDS_MAX)
