"""Members that are listed by host name."""

import os
import re
import subprocess
from pathlib import Path

from servers import web
from servers.group import Group
from servers.polling import wait_for


def named_group(server, directory, *options):
    """Returns a group whose members have names, and the file that silences their name server."""
    shim, silence = directory / "name_server.so", directory / "silence"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", shim, Path(__file__).with_name("name_server.c"), "-ldl"], check=True)
    group = Group(server, options=options)
    for node in group.nodes:
        node.extra = tuple(word.replace("=127.0.0.1:", "=nodes.test:") for word in node.extra)
        node.environment = {**os.environ, "LD_PRELOAD": str(shim), "SILENCE": str(silence)}
        node.enable_http()
    return group, silence


def test_an_election_needs_no_name_server(server, tmp_path):
    group, silence = named_group(server, tmp_path)
    with group:
        leader, survivors = group.leader(), group.followers()
        for node in survivors:
            wait_for(lambda node=node: answering_count(node) == 2, "the followers to probe each other")
        silence.touch()
        leader.kill()
        for node in survivors:
            wait_for(lambda node=node: node.call("SET", "key", "value"), "a write")


def test_nodes_that_restart_without_a_name_server_say_so_and_give_nothing_up(server, tmp_path):
    group, silence = named_group(server, tmp_path)
    with group:
        leader, followers = group.leader(), group.followers()
        silence.touch()
        for node in followers:
            node.kill()
        group.start()
        for node in followers:
            node.await_log(r"no quorum: .* the lookup of nodes\.test")
            node.await_log(r"refused a peer: .* the lookup of nodes\.test")
            assert not re.search("--rejoin|RAFT REPLACE|force|Lost quorum", node.log_path.read_text())
        silence.unlink()
        wait_for(lambda: leader.call("SET", "key", "value"), "a write")


def answering_count(node):
    return len(re.findall(r"^holdfast_peer_up\S+ 1$", web.get(node.http_port, "/metrics"), re.MULTILINE))
