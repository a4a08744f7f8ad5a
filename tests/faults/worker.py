"""A thread that repeats one step until it is told to end, or until it has a finding."""

import threading
import traceback

from failures import Stuck, Wrong

SECONDS_MAX = 240


class Worker(threading.Thread):
    """Subclasses provide `step`, and raise `Wrong` or `Stuck`."""

    def __init__(self, name):
        super().__init__(name=name, daemon=True)
        self.findings = []
        self.stopping = threading.Event()

    def run(self):
        try:
            while not self.stopping.is_set():
                self.step()
        except (Wrong, Stuck) as finding:
            self.findings.append(type(finding)(f"{self.name}: {finding}"))
        except Exception:  # noqa: BLE001 (an error of the test itself must fail the run)
            self.findings.append(Stuck(f"{self.name}: {traceback.format_exc()}"))

    def finish(self):
        """Returns the findings, once the current step has ended."""
        self.stopping.set()
        self.join(SECONDS_MAX)
        return [Stuck(f"{self.name} does not end")] if self.is_alive() else self.findings
