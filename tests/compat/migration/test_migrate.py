"""`holdfast-doctor migrate` with each kind of source, under a write load, and with a fault at each step."""

import contextlib
import json
import signal
import socket
import subprocess
from urllib.parse import urlsplit

import pytest
from redis import RedisError
from servers.interceptor import intercepting
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.process import free_port
from servers.resp3 import Client, ReplyError

from .deployments import BANKS, Ledger, await_info, await_link, leader_of
from .migrating import KINDS, NOT_DONE, REFUSALS, Writer, announce

FENCE = "min-replicas-to-write"
# How the lines begin that the program prints before its steps.
COPY = ("Checking", "Starting the copy", "Copying the settings", "Comparing the keys")
FAILOVER = ("Turning holdfast-accept-failover on", "Stopping writes", "Sending FAILOVER", "Turning holdfast-accept-failover off", "Restoring min", "Saving the source")
STEPS = {
    "primary": (*COPY, *FAILOVER),
    "sentinel": (*COPY, "Saving the Sentinels", *FAILOVER),
    "cluster": (*COPY, "Stopping writes", "Promoting", "Saving the source"),
}
STEPS_BACK = ("Sending FAILOVER", "Restoring the Sentinels", "Saving the source")
FAULTS = ("kill", "interrupt", "leader", "link")
ATTEMPTS_MAX = 3


def fence_of(server):
    return int(dict(server.call("CONFIG", "GET", FENCE))[FENCE])


@pytest.mark.parametrize(("kind", "size"), [("primary", 3), ("sentinel", 1)])
def test_a_primary_is_rehearsed_aborted_moved_and_moved_back(start_move, files, kind, size):
    move = start_move(kind, size)
    [redis], writer = move.masters, Writer(move)
    redis.call("SET", "first", 1)
    redis.call("ACL", "SETUSER", "app", "on", ">secret", "~app:*", "+get", "(~other:* +set)")
    assert "lacks the user app" in move.run("--check", status=NOT_DONE)
    move.run("--check", "--copy-users")
    assert move.state() == "none"
    assert "lacks the user app" in move.run()
    move.run("--abort")
    assert (move.state(), leader_of(move.nodes).call("DBSIZE"), redis.call("DBSIZE")) == ("none", 0, 1)
    with writer.running():
        writer.advance("source")
        assert move.nodes[0].address in move.run("--cut-over", "--copy-users")
        writer.advance("holdfast")
        assert fence_of(redis) == 0
        assert [it.call("SENTINEL", "MASTERS") for it in move.sentinels] == [[]] * len(move.sentinels)
        assert "Sending" not in move.run("--cut-over")
        assert "--go-back" in move.run("--abort", status=NOT_DONE)
        move.run("--check")
        move.run("--go-back")
        # The next cut-over finds the other Sentinels through this one.
        assert all(len(it.call("SENTINEL", "SENTINELS", "old")) == 1 for it in move.sentinels[:1])
        writer.advance("source")
    writer.audit(redis, "source", "holdfast", "source")
    leader = leader_of(move.nodes)
    assert leader.call("ACL", "DRYRUN", "app", "SET", "other:1", 1) == "OK"
    assert dict(leader.call("CONFIG", "GET", "holdfast-accept-failover")) == {"holdfast-accept-failover": "no"}
    assert all(dict(it.call("SENTINEL", "MASTER", "old"))["down-after-milliseconds"] == "3000" for it in move.sentinels)
    assert not list(files.iterdir())


def test_a_redis_cluster_takes_no_writes_after_the_cut_over(start_move):
    move = start_move("cluster")
    load, writer = Ledger(*move.masters), Writer(move)
    with load.running():
        load.advance()
        move.run()
        move.run("--abort")
    assert move.state() == "none"
    with writer.running():
        writer.advance("source")
        move.run("--cut-over")
        writer.advance("holdfast")
        [spare] = move.replicas
        spare.call("CLUSTER", "FAILOVER", "TAKEOVER")
        await_info(spare, role="master")
        with pytest.raises(ReplyError, match="NOREPLICAS"):
            spare.call("SET", BANKS[0], 1)
        assert "no going back" in move.run("--go-back", status=NOT_DONE)
        for node in (spare, *move.masters):
            node.kill()
        move.run("--cut-over")
    writer.audit(move.nodes[0], "source", "holdfast")
    assert fence_of(spare.start()) == 1_000_000


def test_a_source_that_cannot_reach_holdfast_takes_writes_again(start_move):
    move = start_move("primary")
    [redis] = move.masters
    redis.call("CONFIG", "SET", FENCE, 1)
    announce(move.nodes[0], free_port())
    output = move.run("--cut-over", "--pause-max", "500ms", status=NOT_DONE)
    assert "FAILOVER ABORT" in output and "The source takes writes. Holdfast is read-only." in output
    assert (redis.call("ROLE")[0], fence_of(redis), move.state()) == ("master", 1, "complete")


def test_a_link_that_breaks_after_the_promotion_leaves_one_writer(start_move):
    move = start_move("primary")
    [redis], [node], writer = move.masters, move.nodes, Writer(move)

    def lose_the_reply(request):
        if b"FAILOVER" in request:
            with Client(node.port) as client:
                client(*request.decode().split("\r\n")[2::2])
            raise ConnectionAbortedError

    with intercepting(node.port, lose_the_reply) as url, writer.running():
        announce(node, urlsplit(url).port)
        writer.advance("source")
        assert "The source takes no writes. Holdfast takes writes." in move.run("--cut-over")
        writer.advance("holdfast")
    assert redis.call("ROLE")[0] == "master"
    writer.audit(node, "source", "holdfast")


def test_findings_say_what_to_do_and_change_nothing(start_move):
    move = start_move("sentinel")
    [redis], [node] = move.masters, move.nodes
    redis.call("ARSET", "array", 0, "x")
    redis.call("ACL", "SETUSER", "default", "-failover")
    node.call("CONFIG", "SET", "replica-priority", 100, "maxmemory", 1)
    move.entry = redis
    output = move.run("--cut-over", status=NOT_DONE)
    for advice in ("replica-priority 0", "the type array", "raise maxmemory", "refuses FAILOVER", "the URL of one of them"):
        assert advice in output
    assert (move.state(), fence_of(redis)) == ("none", 0)


def test_another_program_at_a_saved_address_gets_no_password(start_move, files):
    move = start_move("sentinel")
    (files / "password").write_text("sesame")
    with socket.create_server(("127.0.0.1", 0)) as stranger:
        stranger.settimeout(WAIT_SECONDS_MAX)
        saved = {"name": "removed", "primary": stranger.getsockname(), "sentinels": {move.entry.address: {}}}
        (files / "sentinels.json").write_text(json.dumps(saved))
        with move.start("--check", "--source-password-file", "password", "--sentinel-file", "sentinels.json") as process:
            with stranger.accept()[0] as connection:
                connection.settimeout(WAIT_SECONDS_MAX)
                connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
                heard = connection.makefile("rb").read()
            process.kill()
    assert heard == b"*1\r\n$4\r\nPING\r\n"


def test_a_service_without_config_is_copied_and_left_to_be_cut_over_by_hand(start_move, sources):
    move = start_move("primary")
    move.entry = sources.server("--rename-command", "CONFIG", "")
    move.entry.call("SET", "first", 1)
    move.run()
    assert "#cut-over-without-failover" in move.run("--cut-over", status=NOT_DONE)
    assert (move.entry.call("INCR", "first"), move.state()) == (2, "complete")


def test_the_last_copy_is_neither_discarded_nor_replaced(start_move):
    move = start_move("primary")
    [redis], [node] = move.masters, move.nodes
    redis.call("SET", "first", 1)
    move.run()
    redis.call("ARSET", "array", 0, "x")
    await_info(node, holdfast_copy_state="failed")
    redis.call("FLUSHALL")
    for flags in ((), ("--abort",), ("--cut-over",)):
        assert "the last copy" in move.run(*flags, status=NOT_DONE)
    assert node.call("GET", "first") == "1"


def test_each_side_gets_the_login_of_the_other(start_move, doctor):
    move = start_move("primary")
    [redis], [node] = move.masters, move.nodes
    redis.call("SET", "first", 1)
    redis.call("CONFIG", "SET", "requirepass", "old-secret")
    node.call("ACL", "SETUSER", "default", ">new-secret")
    for password, flag, status in (("wrong-secret", "--check", NOT_DONE), ("new-secret", "--cut-over", 0), ("new-secret", "--go-back", 0)):
        command = [doctor, "migrate", f"redis://:old-secret@{redis.address}", f"redis://:{password}@{node.address}", flag]
        run = subprocess.run(command, capture_output=True, text=True, check=False)
        assert run.returncode == status and "-secret" not in run.stdout + run.stderr, run.stdout
    with redis.redis_py(password="old-secret") as client:
        assert (client.incr("first"), client.config_get("masterauth")) == (2, {"masterauth": ""})


def test_a_source_with_a_password_is_not_copied_into_an_open_holdfast(start_move):
    move = start_move("primary")
    [redis], [node] = move.masters, move.nodes
    redis.call("CONFIG", "SET", "requirepass", "old-secret")
    move.login = ":old-secret@"
    assert "set `requirepass`" in move.run(status=NOT_DONE)
    assert dict(node.call("CONFIG", "GET", "masterauth")) == {"masterauth": ""}


def test_a_single_node_needs_a_lasting_password_and_gets_its_login_again_after_a_restart(start_move, doctor):
    move = start_move("primary")
    [redis], [node] = move.masters, move.nodes
    redis.call("SET", "first", 1)
    redis.call("CONFIG", "SET", "requirepass", "old-secret")
    node.call("CONFIG", "SET", "requirepass", "new-secret")

    def run(*flags, status=0):
        command = [doctor, "migrate", f"redis://:old-secret@{redis.address}", f"redis://:new-secret@{node.address}", *flags]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def restart():
        node.kill()
        with node.launch().redis_py(password="new-secret") as client:
            wait_for(lambda: client.dbsize() >= 0, "the restart", tolerated=RedisError)

    assert "its password from CONFIG SET" in run(status=NOT_DONE)
    run("--check", "--ignore", "requirepass")
    node.extra += ("--requirepass", "new-secret")
    restart()
    run()
    restart()
    with node.redis_py(password="new-secret") as client:
        wait_for(lambda: client.info().get("master_link_error"), "the refusal of the link")
    assert "without --check" in run("--check", status=NOT_DONE)
    assert "login again" in run()
    run("--cut-over")


def test_restored_sentinels_get_a_login_that_the_replicas_accept(start_move, sources):
    move = start_move("sentinel")
    [redis], replica = move.masters, sources.server()
    replica.call("REPLICAOF", *redis.address.split(":"))
    await_link(replica)
    wait_for(lambda: "state=online" in redis.info()["slave0"], "an online replica")
    user = ("ACL", "SETUSER", "mover", "on", ">secret", "~*", "&*", "+@all")
    redis.call(*user)
    move.login = "mover:secret@"
    assert f"{replica.address} rejects the URL's login" in move.run("--cut-over", status=NOT_DONE)
    replica.call(*user)
    move.run("--cut-over", "--ignore", "user:mover")
    assert "the Sentinels now log in as mover" in move.run("--go-back")


def test_a_copy_that_answers_loading_is_resumed_and_aborted(start_move):
    move = start_move("cluster")
    [node], slow = move.nodes, move.masters[0]
    for number in range(20):
        for master, bank in zip(move.masters, BANKS, strict=False):
            master.call("SET", f"{bank}{number}", 1)
    slow.call("CONFIG", "SET", "rdb-key-save-delay", 10_000_000)
    node.call("REPLICAOF", *slow.address.split(":"), "CLUSTER")
    await_info(node, loading="1")
    move.run("--check")
    move.run("--abort")
    assert move.state() == "none"


def test_a_password_file_is_for_both_servers_unless_one_has_its_own(start_move, doctor, files):
    move = start_move("primary")
    [redis], [node] = move.masters, move.nodes
    for name, server in (("old", redis), ("new", node)):
        (files / name).write_text(f"{name}-secret\n")
        server.call("ACL", "SETUSER", "default", f">{name}-secret")
    shared = [f"redis://{redis.address}", f"redis://{node.address}", "--password-file", files / "old"]

    def needs(own, *words):
        for flags, status in (([], NOT_DONE), ([own, files / "new"], 0)):
            run = subprocess.run([doctor, *words, *shared, *flags], capture_output=True, text=True, check=False)
            assert run.returncode == status, run.stdout + run.stderr

    needs("--holdfast-password-file", "migrate", "--check")
    for name, server in (("old", redis), ("new", node)):
        with server.redis_py(password=f"{name}-secret") as client:
            client.set("first", 1)
    needs("--second-password-file", "diff")


def run_with_fault(move, flag, step, fault):
    """The fault strikes as the program announces the step."""
    with move.start(flag) as process:
        assert any(print(line, end="") or line.startswith(step) for line in process.stdout), "the step never came"
        process.send_signal(signal.SIGSTOP)
        if fault == "leader":
            leader = leader_of(move.nodes)
            leader.kill()
        elif fault == "link":
            for server in (*move.masters, *move.nodes):
                for kind in ("replica", "master"):
                    with contextlib.suppress(*REFUSALS):
                        server.call("CLIENT", "KILL", "TYPE", kind)
        else:
            process.send_signal(signal.SIGKILL if fault == "kill" else signal.SIGINT)
        process.send_signal(signal.SIGCONT)
        output = process.stdout.read()
    print(output)
    if fault == "leader":
        leader.start()
    if fault in ("interrupt", "link"):
        assert "The source takes no writes. Holdfast is read-only." not in output


def rerun(move, flag):
    for _ in range(ATTEMPTS_MAX):
        status, output = move.attempt(flag)
        if status == 0:
            return
    pytest.fail(output)


@pytest.mark.long
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize(("kind", "step"), [(kind, step) for kind in KINDS for step in STEPS[kind]])
def test_a_cut_over_survives_a_fault_at_each_step(start_move, kind, step, fault):
    move = start_move(kind, 3)
    writer = Writer(move)
    with writer.running():
        writer.advance("source")
        run_with_fault(move, "--cut-over", step, fault)
        rerun(move, "--cut-over")
        writer.advance("holdfast")
    writer.audit(leader_of(move.nodes), "source", "holdfast")


@pytest.mark.long
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("step", STEPS_BACK)
def test_the_way_back_survives_a_fault_at_each_step(start_move, step, fault):
    move = start_move("sentinel", 3)
    writer = Writer(move)
    with writer.running():
        writer.advance("source")
        move.run("--cut-over")
        writer.advance("holdfast")
        run_with_fault(move, "--go-back", step, fault)
        rerun(move, "--go-back")
        writer.advance("source")
    writer.audit(move.masters[0], "source", "holdfast", "source")
