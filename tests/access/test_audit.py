"""Who did what: the records in the Raft log, and the lines in the server log."""

import base64
import contextlib
import hashlib
import json
import re
import shutil
import socket

import pytest
from recovery import doctor
from servers import repository_root, web
from servers.group import STABLE, Group
from servers.polling import wait_for
from servers.resp3 import Client, ReplyError

SECRET = "s3cret-text"
JSON = ("--log-format", "json", "--loglevel", "warning")
LIBRARY = f"#!lua name=books\nredis.register_function('f', function() return '{SECRET}' end)"


def log_in(node):
    node.call("ACL", "SETUSER", "ops", "on", f">{SECRET}", "~*", "&*", "+@all")
    client = Client(node.port)
    client("AUTH", "ops", SECRET)
    return client


def address_of(client):
    return re.search(r" addr=(\S+)", client("CLIENT", "INFO"))[1]


def await_records(node, last, user="ops"):
    """The user's records in the node's directory, as (status, command), once they end with `last`."""

    def records():
        found = doctor.history(node.directory, "--audit", "--user", user)
        return found and (found[-1]["status"], " ".join(found[-1]["command"])) == last and found

    return wait_for(records, f"the record {last}")


def lines(node, event):
    entries = [json.loads(line) for line in node.log_path.read_text().split("\n")[:-1]]
    return [entry["fields"] for entry in entries if entry["target"] == "audit" and entry["fields"]["event"] == event]


def test_changes_through_a_follower_name_their_sender_on_every_node(start_group):
    group = start_group(*STABLE, *JSON)
    follower, other = group.followers()
    with log_in(follower) as client:
        client("ACL", "SETUSER", "app", "on", f">{SECRET}", "~app:*")
        client("CONFIG", "SET", "maxmemory", "1gb", "hz", "11")
        client("FUNCTION", "LOAD", LIBRARY)
        client("FT.CREATE", "people", "SCHEMA", "name", "TAG")
        client("FT.DROPINDEX", "people")
        for line in (f"SET k {SECRET}", "CONFIG GET hz", "ACL LIST", "RAFT STATUS", "SCRIPT LOAD return", "MULTI", "FLUSHDB", "EXEC"):
            client(*line.split())
        client("EVAL", "redis.call('SET', 'k', 1) return redis.call('FLUSHALL')", 0)
        with pytest.raises(ReplyError):
            client("RAFT", "PROMOTE", 9)
        client("ACL", "DELUSER", "app")
        address = address_of(client)
    wanted = [
        ("ok", "ACL SETUSER app on (redacted) ~app:*"),
        ("ok", "CONFIG SET maxmemory 1gb"),
        ("ok", "FUNCTION LOAD #!lua name=books"),
        ("ok", "FT.CREATE people SCHEMA name TAG"),
        ("ok", "FT.DROPINDEX people"),
        ("ok", "FLUSHDB"),
        ("ok", "FLUSHALL"),
        ("started", "RAFT PROMOTE 9"),
        ("failed", "RAFT PROMOTE 9"),
        ("ok", "ACL DELUSER app"),
    ]
    for node in group.nodes:
        records = await_records(node, wanted[-1])
        assert [(it["status"], " ".join(it["command"])) for it in records] == wanted
        assert {it["address"] for it in records} == {address}
    [flush] = [it for it in doctor.history(node.directory) if it["command"][0] == "FLUSHALL"]
    assert (flush["index"], flush["time"]) == (records[6]["index"], records[6]["time"])
    assert doctor.history(node.directory, "--audit", "--since", records[-1]["time"])[-1] == records[-1]
    follower.await_log("DELUSER")
    own = [it for it in lines(follower, "command") if it["user"] == "ops"]
    assert [(it["via"], it["address"]) for it in own] == [("client", address)] * 9
    assert own[1]["command"] == "CONFIG SET maxmemory 1gb hz 11"
    assert lines(other, "command") == []


@pytest.mark.parametrize("log_format", ["json", "legacy"])
def test_no_mistake_reveals_a_secret_or_forges_a_line(start_group, log_format):
    node = start_group("--log-format", log_format, size=1).leader()
    digest = hashlib.sha256(SECRET.encode()).hexdigest()
    mistakes = (
        f"ACL SETUSER a on ?; ACL SETUSER a > ?; ACL SETUSER >?; ACL SETUSER a #{digest}; ACL SETUSER a !{digest}; ACL SETUSER a (>?;"
        "ACL SETUSER b>? on; ACL SETUSER b ~*>?;"
        "CONFIG SET requirepas ?; CONFIG SET ? requirepass; CONFIG SET masterauth my ? x; CONFIG SET primaryauth ?;"
        "AUTH ? ops; AUTH ops ?x; HELLO 3 AUTH ? ?; REPLICAOF redis://u:?@h 1; FUNCTION LOAD ?; FUNCTION RESTORE ?; FLUSHALL ?"
    )
    with log_in(node) as client:
        for line in mistakes.replace("?", SECRET).split(";"):
            with contextlib.suppress(ReplyError):
                client(*line.split())
        client("FT.CREATE", "i\nforged", "SCHEMA", "a\u2028forged".encode().decode("latin-1"), "TAG")
        client("ACL", "SETUSER", "a", "on", "nopass", "+set")
        with Client(node.port) as denied:
            denied("AUTH", "a", "x")
            with pytest.raises(ReplyError, match="NOPERM"):
                denied("SET", "k\r\nforged", SECRET)
        client("ACL", "DELUSER", "a")
    await_records(node, ("ok", "ACL DELUSER a"))
    node.await_log("DELUSER")
    text = node.log_path.read_text() + doctor.said("history", node.directory, "--audit")
    assert SECRET not in text
    assert digest not in text
    assert "forged" in text
    assert not [line for line in text.splitlines() if line.startswith("forged")]


def test_failures_are_limited_and_counted(server):
    group = Group(server, [0], (*JSON, "--holdfast-audit-failures-per-second", "2"))
    [node] = group.nodes
    node.enable_http()

    def counted():
        return len(lines(node, "login-failed")) + sum(it["failed_logins"] for it in lines(node, "omitted"))

    with group, log_in(node) as client:
        client("ACL", "SETUSER", "default", "-info", "-get")
        assert web.fetch(node.http_port, "/metrics", Authorization="Basic " + base64.b64encode(b"ops:x").decode()).status == 401
        with socket.create_connection(("127.0.0.1", node.port)) as stranger:
            stranger.sendall(b"AUTH ops wrong\r\n" * 499 + b"GET k\r\n")
            wait_for(lambda: counted() == 500 and lines(node, "denied"), "all failures")
        assert lines(node, "omitted")
        assert [(it["user"], it["method"]) for it in lines(node, "login-failed")[:2]] == [("ops", "http"), ("ops", "password")]
        assert [(it["user"], it["command"]) for it in lines(node, "denied")] == [("default", "get")]
        assert [(it["user"], it["address"]) for it in lines(node, "login")] == [("ops", address_of(client))]
        client("ACL", "SETUSER", "default", "+info")
        wanted = {"holdfast_login_failures_total 500", "holdfast_denied_commands_total 1"}
        wait_for(lambda: wanted <= set(web.get(node.http_port, "/metrics").splitlines()), "the metrics")


def test_logins_are_recorded_at_a_limited_rate(server) -> None:
    group = Group(server, [0], JSON)
    [node] = group.nodes
    with group, Client(node.port) as client:
        client("ACL", "SETUSER", "busy", "on", ">secret")
        with socket.create_connection(("127.0.0.1", node.port)) as busy:
            busy.sendall(b"AUTH busy secret\r\n" * 500)
            wait_for(lambda: len(lines(node, "login")) + sum(it["logins"] for it in lines(node, "omitted")) == 500, "all logins")
        assert 10 <= len(lines(node, "login")) < 500


def test_a_purge_leaves_its_own_record_even_if_its_client_has_left(node):
    with log_in(node) as client:
        client("FLUSHALL")
        client("HOLDFAST", "HISTORY", "PURGE")
    assert len(await_records(node, ("ok", "HOLDFAST HISTORY PURGE"))) == 1
    with socket.create_connection(("127.0.0.1", node.port)) as hasty:
        hasty.sendall(b"CLIENT ID\r\nHOLDFAST HISTORY PURGE\r\n")
        node.await_log('user="default".*HISTORY PURGE')
        node.call("CLIENT", "KILL", "ID", int(hasty.recv(100).split()[0][1:]))
    assert len(await_records(node, ("ok", "HOLDFAST HISTORY PURGE"), "default")) == 1


def test_a_node_that_purges_late_still_names_the_sender(start_group):
    group = start_group(*STABLE)
    late, other = group.followers()
    late.kill()
    with log_in(other) as client:
        client("HOLDFAST", "HISTORY", "PURGE")
        line = f"user ops from {address_of(client)} purged the earlier records"
    group.start()
    late.await_log("the history was purged")
    assert line in doctor.said("history", late.directory, "--audit")


def test_neither_an_empty_name_nor_an_ended_wait_falsifies_the_trail(node):
    node.call("ACL", "SETUSER", "", "on", "nopass", "+@all")
    with socket.create_server(("127.0.0.1", 0)) as silent, socket.create_connection(("127.0.0.1", node.port)) as client:
        add = f"RAFT ADD 9 127.0.0.1:1:{silent.getsockname()[1]}"
        client.sendall(f'CLIENT ID\r\nAUTH "" x\r\n{add}\r\nFLUSHALL\r\n'.encode())
        number = int(client.recv(100).split()[0][1:])
        wait_for(lambda: node.call("CLIENT", "UNBLOCK", number), "the end of the wait")
        assert [it["status"] for it in await_records(node, ("ok", "FLUSHALL"), "")] == ["started", "ok"]


def test_a_setting_that_is_refused_without_a_quorum_names_its_sender(start_group):
    group = start_group("--holdfast-leader-wait-ms", 500)
    node = group.followers()[0]
    with log_in(node) as client:
        for other in group.others(node):
            other.kill()
        wait_for(lambda: "connected" not in client("ROLE"), "the loss of the leader")
        with pytest.raises(ReplyError, match="there is no quorum"):
            client("CONFIG", "SET", "maxmemory", "1000000000")
        node.await_log(f'user="ops" address="{address_of(client)}".*status="failed" command="CONFIG SET maxmemory')


def test_every_shard_names_the_sender_of_shard_each(start_deployment):
    deployment = start_deployment(2, size=1)
    deployment.join_all()
    nodes = [group.leader() for group in deployment.groups]
    with log_in(nodes[0]) as client:
        client("SHARD", "EACH", "ACL", "SETUSER", "app", f">{SECRET}")
        for node in nodes:
            assert [it["address"] for it in await_records(node, ("ok", "ACL SETUSER app (redacted)"))] == [address_of(client)]
        with pytest.raises(ReplyError, match="unknown command"):
            client("HOLDFAST.FOR", "another", "10.0.0.1:1", "FLUSHALL")


def test_the_records_of_format_level_seven_stay_readable(files):
    shutil.unpack_archive(repository_root() / "tests/fixtures/audit-7.tar.gz", files)
    records = [(it["user"], it["database"], it["status"], *it["command"]) for it in doctor.history(files, "--audit")]
    assert records == [("default", 0, "ok", "ACL", "SETUSER", "ops", "on", "(redacted)", "+@all"), ("ops", 3, "ok", "FLUSHDB")]


def test_the_sender_of_a_purge_at_format_level_seven_stays_readable(files):
    shutil.unpack_archive(repository_root() / "tests/fixtures/purge-7.tar.gz", files)
    assert re.search(r"user default from 127.0.0.1:\d+ purged", doctor.said("history", files, "--audit"))
