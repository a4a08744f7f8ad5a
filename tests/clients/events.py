"""The events, and which counts each of them must not produce."""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from deployment import Deployment, Route
from workload import Counts, Workload

# Clients run at least this long between two disturbances.
_CALM_SECONDS = 0.5


def await_calm(workloads: list[Workload]) -> None:
    since = time.monotonic() + _CALM_SECONDS
    for workload in workloads:
        workload.await_streak(since)


def _transfers(deployment: Deployment, workloads: list[Workload]) -> None:
    """Leadership goes round, so that each Sentinel is once on the old leader, on the new one, and on neither."""
    for _ in deployment.nodes:
        deployment.transfer_to(deployment.nodes[deployment.leader().id % len(deployment.nodes)])
        await_calm(workloads)


def _rolling_restart(deployment: Deployment, workloads: list[Workload]) -> None:
    """Stops the leader whenever it is still due. Clients that know only one node are restarted with it."""
    due = list(deployment.nodes)
    while due:
        node = leader if (leader := deployment.leader()) in due else due[0]
        due.remove(node)
        stranded = [it for it in workloads if it.route == Route.FOLLOWER and node == deployment.home]
        for workload in stranded:
            workload.stop()
        status = node.stop()
        assert status == 0, f"node {node.id} exited with status {status}"
        deployment.rejoin(node)
        for workload in stranded:
            workload.start()
        await_calm(workloads)


def _kill(deployment: Deployment, workloads: list[Workload]) -> None:
    """All clients must recover while the former leader is still down."""
    while (leader := deployment.leader()) == deployment.home:
        deployment.transfer_to(deployment.nodes[0])
        await_calm(workloads)
    leader.kill()
    await_calm(workloads)
    deployment.rejoin(leader)
    await_calm(workloads)


@dataclass(frozen=True)
class Event:
    name: str
    run: Callable[[Deployment, list[Workload]], None]
    # Whether a node closes its connections, or is killed with them. Neither happens to the route `FOLLOWER`.
    closes: bool = False
    kills: bool = False

    def failures(self, workload: Workload, counts: Counts) -> Iterator[str]:
        library, is_exposed = workload.library, workload.route != Route.FOLLOWER
        is_cut_off = self.kills and is_exposed
        if counts.lost > (library.pops_in_flight_max if is_cut_off else 0):
            yield f"{counts.lost} lost"
        if counts.half_done:
            yield f"{counts.half_done} half done"
        if counts.doubled and not is_cut_off:
            yield f"{counts.doubled} doubled"
        if not is_cut_off and not (self.closes and is_exposed and library.fails_at_close):
            yield from (f"{count} x {error}" for error, count in counts.errors.items())


EVENTS = [
    Event("transfer", _transfers),
    Event("restart", _rolling_restart, closes=True),
    Event("kill", _kill, kills=True),
]
