"""The traffic of BullMQ and Sidekiq: the libraries themselves add jobs and complete them."""

import os
import subprocess
import tempfile
from pathlib import Path

from servers import repository_root
from servers.pinned import install_pinned
from servers.polling import wait_for

_SECONDS_MAX = 600


def bullmq(port: int, jobs_count: int) -> None:
    packages = install_pinned("bullmq", repository_root() / "tests/compat/bullmq")
    command = ["node", str(Path(__file__).with_name("bullmq.js")), str(port), str(jobs_count)]
    environment = os.environ | {"NODE_PATH": str(packages / "node_modules")}
    subprocess.run(command, env=environment, check=True, timeout=_SECONDS_MAX)


def sidekiq(port: int, jobs_count: int) -> None:
    """The program adds a job for each line of its input, and each job adds a line to a file with its queue's name."""
    command = ["ruby", str(repository_root() / "tests/cluster/clients/programs/jobs.rb"), "mail", "direct", str(port)]
    with tempfile.TemporaryDirectory() as directory:
        numbers, ledger, log = (Path(directory, name) for name in ("numbers", "mail", "log"))
        numbers.write_text("".join(f"{number}\n" for number in range(jobs_count)))
        ledger.touch()
        with (
            numbers.open() as source,
            log.open("w") as errors,
            subprocess.Popen(command, cwd=directory, stdin=source, stdout=subprocess.DEVNULL, stderr=errors) as worker,
        ):

            def is_done() -> bool:
                if worker.poll() is not None:
                    raise RuntimeError(f"Sidekiq has ended:\n{log.read_text()[-2000:]}")
                return ledger.read_bytes().count(b"\n") >= jobs_count

            try:
                wait_for(is_done, "Sidekiq completes its jobs", _SECONDS_MAX)
            finally:
                worker.kill()
