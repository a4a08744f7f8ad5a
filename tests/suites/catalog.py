"""The suites of CI and the long checks. The slowest come first, so that the short ones fill the end of a run."""

import shlex
from collections.abc import Callable
from pathlib import Path

from scheduler import Suite
from servers import target_directory

# The Tcl suite expects commands on different connections to run in the order of sending, so it gets one I/O thread.
_TCL_IO_UNITS = "protocol introspection multi pause pubsub querybuf tracking type/string"
_HOUR = 3600


def _commands_for(server: Path) -> Callable[[str], str]:
    return lambda suite: f"python3 tests/{suite} --server {shlex.quote(str(server))}"


def _package(server: Path) -> str:
    # Its own profile, so that it does not wait for the lock of another build.
    xtask = "cargo run --quiet --release --package xtask --"
    return f'{xtask} package --binaries {shlex.quote(str(server))} "$HOLDFAST_DOCTOR"'


def ci(server: Path) -> list[Suite]:
    run = _commands_for(server)
    differential = "compat/differential --seed 1 --seconds 300 --successes 2"
    short_faults = "faults --without-scenarios --seconds 30 --change-stream never"
    io_units = " ".join(f"unit/{unit}" for unit in _TCL_IO_UNITS.split())
    return [
        Suite("rehearsal at size", run("rehearsal --megabytes 90"), 2, 1500),
        Suite("resharding under faults", run("resharding"), 1, 800),
        Suite("faults", run("faults --mode fast --change-stream always"), 1),
        Suite("tcl", run("compat/tcl --units fast"), 1, 900),
        Suite("manual", run("docs"), 1, 1200),
        Suite("cluster clients", run("sharding"), 1),
        Suite("failover under client libraries", run("failover --rounds 2"), 1),
        Suite("leader changes by client and route", run("clients --rounds 1"), 2),
        Suite("three nodes", run("cluster"), 1),
        Suite("audit", run("audit --mode fast"), 1),
        Suite("backups in S3", run("backup"), 1, 1200),
        Suite("journal archives", run("journal"), 1),
        Suite("installation", f"{_package(server)}; python3 tests/install", 1, 1200, is_online=True),
        Suite("redis-py", run("compat/redis_py --short"), 1, 900),
        Suite("what the tcl suite skips", run("compat/skipped"), 1),
        Suite("commands against Redis 8.8", run(f"{differential} --against redis-8 --commands 6000"), 1),
        Suite("commands against Valkey 9.1", run(f"{differential} --against valkey-9 --commands 1500"), 1),
        Suite("atomic blocks against Redis", run("atomic"), 1),
        Suite("scenarios", run("scenarios --members 200000"), 1),
        Suite("snapshots under crashes", run("audit --mode snapshots --minutes 0.7"), 1),
        Suite("history on three nodes", run("history"), 1),
        Suite("history on a small disk", run("window"), 1),
        Suite("faults with io-threads", "HOLDFAST_IO_THREADS=4 " + run(short_faults), 1),
        Suite("change streams", run("changes"), 1),
        Suite("scripts", run("scripts"), 1),
        Suite("BullMQ and Redlock", run("compat/bullmq --short"), 1),
        Suite("search libraries", run("search"), 1),
        Suite("monitoring", run("monitoring"), 1),
        Suite("readiness and events", run("rollout"), 1),
        Suite("three nodes against Redis", run("cluster_differential --seed 1 --seconds 20"), 1),
        Suite("following Redis and Valkey", run("follow"), 1),
        Suite("files in real servers", run("dumps"), 1),
        Suite("tcl with io-threads", "HOLDFAST_IO_THREADS=2 " + run(f"compat/tcl --units {io_units}"), 1),
        Suite("tcl in cluster mode", run("compat/tcl --units slots --cluster-mode"), 1),
        Suite("point-in-time restore", run("snapshots --only restored"), 1),
        Suite("restore into a running node", run("undo"), 1),
        Suite("state other than keys", run("state"), 1),
        Suite("comparison of running servers", run("cut_over"), 1),
        Suite("full disk", run("snapshots --only full"), 1),
        Suite("Lua environment", run("compat/lua"), 1),
        Suite("recovery by printed commands", 'tools/doctor/recovery/run "$HOLDFAST_DOCTOR"', 1),
        Suite("linearizability checker", "python3 -m unittest discover -s tests/faults", 1),
    ]


def long_checks(server: Path) -> list[Suite]:
    run = _commands_for(server)
    # A directory of its own, so that this server never replaces the ordinary one.
    mutants = target_directory().resolve() / "mutants"
    build_mutants = f"cargo build --features mutants --target-dir {shlex.quote(str(mutants))}"
    trials = ("faults --mutant all", "audit --mode mutants", "changes --mutant expiry-in-frozen-range --sessions 10000")
    convict = "; ".join(map(_commands_for(mutants / "debug" / "holdfast"), trials))
    # A debug build of the doctor is too slow for this much data.
    doctor = shlex.quote(str(server.with_name("holdfast-doctor")))
    rehearsal = f"HOLDFAST_DOCTOR={doctor} {run('rehearsal')}"
    kubernetes = shlex.quote(str(target_directory().resolve() / "kubernetes"))
    # The packages get a directory of their own, because another suite may be building its own.
    on_kubernetes = (
        f"micromamba create --quiet --yes --prefix {kubernetes} --override-channels --channel conda-forge"
        f' kubernetes-helm kubernetes-server kubernetes-client etcd; PATH={kubernetes}/bin:"$PATH";'
        f" HOLDFAST_DOCTOR={doctor}; {_package(server)} --output {kubernetes}/packages;"
        f" python3 tests/install --packages {kubernetes}/packages --only helm --only control-plane"
    )
    # Each commit gets new seeds. A failing seed is printed and reproduces the failure.
    simulation = (
        "cargo test --profile simulation -p holdfast-simulation; first=$((1 + $(git rev-list --count HEAD) * 1000));"
        " cargo simulate --from $first --seeds 1000; cargo simulate --from $first --seeds 100 --shards 3"
        "; cargo simulate --from $first --seeds 300 --staged DisksFail"
        "; for name in TwinAsks RemovedNodeAsks AllDisksFail DiskKeepsFailing; do cargo simulate --from $first --seeds 20 --staged $name; done"
        "; leased=$((10000000000 + first)); cargo simulate --from $leased --seeds 300; cargo simulate --from $leased --seeds 40 --shards 3"
    )
    properties = (
        'for round in 1 2 3; do export PROPTEST_RNG_SEED=$round$(git rev-list --count HEAD); echo "PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"'
        "; cargo test --workspace --exclude holdfast-simulation --lib --test suite --test queries --test random_input; done"
    )
    return [
        Suite("faults", run("faults --mode long --minutes 10"), 1, _HOUR),
        # It bounds the delay of writes, so it must not wait for a core.
        Suite("faults with read leases", run("faults --read-leases --mode long --minutes 6"), 2, _HOUR),
        Suite("resharding under faults", run("resharding --runs 4 --seconds 60"), 1, _HOUR),
        Suite("repairs by element", f"HOLDFAST_DOCTOR={doctor} {run('dumps Repairs --megabytes 10 --trials 20')}", 1, _HOUR),
        Suite("recovery rates", f"HOLDFAST_DOCTOR={doctor} {run('dumps Rates --trials 20')}", 1, _HOUR),
        Suite("recovery drill", run("drill --runs 30"), 1, _HOUR),
        Suite("encrypted backups", run("backup --encrypted"), 1, _HOUR),
        Suite("repairs with mistakes", run("drill/repairs.py --runs 21"), 1, _HOUR),
        Suite("journal archives", run("journal --long"), 1, _HOUR),
        Suite("expiry in change streams", run("changes --only expiry --sessions 100000"), 1, _HOUR),
        # It compares the elapsed time of each start with its CPU time, so it must not wait for a core.
        Suite("power cuts", run("audit --mode long"), 2, _HOUR),
        Suite("tcl", run("compat/tcl --all"), 1, _HOUR),
        Suite("tcl at a follower", run("compat/tcl --all --follower"), 1, _HOUR),
        Suite("tcl in cluster mode", run("compat/tcl --all --cluster-mode"), 1, _HOUR),
        Suite("redis-py", run("compat/redis_py"), 1, _HOUR),
        Suite("Redis OM and RedisVL", run("search --upstream"), 1, _HOUR, is_online=True),
        Suite("failover under client libraries", run("failover"), 1, _HOUR),
        Suite("leader changes by client and route", run("clients"), 2, _HOUR),
        Suite("snapshots", run("snapshots"), 1, _HOUR),
        Suite("three nodes against Redis", run("cluster_differential --seconds 120"), 1, _HOUR),
        Suite("moving a large set", run("large_move"), 1, _HOUR),
        Suite("rehearsal at size", rehearsal, 2, 2 * _HOUR),
        Suite("restoring a journal of 3 GB", f"{rehearsal} --restore-only --shape journal --megabytes 3000", 2, _HOUR),
        Suite("rolling upgrades", run("upgrade"), 2, _HOUR, is_online=True),
        Suite("Kubernetes", on_kubernetes, 2, _HOUR, is_online=True),
        Suite("systemd", f"HOLDFAST_DOCTOR={doctor}; {_package(server)}; python3 tests/install --only systemd", 1, _HOUR, is_online=True),
        Suite("Rust API", "python3 tests/api", 2, _HOUR, is_online=True),
        Suite("mutants", f"{build_mutants}; {convict}", 2, _HOUR, is_online=True),
        Suite("mutants of the journal archiver", run("journal --mutants"), 2, _HOUR, is_online=True),
        Suite("property tests with new cases", properties, 2, _HOUR, is_online=True),
        Suite("simulation", simulation, 2, _HOUR, is_online=True),
    ]
