"""Servers start from what the doctor writes for them, and Holdfast from the data of newer ones."""

import os
import socket

import pytest
from recovery import doctor
from servers import free_port
from servers.polling import wait_for
from servers.wire import encode

from .peers import connect, each_peer, holdfast


def transfer(client, amount):
    client.pipeline().decrby("a", amount).incrby("b", amount).execute()


def with_checksum(body):
    crc = 0
    for byte in body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return body + crc.to_bytes(8, "little")


# An RDB version that no server writes yet, with a template and its hash, and a payload as HIMPORT logs it.
NEWER_IMAGE = with_checksum(b"REDIS0018\xf2\x00\x01\x04name\xfe\x00\x20\x01a\x00\x03ann\xff")
NEWER_COMMAND = encode("RESTORE", "b", 0, b"\x1f\x01\x01\x04name\x02bo\x0f\x00" + bytes(8), "REPLACE")


@each_peer
@pytest.mark.parametrize("cut_bytes", [20, 50], ids=["second-command", "first-command"])
def test_a_repair_after_a_torn_transfer_starts_with_the_later_writes(files, peer, cut_bytes):
    with peer.server(mode="durable") as server:
        connect(server).set("a", 100)
        transfer(connect(server), 30)
        server.kill()
        (log,) = server.directory.glob("appendonlydir/*.incr.aof")
        os.truncate(log, log.stat().st_size - cut_bytes)
        connect(server.start()).set("later", "yes")
        transfer(connect(server), 1)
        server.kill()
        doctor.run("repair", server.directory, "--for", peer.name, "--output", files / "data", status=1)
    for mode in ("volatile", "durable"):
        with peer.server(directory=files / "data", mode=mode) as server:
            assert connect(server).mget("a", "b", "later") == [b"99", b"1", b"yes"]


@each_peer
def test_a_server_starts_although_a_library_uses_valkeys_names(files, peer):
    code = b"#!lua name=l\nserver.register_function('f',function()end)"
    dump = files / "dump.rdb"
    dump.write_bytes(with_checksum(b"REDIS0011\xf5" + bytes([len(code)]) + code + b"\x00\x01a\x011\xff"))
    is_kept = peer.name.startswith("valkey")
    for verb in ("convert", "repair"):
        doctor.run(verb, dump, "--for", peer.name, "--output", files / verb, status=0 if is_kept else 1)
        with peer.server(directory=files / verb, mode="durable") as server:
            assert connect(server).get("a") == b"1"
            assert len(connect(server).function_list()) == is_kept


def test_hash_templates_are_imported(server, files):
    file = files / "newer.aof"
    file.write_bytes(NEWER_IMAGE + NEWER_COMMAND)
    with holdfast(server, "--import", file) as node:
        assert_has_templates(node)


def test_hash_templates_are_replicated(server):
    with holdfast(server) as node, socket.create_server(("127.0.0.1", free_port())) as primary:
        primary.settimeout(120)
        connect(node).replicaof(*primary.getsockname())
        with primary.accept()[0] as link, link.makefile("rb") as lines:
            while (name := read_command(lines)[0].upper()) != b"PSYNC":
                link.sendall({b"PING": b"+PONG\r\n", b"REPLCONF": b"+OK\r\n"}.get(name, b"-ERR unknown command\r\n"))
            link.sendall(b"+FULLRESYNC %s 0\r\n$%d\r\n" % (b"a" * 40, len(NEWER_IMAGE)) + NEWER_IMAGE + NEWER_COMMAND)
            wait_for(lambda: node.serves() and connect(node).exists("b"), "the command", tolerated=Exception)
            assert_has_templates(node)


def assert_has_templates(node):
    assert [connect(node).hgetall(key) for key in "ab"] == [{b"name": b"ann"}, {b"name": b"bo"}]
    wait_for(lambda: "newer RDB version" in node.log_tail(1 << 20), "the warning")


def read_command(lines):
    return [lines.read(int(lines.readline()[1:]) + 2)[:-2] for _ in range(int(lines.readline()[1:]))]
