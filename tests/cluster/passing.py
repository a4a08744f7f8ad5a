"""Clients of a node that follows: everything works as at the leader."""

import socket
import threading
import time

import redis

from nodes import eventually


def local_and_remote_commands_keep_their_order(cluster):
    """A pipeline that mixes commands for the leader with those for the node itself."""
    with cluster.client(cluster.follower()) as client:
        pipe = client.pipeline(transaction=False)
        for number in range(300):
            pipe.set(f"k{number}", number).ping().get(f"k{number}").echo(str(number))
        got = pipe.execute()
    for number in range(300):
        assert got[4 * number : 4 * number + 4] == [True, True, str(number), str(number)], number


def replies_survive_a_half_closed_connection(cluster):
    """A client that sends everything and ends its side gets every reply."""
    link = socket.create_connection(("127.0.0.1", cluster.ports[cluster.follower()]))
    link.sendall(b"SET half 1\r\nPING\r\nINCR half\r\nGET half\r\n" * 100)
    link.shutdown(socket.SHUT_WR)
    got = b""
    while part := link.recv(65536):
        got += part
    assert got == b"+OK\r\n+PONG\r\n:2\r\n$1\r\n2\r\n" * 100, got[-200:]


def transactions_and_watches(cluster):
    """MULTI, EXEC, DISCARD, WATCH, and errors inside of them."""
    follower = cluster.follower()
    with cluster.client(follower) as one, cluster.client(cluster.leader()) as other:
        one.set("t", 1)
        assert one.pipeline().incr("t").get("t").execute() == [2, "2"]
        with one.pipeline() as pipe:
            pipe.watch("t")
            other.set("t", 10)
            pipe.multi()
            pipe.incr("t")
            try:
                pipe.execute()
                raise AssertionError("a watched key was changed and EXEC went through")
            except redis.WatchError:
                pass
            pipe.watch("t")
            assert pipe.get("t") == "10"
            pipe.multi()
            pipe.incr("t")
            assert pipe.execute() == [11]
        link = _raw(cluster, follower)
        link.sendall(b"MULTI\r\nSET t 1\r\nNOSUCH\r\nEXEC\r\nMULTI\r\nSET t 7\r\nDISCARD\r\nEXEC\r\nGET t\r\n")
        got = _read(link, b"$2\r\n11\r\n")
        assert got.startswith(b"+OK\r\n+QUEUED\r\n-ERR unknown command"), got
        assert b"-EXECABORT" in got and b"-ERR EXEC without MULTI" in got, got
        link.sendall(b"MULTI\r\nWATCH t\r\nDISCARD\r\n")
        assert _read(link, b"+OK\r\n-ERR WATCH inside MULTI is not allowed\r\n+OK\r\n")
        link.sendall(b"MULTI\r\nEXEC\r\nMULTI\r\nINCR t\r\nINCR t\r\nEXEC\r\n")
        assert _read(link, b":13\r\n") == b"+OK\r\n*0\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:12\r\n:13\r\n"


def blocking_commands(cluster):
    """A wait is served, times out, is ended from elsewhere, and ends with its client."""
    follower, leader = cluster.follower(), cluster.leader()
    with cluster.client(follower) as one, cluster.client(leader) as other:
        one.delete("list")
        timer = threading.Timer(0.3, lambda: other.rpush("list", "x"))
        timer.start()
        assert one.blpop("list", 10) == ("list", "x")
        began = time.monotonic()
        assert one.blpop("list", 0.3) is None
        assert time.monotonic() - began >= 0.29
        waiting = _raw(cluster, follower)
        waiting.sendall(b"CLIENT ID\r\n")
        number = int(_read(waiting, b"\r\n")[1:])
        waiting.sendall(b"BLPOP list 0\r\n")
        eventually(lambda: other.client_unblock(number) == 1 or one.client_unblock(number) == 1)
        assert _read(waiting, b"*-1\r\n") == b"*-1\r\n"
        gone = _raw(cluster, follower)
        gone.sendall(b"BLPOP list 0\r\n")
        eventually(lambda: other.info("clients")["blocked_clients"] == 1)
        gone.close()
        eventually(lambda: other.info("clients")["blocked_clients"] == 0)
        other.rpush("list", "still there")
        assert one.lrange("list", 0, -1) == ["still there"]


def publish_and_subscribe(cluster):
    """Subscribers and publishers on any node hear of each other."""
    follower, leader = cluster.follower(), cluster.leader()
    for protocol in (2, 3):
        with cluster.client(follower, protocol=protocol) as one, cluster.client(leader) as other:
            heard = one.pubsub()
            heard.subscribe("news")
            heard.psubscribe("n*")
            assert [heard.get_message(timeout=10)["type"] for _ in range(2)] == ["subscribe", "psubscribe"]
            assert other.publish("news", "1") == 2
            assert cluster.client(follower).publish("news", "2") == 2
            got = []
            eventually(lambda: got.append(heard.get_message(timeout=0.1)) or len([m for m in got if m]) == 4)
            assert [m["data"] for m in got if m] == ["1", "1", "2", "2"]
            heard.ping()
            heard.close()
            eventually(lambda: other.pubsub_numsub("news") == [("news", 0)] and other.pubsub_numpat() == 0)
    link = _raw(cluster, follower)
    link.sendall(b"SUBSCRIBE a b\r\nPING\r\nGET x\r\nUNSUBSCRIBE\r\nGET nothing\r\n")
    got = _read(link, b"$-1\r\n")
    assert b"*2\r\n$4\r\npong\r\n$0\r\n\r\n-ERR Can't execute 'get'" in got, got


def subscriptions_that_a_transaction_makes(cluster):
    """They count if it runs, and only then: byte for byte as at the leader."""
    talks = [
        b"MULTI\r\nSUBSCRIBE a\r\nEXEC\r\nPING\r\nGET x\r\nUNSUBSCRIBE\r\n",
        b"MULTI\r\nPSUBSCRIBE a*\r\nSELECT 1\r\nPUNSUBSCRIBE\r\nEXEC\r\nPING\r\nGET x\r\n",
        b"WATCH x\r\nSET x 1\r\nMULTI\r\nSUBSCRIBE a\r\nSELECT 1\r\nEXEC\r\nPING\r\nGET x\r\n",
        b"MULTI\r\nSSUBSCRIBE a\r\nEXEC\r\nGET x\r\n",
        b"MULTI\r\nSELECT 01\r\nEXEC\r\nGET x\r\n",
    ]
    for talk in talks:
        got = []
        for node in (cluster.leader(), cluster.follower()):
            with _raw(cluster, node) as link:
                link.sendall(talk + b"ECHO end\r\n")
                got.append(_read(link, b"end\r\n"))
        assert got[0] == got[1], got


def the_leader_closes_clients_of_followers(cluster):
    """Whom CLIENT KILL counts there is closed, be it idle or waiting."""
    for last in (b"", b"BLPOP nothing 0\r\n"):
        with _raw(cluster, cluster.follower()) as link, cluster.client(cluster.leader()) as leader:
            link.sendall(b"CLIENT ID\r\nSET killed 1\r\n" + last)
            number = int(_read(link, b"+OK\r\n").split()[0][1:])
            eventually(lambda: not last or leader.info("clients")["blocked_clients"])
            assert leader.client_kill_filter(_id=number) == 1
            assert link.recv(100) == b""


def state_of_the_connection(cluster):
    """SELECT, HELLO, CLIENT REPLY, CLIENT SETNAME follow the client to the leader."""
    follower, leader = cluster.follower(), cluster.leader()
    link = _raw(cluster, follower)
    link.sendall(b"SELECT 3\r\nSET where three\r\nSELECT 0\r\nGET where\r\nSELECT 3\r\nGET where\r\n")
    assert _read(link, b"three\r\n") == b"+OK\r\n+OK\r\n+OK\r\n$-1\r\n+OK\r\n$5\r\nthree\r\n"
    link.sendall(b"HELLO 3\r\nHSET h a 1\r\nHGETALL h\r\n")
    assert _read(link, b"$1\r\n1\r\n").endswith(b"%1\r\n$1\r\na\r\n$1\r\n1\r\n")
    link.sendall(b"CLIENT REPLY SKIP\r\nSET r 1\r\nGET r\r\nCLIENT REPLY OFF\r\nINCR r\r\nCLIENT REPLY ON\r\nGET r\r\n")
    assert _read(link, b"2\r\n") == b"$1\r\n1\r\n+OK\r\n$1\r\n2\r\n"
    with cluster.client(follower, client_name="somebody") as named, cluster.client(leader) as other:
        named.get("x")
        address = named.client_info()["addr"]
        shown = [one for one in other.client_list() if one["name"] == "somebody"]
        assert [one["addr"] for one in shown] == [address], shown


def scripts_and_big_replies(cluster):
    """Scripts run at the leader; a reply of megabytes comes back whole, to a client that is slow to take it."""
    with cluster.client(cluster.follower(), decode_responses=False) as client:
        assert client.eval("return redis.call('INCRBY', KEYS[1], ARGV[1])", 1, "s", 5) == 5
        value = bytes(range(256)) * 8_000
        client.set("big", value)
        assert client.get("big") == value
    link = _raw(cluster, cluster.follower())
    link.sendall(b"GET big\r\n" * 20 + b"PING\r\n")
    time.sleep(0.3)
    got = _read(link, b"+PONG\r\n")
    assert len(got) == 20 * (len(value) + 2 + len(b"$2048000\r\n")) + 7


def a_busy_leader_refuses_in_its_own_words(cluster):
    """A script holds the leader, and a follower has to tell it the client's database first: a definite error, and no write."""
    leader, follower = cluster.leader(), cluster.follower()
    with cluster.client(leader) as asking:
        asking.config_set("busy-reply-threshold", 10)
    endless, killing = cluster.client(follower), cluster.client(follower)

    def run():
        try:
            endless.eval("while true do end", 0)
        except redis.ResponseError:
            pass

    with cluster.client(follower, db=9) as client:
        client.execute_command("MULTI")
        client.execute_command("SET", "busy", 1)
        script = threading.Thread(target=run)
        script.start()
        eventually(lambda: _is_busy(killing))
        try:
            client.execute_command("EXEC")
            raise AssertionError("the transaction ran")
        except redis.exceptions.ExecAbortError as error:
            assert "BUSY" in str(error), error
        killing.script_kill()
        script.join()
        assert client.get("busy") is None
    assert killing.get("busy") is None
    with cluster.client(leader) as asking:
        asking.config_set("busy-reply-threshold", 5000)


def _is_busy(client):
    try:
        client.get("busy")
        return False
    except redis.ResponseError as error:
        return "BUSY" in str(error)


def reads_of_the_follower(cluster):
    """READONLY reads here; READONLY LINEARIZABLE sees each acknowledged write at once."""
    follower, leader = cluster.follower(), cluster.leader()
    with cluster.client(follower) as one, cluster.client(leader) as other:
        other.set("stale", "1")
        one.execute_command("READONLY")
        eventually(lambda: one.get("stale") == "1")
        assert one.set("stale", "2")
        other.set("gone", "x", px=50)
        time.sleep(0.2)
        other.set("stale", "3")
        eventually(lambda: one.get("gone") is None and one.get("stale") == "3")
        one.execute_command("READONLY", "LINEARIZABLE")
        for number in range(200):
            other.set("fresh", number)
            assert one.get("fresh") == str(number), number
        one.execute_command("READWRITE")
        assert one.get("fresh") == "199"


def linearizable_reads_know_the_time(cluster):
    """Though nothing is logged by which the follower could learn it."""
    with cluster.client(cluster.follower()) as one, cluster.client(cluster.leader()) as other:
        one.execute_command("READONLY", "LINEARIZABLE")
        other.set("lock", "mine", ex=100)
        time.sleep(0.3)
        assert other.pttl("lock") >= one.pttl("lock") > 0
        for read in (one.get, one.exists, one.keys) * 5:
            other.set("lock", "mine", px=10)
            time.sleep(0.02)
            assert not read("lock"), read.__name__
        for number in range(100):
            other.pipeline().set("lasting", number).set("lock", number, ex=100 if number % 2 else None).execute()
            assert one.pipeline(transaction=False).get("lock").get("lasting").get("lock").execute() == [str(number)] * 3
        other.delete("lock")


def what_nodes_say_of_themselves(cluster):
    """ROLE, INFO, RAFT STATUS and WAIT."""
    follower, leader = cluster.follower(), cluster.leader()
    with cluster.client(follower) as one, cluster.client(leader) as other:
        assert one.role()[:4] == ["slave", "127.0.0.1", cluster.ports[leader], "connected"]
        others = sorted(str(port) for node, port in cluster.ports.items() if node != leader)
        eventually(lambda: sorted(replica[1] for replica in other.role()[2]) == others)
        info = other.info("replication")
        assert info["role"] == "master" and info["connected_slaves"] == 2 and info["slave0"]["state"] == "online"
        info = one.info("replication")
        assert (info["role"], info["master_port"], info["master_link_status"]) == ("slave", cluster.ports[leader], "up")
        assert one.info("raft")["raft_leader"] == other.info("raft")["raft_node_id"]
        other.set("w", 1)
        assert other.wait(1, 1000) >= 1
        assert one.set("w", 2) and one.wait(2, 5000) == 2
        assert one.execute_command("WAITAOF", 1, 2, 5000) == other.execute_command("WAITAOF", 0, 2, 5000) == [1, 2]
        began = time.monotonic()
        assert other.wait(3, 200) == 2 and time.monotonic() - began >= 0.19
        assert len(one.execute_command("RAFT", "STATUS")) > 0


def every_node_keeps_its_own_log_short(cluster):
    """Followers take snapshots at the points of `save`, as the leader does, and not only once."""
    for node in cluster.ports:
        cluster.client(node).config_set("save", "1 1")
    writer = cluster.client(cluster.leader())
    writer.set("snapshot", "due")

    def all_have_two():
        writer.incr("snapshot:round")
        return all(cluster.client(node).info("persistence")["rdb_saves"] >= 2 for node in cluster.ports)

    eventually(all_have_two, 30)
    folders = [cluster.directory / f"node{node}" for node in cluster.ports]
    assert all(list(folder.glob("snapshot-*.rdb")) for folder in folders)
    for node in cluster.ports:
        cluster.client(node).config_set("save", "")


def files_go_out_of_any_node_and_in_at_the_leader(cluster):
    """An export of a follower is what the leader has; the leader alone imports, and all nodes have it then."""
    leader, follower = cluster.leader(), cluster.follower()
    writer, reader = cluster.client(leader), cluster.client(follower)
    writer.mset({f"carried:{number}": number for number in range(2000)})
    files = {node: cluster.directory / f"node{node}" / "files" for node in cluster.ports}
    for path in files.values():
        path.mkdir()
    assert reader.execute_command("HOLDFAST", "EXPORT", "carried.rdb")
    assert _transferred(reader)["export_last_status"] == "ok"
    files[leader].joinpath("carried.rdb").write_bytes(files[follower].joinpath("carried.rdb").read_bytes())
    writer.delete(*(f"carried:{number}" for number in range(0, 2000, 2)))
    try:
        reader.execute_command("HOLDFAST", "IMPORT", "carried.rdb", "REPLACE")
        raise AssertionError("a follower imported")
    except redis.ResponseError as error:
        assert "is not the leader" in str(error), error
    assert writer.execute_command("HOLDFAST", "IMPORT", "carried.rdb", "REPLACE")
    facts = _transferred(writer)
    assert facts["import_last_status"] == "ok" and facts["import_last_keys"] >= 2000, facts
    for node in cluster.ports:
        link = cluster.client(node)
        assert link.mget(f"carried:{number}" for number in range(2000)) == [str(number) for number in range(2000)]
        link.execute_command("READONLY")
        eventually(lambda link=link: link.get("carried:0") == "0")


def _transferred(link):
    """What INFO says once nothing is exported or imported any more."""
    while (facts := link.info("persistence"))["transfer_in_progress"]:
        time.sleep(0.01)
    return facts


def _raw(cluster, node):
    return socket.create_connection(("127.0.0.1", cluster.ports[node]), timeout=15)


def _read(link, end):
    got = b""
    while not got.endswith(end):
        part = link.recv(1 << 20)
        assert part, got
        got += part
    return got


CHECKS = [
    local_and_remote_commands_keep_their_order,
    replies_survive_a_half_closed_connection,
    transactions_and_watches,
    blocking_commands,
    publish_and_subscribe,
    subscriptions_that_a_transaction_makes,
    the_leader_closes_clients_of_followers,
    state_of_the_connection,
    scripts_and_big_replies,
    a_busy_leader_refuses_in_its_own_words,
    reads_of_the_follower,
    linearizable_reads_know_the_time,
    what_nodes_say_of_themselves,
    every_node_keeps_its_own_log_short,
    files_go_out_of_any_node_and_in_at_the_leader,
]
