"""A fourth node joins a large cluster that serves a fixed rate. Caller: `__main__.py`.

`benches/pace.rs` makes the load, but must be told beforehand how long to measure. So the waits are those of further
writes beside it, from the start of the new node until it votes, and no quiet time behind that makes them look better.
"""

import time

import load
from nodes import eventually
from progress import outcome, seconds_to_catch_up
from servers.probe import Probe

# A snapshot by the clock would fall into one of the two spans by chance, and decide the comparison.
SETTINGS = ("--save", "")
_TIMED_A_SECOND = 1000
_WARMING_SECONDS = 3
_SETTLING_SECONDS_MAX = 600


def measure(cluster, options):
    """Prints the figures; returns each limit, and whether it is met."""
    _fill(cluster, options)
    leader = cluster.leader()
    port, leading = cluster.ports[leader], cluster.client(leader, socket_timeout=60)
    term = leading.info("raft")["raft_term"]
    with load.running(options, port, "--rate", options.rate) as serving, Probe("127.0.0.1", port, _TIMED_A_SECOND) as probe:
        time.sleep(_WARMING_SECONDS)
        began, saves = time.monotonic(), [_saves_begun(cluster, leader)]
        time.sleep(options.usual_seconds)
        joining = time.monotonic()
        saves.append(_saves_begun(cluster, leader))
        new = cluster.start_another()
        cluster.add(new, leading)
        took = seconds_to_catch_up(cluster, leader, new, options.join_seconds)
        if took is not None:
            leading.execute_command("RAFT", "PROMOTE", new)
        ended = time.monotonic()
        saves.append(_saves_begun(cluster, leader))
        is_undisturbed = serving.poll() is None and leading.info("raft")["raft_term"] == term
    usual, during = probe.between(began, joining), probe.between(joining, ended)
    print(f"  {outcome(cluster, new, took)}")
    print(f"  before: {usual}; the leader began {saves[1] - saves[0]} snapshots")
    print(f"  during: {during}; the leader began {saves[2] - saves[1]} snapshots")
    tenth = (ended - joining) / 10
    longest = (probe.between(joining + at * tenth, joining + (at + 1) * tenth).longest for at in range(10))
    print(f"  the longest in each tenth of that: {' '.join(f'{wait:.0f}' for wait in longest)} ms")
    return {
        "the new node votes": took is not None,
        f"p99.9 within twice its usual (x {during.p999 / usual.p999:.2f})": during.p999 <= 2 * usual.p999,
        "no error and no election": is_undisturbed,
    }


def _fill(cluster, options):
    """Returns once the work that the filling has made is over: it would make the usual look worse than it is."""
    leader, began = cluster.leader(), time.monotonic()
    load.fill_keys(options, cluster.ports[leader])
    load.fill_bulk(cluster.ports[leader], options.megabytes)
    filled, leader = time.monotonic(), cluster.leader()
    for node in cluster.processes:
        assert node == leader or seconds_to_catch_up(cluster, leader, node, _SETTLING_SECONDS_MAX), f"node {node} stays behind"
    clients = [cluster.client(node) for node in cluster.processes]
    eventually(lambda: not any(client.info("persistence")["rdb_bgsave_in_progress"] for client in clients), _SETTLING_SECONDS_MAX)
    used = cluster.client(leader).info("memory")["used_memory"]
    print(f"  {used / 1e9:.2f} GB in memory, filled in {filled - began:.0f} s, quiet {time.monotonic() - filled:.0f} s later", flush=True)


def _saves_begun(cluster, node):
    with cluster.client(node) as client:
        facts = client.info("persistence")
    return facts["rdb_saves"] + facts["rdb_bgsave_in_progress"]
