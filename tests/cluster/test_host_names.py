"""Members that are listed by host name."""

import os
import re
import subprocess
from pathlib import Path

from servers import web
from servers.group import Group
from servers.polling import wait_for


def test_an_election_needs_no_name_server(server, tmp_path):
    shim, silence = tmp_path / "name_server.so", tmp_path / "silence"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", shim, Path(__file__).with_name("name_server.c"), "-ldl"], check=True)
    group = Group(server)
    for node in group.nodes:
        node.extra = tuple(word.replace("=127.0.0.1:", "=nodes.test:") for word in node.extra)
        node.environment = {**os.environ, "LD_PRELOAD": str(shim), "SILENCE": str(silence)}
        node.enable_http()
    with group:
        leader, survivors = group.leader(), group.followers()
        for node in survivors:
            wait_for(lambda node=node: answering_count(node) == 2, "the followers to probe each other")
        silence.touch()
        leader.kill()
        for node in survivors:
            wait_for(lambda node=node: node.call("SET", "key", "value"), "a write")


def answering_count(node):
    return len(re.findall(r"^holdfast_peer_up\S+ 1$", web.get(node.http_port, "/metrics"), re.MULTILINE))
