"""The count of self-repairs in the metrics."""

import re
import shutil

from servers import web
from servers.group import Group
from servers.polling import wait_for


def test_every_node_counts_the_repairs_also_after_a_restart(server):
    group = Group(server, options=("--holdfast-self-repair", "yes"))
    for node in group.nodes:
        node.enable_http()

    def await_count(count):
        def has_count(node):
            found = re.findall(r"^holdfast_self_repair(?:s_total|_running_nodes) (\d+)", web.get(node.http_port, "/metrics"), re.MULTILINE)
            return found == [str(count), "0"]

        wait_for(lambda: all(map(has_count, group.nodes)), f"{count} repairs")

    with group:
        await_count(0)
        for count, victim in enumerate(group.nodes[:2], 1):
            victim.kill()
            shutil.rmtree(victim.directory)
            victim.directory.mkdir()
            victim.launch()
            await_count(count)
        group.kill()
        group.start()
        await_count(2)
