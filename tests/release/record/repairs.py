"""The writes of format level 6: self-repairs, decisions on index builds, a shared password, and newer rules and settings."""

import shutil

from servers.polling import wait_for
from servers.resp3 import Client, ReplyError

from .nodes import Nodes

# A start without this line would delete the user.
USER_LINE = "user configured on >password +ping"
OPTIONS = ("--holdfast-self-repair", "yes", *f"--{USER_LINE}".split())
PREFIXES = ("snapshot_", "log_")
SETTINGS = {"snapshot_": ("holdfast-self-repairs-per-day", "7"), "log_": ("holdfast-read-leases", "yes")}
FILL = "for number = 1, 3000 do redis.call('HSET', 'row:' .. number, 'text', string.rep('x', 500)) end"
# These fields copy the 1.5 MB of FILL 40 times, which does not fit in ROOM_BYTES.
COPIES = [word for number in range(40) for word in ("text", "AS", f"copy{number}", "TAG")]
ROOM_BYTES = 24 << 20


def write(nodes: Nodes) -> None:
    """Each kind of state is in the snapshots and in the logs. The logs end without a password."""
    nodes.clients()[0]("EVAL", FILL, 0)
    _write_part(nodes, "snapshot_")
    clients = nodes.clients()
    _set_password(clients, "shared")
    for client in clients:
        client("READONLY", "LINEARIZABLE")
        client("EXISTS", "absent")
        client("SAVE")
    _set_password(clients, "")
    _write_part(nodes, "log_")


def _set_password(clients: list[Client], password: str) -> None:
    for client in clients:
        client("CONFIG", "SET", "requirepass", password)


def _write_part(nodes: Nodes, prefix: str) -> None:
    leader, _, follower = nodes.clients()
    lost = nodes.nodes[int(follower.info()["raft_node_id"]) - 1]
    lost.kill()
    shutil.rmtree(lost.directory)
    lost.launch()
    wait_for(lambda: lost.call("EXISTS", "row:1") and not leader.info()["self_repair_running"], "the repair")

    leader = nodes.clients()[0]
    leader("CONFIG", "SET", *SETTINGS[prefix])
    leader("ACL", "SETUSER", f"{prefix}operator", "on", "nopass", "+raft|session", "+holdfast|restore")
    leader("CONFIG", "SET", "maxmemory", int(leader.info()["used_memory"]) + ROOM_BYTES)
    leader("FT.CREATE", f"{prefix}reverted", "PREFIX", 1, "row:", "SCHEMA", "other", "TAG")
    wait_for(lambda: leader(*_count(f"{prefix}reverted")), "the build")
    leader("FT.CREATE", f"{prefix}failed", "PREFIX", 1, "row:", "SCHEMA", *COPIES)
    wait_for(lambda: "OOM failure" in str(leader("FT.INFO", f"{prefix}failed")), "the failure")
    leader("FT.ALTER", f"{prefix}reverted", "SCHEMA", "ADD", *COPIES)
    wait_for(lambda: "after FT.ALTER failed" in str(leader("FT.INFO", f"{prefix}reverted")), "the reversal")
    leader("CONFIG", "UNSET", "maxmemory")


def reads(client: Client) -> list:
    """Pairs of command and reply that every node gives."""
    commands = [
        ["DBSIZE"],
        ["DEBUG", "DIGEST"],
        ["ACL", "LIST"],
        *(["CONFIG", "GET", name] for name, _ in SETTINGS.values()),
    ]
    return [_ask(client, command) for command in commands]


def continuation(client: Client) -> list:
    """Pairs of command and reply that show the outcome of each build, and log in as the configured user."""
    counts = [_count(prefix + name) for prefix in PREFIXES for name in ("reverted", "failed")]
    return [_ask(client, it) for it in (["HSET", "row:new", "other", "x"], *counts, ["AUTH", "configured", "password"])]


def _count(index: str) -> list[str]:
    return ["FT.SEARCH", index, "*", "LIMIT", "0", "0"]


def _ask(client: Client, command: list[str]) -> list:
    try:
        return [command, client(*command)]
    except ReplyError as error:
        text = str(error)
        return [command, {"error": text[text.index("OOM") :]}]
