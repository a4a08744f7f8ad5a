"""Ports, waiting for replicas, and orderly ends. Caller: `__main__.py`."""

import contextlib
import dataclasses
import json
import os
import pathlib
import select
import signal
import socket
import tempfile
import threading
import time

import redis

from place import Place, error_of, expect, expect_like, wait_for
from servers import free_port


def wait_alone(place):
    """WAIT on a node without replicas: nobody else ever has the write, and its timeout is kept."""
    with place.server() as (_, link):
        link.set("a", "b")
        expect(link.wait(0, 1000), 0, "WAIT for nobody")
        began = time.monotonic()
        expect(link.wait(1, 200), 0, "WAIT for one")
        expect(0.15 < time.monotonic() - began < 5, True, "how long it waits")
        expect_like(error_of(link, "WAIT", "-1", "0"), "*", "WAIT for less than nobody")
        expect_like(error_of(link, "WAIT", "1", "-1"), "*timeout is negative*", "WAIT for less than no time")


def a_rewritten_file(place):
    """What CONFIG SET has changed is there after CONFIG REWRITE and a restart, and so are the file's comments."""
    with place.server() as (_, link):
        expect_like(error_of(link, "CONFIG", "REWRITE"), "*running without a config file*", "without a file")
    with tempfile.TemporaryDirectory() as folder:
        file = pathlib.Path(folder, "server.conf")
        file.write_text("# ours\ntimeout 70\nhz 20\n")
        with Place(dataclasses.replace(place.flavour, config_file=str(file))).server() as (server, link):
            link.config_set("timeout", 80, "maxmemory-policy", "volatile-ttl")
            link.config_rewrite()
            server.kill()
            found = place.client(server.start()).config_get("timeout", "hz", "maxmemory-policy")
        expect(found, {"timeout": "80", "hz": "20", "maxmemory-policy": "volatile-ttl"}, "the settings")
        expect_like(file.read_text(), "# ours\ntimeout 80\n*", "the file")


def a_file_with_all_options(place):
    """Each option is read as it was written."""
    with tempfile.TemporaryDirectory() as folder:
        file = pathlib.Path(folder, "server.conf")
        file.touch()
        with Place(dataclasses.replace(place.flavour, config_file=str(file))).server() as (server, link):
            before = link.config_get("*")
            link.execute_command("DEBUG", "CONFIG-REWRITE-FORCE-ALL")
            server.kill()
            expect(place.client(server.start()).config_get("*"), before, "the settings")
        expect_like(file.read_text(), "*\nhz 10\n*", "the file")


def options_that_are_not_followed(place):
    """They are warned of, at the start and by CONFIG SET."""
    if place.flavour.name != "holdfast":
        return  # Redis follows them
    with place.server("--list-compress-depth", "2") as (server, link):
        link.config_set("appendfsync", "no")
        expect(wait_for(lambda: "appendfsync" in server.log_path.read_text()), True, "whether it is logged")
        expect_like(server.log_path.read_text(), "*WARN*list-compress-depth*WARN*appendfsync*", "the log")


def another_port(place):
    """CONFIG SET port moves the server; a port that is taken leaves it where it is."""
    with place.server() as (server, link):
        port = free_port(server.port + 1)
        if error_of(link, "CONFIG", "SET", "port", str(port)):
            raise AssertionError("CONFIG SET port is refused")
        moved = redis.Redis(port=port, socket_timeout=5)
        expect(moved.ping(), True, "PING on the new port")
        moved.config_set("port", server.port)
        expect(place.client(server).ping(), True, "PING on the old port again")


def another_address(place):
    """CONFIG SET bind moves the server to other addresses of the same port; if one cannot be had, it stays."""
    with place.server() as (server, link):
        expect_like(error_of(link, "CONFIG", "SET", "bind", "192.0.2.1"), "*Failed to bind to specified addresses*", "an address of nobody's")
        expect(place.client(server).ping(), True, "PING where the server was")
        link.config_set("bind", "127.0.0.2 -192.0.2.1")
        elsewhere = redis.Redis(host="127.0.0.2", port=server.port, socket_timeout=5)
        expect(elsewhere.ping(), True, "PING at the new address")
        expect_like(error_of(place.client(server), "PING"), "*refused*", "PING at the old address")
        expect(link.ping(), True, "PING over the old connection")
        elsewhere.config_set("bind", "*")
        expect(place.client(server).ping(), True, "PING where all addresses are served")


def monitors_leave_keys_alone(place):
    """A client that sees all commands can neither read nor write keys until RESET."""
    with place.server() as (_, link):
        watcher = link.connection_pool.get_connection()
        answers = {}
        for words in (("MONITOR",), ("GET", "a"), ("PUBLISH", "a", "b"), ("RESET",), ("GET", "a")):
            watcher.send_command(*words)
            try:
                answers[words] = watcher.read_response()
            except redis.ResponseError as error:
                answers[words] = str(error)
                refused = "Replica can't interact with the keyspace"
                expect(answers[words], refused, f"{words} from a monitor")
        expect([answers["MONITOR",], answers["RESET",], answers["GET", "a"]], ["OK", "RESET", None], "the other answers")


def shutdown_command(place):
    """SHUTDOWN ends the process in order; what was written is there afterwards."""
    for words in (("SHUTDOWN",), ("SHUTDOWN", "NOSAVE"), ("SHUTDOWN", "SAVE"), ("SHUTDOWN", "SAVE", "NOW", "FORCE")):
        with place.server() as (server, link):
            link.set("a", "b")
            expect_like(error_of(link, "SHUTDOWN", "NOSUCH"), "*syntax error*", "SHUTDOWN with a word too many")
            expect_like(error_of(link, "SHUTDOWN", "ABORT"), "*No shutdown in progress*", "SHUTDOWN ABORT")
            expect_like(error_of(link, *words), "closed*", f"the reply to {words}")
            expect(wait_for(lambda: not server.alive(), 20), True, f"whether {words} ends the process")
            expect(server.process.returncode, 0, f"the exit status after {words}")
            server.start()
            expect(place.client(server).get("a"), "b", f"the value after {words}")


@contextlib.contextmanager
def _failing_saves(server):
    moved = server.directory.rename(server.directory.with_suffix(".moved"))
    try:
        (moved / "dump.rdb").unlink(missing_ok=True)
        (moved / "dump.rdb").mkdir()  # Redis follows its directory
        yield
    finally:
        moved.rename(server.directory)


def shutdown_whose_save_fails(place):
    """The server stays, unless it is forced to go."""
    with place.server() as (server, link):
        link.set("a", "b")
        with _failing_saves(server):
            expect_like(error_of(link, "SHUTDOWN", "SAVE"), "*Errors trying to SHUTDOWN*", "SHUTDOWN SAVE")
            expect(link.get("a"), "b", "a read after that")
            error_of(link, "SHUTDOWN", "SAVE", "FORCE")
            expect(wait_for(lambda: not server.alive(), 20), True, "whether FORCE ends the process")


def shutdown_amid_a_save(place):
    """Nothing of the unfinished snapshot is left once the server is back."""
    with place.server("--enable-debug-command", "yes") as (server, link):

        def unfinished():
            return [*server.directory.glob("temp-*"), *server.directory.glob("*.tmp")]

        def is_saving():
            error_of(link, "BGSAVE")
            return unfinished()

        link.execute_command("DEBUG", "POPULATE", 500_000)
        link.set("a", "b")
        expect(wait_for(is_saving), True, "whether a save has begun")
        error_of(link, "SHUTDOWN", "NOSAVE")
        expect(wait_for(lambda: not server.alive(), 20), True, "whether the process ends")
        server.start()
        expect((unfinished(), place.client(server).get("a")), ([], "b"), "files, and the value")


def a_pipeline_lets_others_in(place):
    """Other clients are served between the slow commands of one pipeline."""
    if place.flavour.name != "holdfast":
        return  # Redis runs all that it has read
    with place.server("--enable-debug-command", "yes") as (server, link):
        link.ping()
        with socket.create_connection(("127.0.0.1", server.port)) as busy:
            busy.sendall(b"CLIENT REPLY OFF\r\n" + b"DEBUG SLEEP 0.03\r\n" * 50 + b"CLIENT REPLY ON\r\n")
            served = 0
            while not select.select([busy], [], [], 0.01)[0]:
                served += link.ping()
        expect(served >= 5, True, f"{served} replies to another client")


def logs_as_json(place):
    """Each line is one object."""
    if place.flavour.name != "holdfast":
        return  # Redis 7.0 has none
    with place.server("--log-format", "json") as (server, _):
        expect(wait_for(server.log_path.read_text), True, "whether anything is logged")
        expect({type(json.loads(line)) for line in server.log_path.read_text().split("\n")[:-1]}, {dict}, "the lines")


def signals(place):
    """SIGTERM and SIGINT end the process in order; SIGHUP does not."""
    for number in (signal.SIGTERM, signal.SIGINT):
        with place.server() as (server, link):
            os.kill(server.pid, signal.SIGHUP)
            link.set("a", "b")
            os.kill(server.pid, number)
            expect(wait_for(lambda: not server.alive(), 20), True, f"whether signal {number} ends the process")
            expect(server.process.returncode, 0, f"the exit status after signal {number}")
            server.start()
            expect(place.client(server).get("a"), "b", f"the value after signal {number}")


def a_slow_reader_at_the_end(place):
    """Who still sends at SIGTERM gets the replies of all that was executed, also those that the kernel holds."""
    if place.flavour.name != "holdfast":
        return  # Redis resets the connection
    with place.server() as (server, link), socket.create_connection(("127.0.0.1", server.port)) as slow:

        def flood():
            with contextlib.suppress(OSError):
                while True:
                    slow.sendall(b"INCR n\r\n" * 1000)

        threading.Thread(target=flood, daemon=True).start()
        expect(wait_for(lambda: int(link.get("n") or 0) > 200_000, 60), True, "whether replies pile up")
        os.kill(server.pid, signal.SIGTERM)
        answered = 0
        while replies := slow.recv(16384):
            answered += replies.count(b"\n")
            time.sleep(0.002)
        slow.shutdown(socket.SHUT_WR)
        expect(wait_for(lambda: not server.alive(), 20), True, "whether the process ends")
        expect(place.client(server.start()).get("n"), str(answered), "how many were executed")


def signals_that_save(place):
    """Where that is configured a snapshot is taken first. If it fails the server stays, unless it is forced to go."""
    with place.server("--shutdown-on-sigterm", "save", "--shutdown-on-sigint", "save force") as (server, link):
        link.set("a", "saved")
        os.kill(server.pid, signal.SIGTERM)
        expect(wait_for(lambda: not server.alive(), 20), True, "whether SIGTERM ends the process")
        expect(b"saved" in (server.directory / "dump.rdb").read_bytes(), True, "whether the file has the key")
        link = place.client(server.start())
        with _failing_saves(server):
            os.kill(server.pid, signal.SIGTERM)
            said = "the final snapshot failed" if place.flavour.name == "holdfast" else "can't exit"
            expect(wait_for(lambda: said in server.log_path.read_text(), 20), True, "whether the failure is logged")
            expect(link.get("a"), "saved", "a read after that")
            os.kill(server.pid, signal.SIGINT)
            expect(wait_for(lambda: not server.alive(), 20), True, "whether `force` ends the process")


def an_end_that_waits_for_its_snapshot(place):
    """SHUTDOWN ABORT takes back a signal or a command; a second signal insists."""
    if place.flavour.name != "holdfast":
        return  # Redis serves nobody meanwhile
    with place.server("--shutdown-on-sigterm", "save", "--holdfast-snapshot-rate-limit", "100kb") as (server, link):
        link.execute_command("DEBUG", "POPULATE", 500_000)

        def abort():
            expect(wait_for(lambda: not error_of(link, "SHUTDOWN", "ABORT")), True, "whether there was an end to abort")
            expect_like(error_of(link, "SHUTDOWN", "ABORT"), "*No shutdown in progress*", "a second ABORT")

        os.kill(server.pid, signal.SIGTERM)
        abort()
        with socket.create_connection(("127.0.0.1", server.port), timeout=10) as other:
            other.sendall(b"SHUTDOWN SAVE\r\n")
            abort()
            expect_like(other.recv(100), "*Errors trying to SHUTDOWN*", "the reply to the command")
        os.kill(server.pid, signal.SIGTERM)
        expect(wait_for(lambda: server.log_path.read_text().count("SIGTERM: ") == 2), True, "whether the signal has come")
        os.kill(server.pid, signal.SIGTERM)
        expect(wait_for(lambda: not server.alive(), 20), True, "whether a second signal ends the process")
        expect((place.client(server.start()).dbsize(), [*server.directory.glob("*.tmp")]), (500_000, []), "keys and files")


def signals_that_wait_for_nothing(place):
    """Neither for a script without an end, nor a second one for the snapshot of the first."""
    if place.flavour.name != "holdfast":
        return  # Redis waits for both
    options = ("--shutdown-on-sigterm", "save force", "--holdfast-snapshot-rate-limit", "10kb", "--busy-reply-threshold", "50")
    with place.server(*options) as (server, link):
        with socket.create_connection(("127.0.0.1", server.port)) as other:
            other.sendall(b"""EVAL "redis.call('set', 'half', 1) while true do end" 0\r\n""")
            expect(wait_for(lambda: "BUSY" in error_of(link, "GET", "a")), True, "whether the script is busy")
            os.kill(server.pid, signal.SIGTERM)
            expect(wait_for(lambda: not server.alive(), 20), True, "whether the process ends beside a script")
        link = place.client(server.start())
        expect(link.exists("half"), 0, "what the script has left")
        link.execute_command("DEBUG", "POPULATE", 500_000)
        os.kill(server.pid, signal.SIGTERM)
        expect(wait_for(lambda: [*server.directory.glob("*.tmp")]) and server.alive(), True, "whether a snapshot has begun")
        os.kill(server.pid, signal.SIGTERM)
        expect(wait_for(lambda: not server.alive(), 20), True, "whether a second signal ends the process")


def a_unix_socket(place):
    """`unixsocket` serves beside the port."""
    with place.server() as (server, _):
        pass
    path = f"/tmp/holdfast-proof-{os.getpid()}.sock"
    with place.server("--unixsocket", path) as (server, link):
        local = redis.Redis(unix_socket_path=path, decode_responses=True)
        local.set("a", "b")
        expect(link.get("a"), "b", "what was written through the socket")
        local.close()
    if os.path.exists(path):
        os.unlink(path)


def scripts_across_slots(place):
    """Without a cluster the flags about slots are read, and bind nobody."""
    writes = "redis.call('set', 'foo', 'bar') redis.call('set', 'bar', 'foo') return 'done'"
    with place.server() as (_, link):
        for first in ("", "#!lua\n", "#!lua flags=allow-cross-slot-keys\n", "#!lua flags=no-cluster\n"):
            expect(link.eval(first + writes, 0), "done", f"a script that begins with {first!r}")
            expect(link.eval(first + writes, 1, "bar"), "done", f"one that names another key, behind {first!r}")
        expect_like(error_of(link, "EVAL", "#!lua flags=cross\n" + writes, 0), "*Unexpected flag in script shebang: cross*", "a wrong flag")
        for flags in ("", ", flags = {'allow-cross-slot-keys'}", ", flags = {'no-cluster'}"):
            text = "#!lua name=l\nredis.register_function{function_name = 'f', callback = function() %s end%s}"
            link.execute_command("FUNCTION", "LOAD", "REPLACE", text % (writes, flags))
            expect(link.execute_command("FCALL", "f", 0), "done", f"a function with {flags!r}")


TESTS = [wait_alone, a_rewritten_file, another_port, another_address, monitors_leave_keys_alone, shutdown_command,
         shutdown_whose_save_fails, shutdown_amid_a_save, a_pipeline_lets_others_in, logs_as_json, signals, a_unix_socket, scripts_across_slots,
         a_file_with_all_options, options_that_are_not_followed, signals_that_save, an_end_that_waits_for_its_snapshot,
         signals_that_wait_for_nothing, a_slow_reader_at_the_end]
