"""A sample of each kind of state that the engine declares, and what a node holds of each."""

import re
import shutil
import socket

from recovery import doctor
from servers import free_port, repository_root
from servers.polling import wait_for

SCRIPTS = "loaded scripts"
LIBRARIES = "function libraries"
USERS = "ACL users"
DIGESTS = "digests of configured users"
INDEXES = "search indexes"
SETTINGS = "replicated settings"
RULES = "rules of change streams"
REPAIRS = "self-repairs"
BUILDS = "builds of search indexes"
IMPORTS = "unfinished imports"
COPIES = "states of copies"
CONFIGURATIONS = "configurations of members"

# The snapshot field of each kind, by its name in reports.
PORTABLE = {
    SCRIPTS: "lua",
    LIBRARIES: "function",
    USERS: "hf-acl-user",
    DIGESTS: "hf-acl-seeded",
    INDEXES: "hf-index",
    SETTINGS: "hf-config",
    RULES: "hf-changes",
}
FIELDS = {
    **PORTABLE,
    "clock records": "hf-clock",
    "script flushes": "hf-script-flushes",
    "purges of the history": "hf-purge",
    "settings of the leader": "hf-config-leader",
    "sources of data": "hf-source",
    "slots": "hf-slots",
    REPAIRS: "hf-repair",
    BUILDS: "hf-index-build",
    IMPORTS: "hf-import",
    COPIES: "hf-copy",
    CONFIGURATIONS: "hf-configured",
}

# These give a group a digest of configured users, and a setting of its leader.
OPTIONS = ("--user", "configured", "on", ">password", "--maxmemory-samples", "7")


def declared():
    """Whether each declared kind is portable, by name."""
    source = (repository_root() / "src/crates/engine/state/kinds.rs").read_text()
    found = re.findall(r'^    name: "([^"]+)",$.*?^    portable: (Some|None)', source, re.MULTILINE | re.DOTALL)
    return {name: portable == "Some" for name, portable in found}


def library(name, function):
    return f"#!lua name={name}\nredis.register_function('{function}', function() return 1 end)"


def define(node, name):
    """Gives a leader a key, and an entry of each kind that clients can name."""
    node.call("SCRIPT", "LOAD", f"return '{name}'")
    node.call("FUNCTION", "LOAD", library(name, name))
    node.call("ACL", "SETUSER", name, "on", ">password", "(~report:* +get)")
    node.call("FT.CREATE", name, "PREFIX", 1, f"{name}:", "SCHEMA", "owner", "TAG")
    node.call("CHANGES", "CREATE", f"{name}-log", "PREFIX", f"{name}:")
    node.call("HSET", f"{name}:1", "owner", "ann")


def silent_primary():
    return socket.create_server(("127.0.0.1", free_port()))


def fill(node, clock):
    """Gives every kind to an empty leader that has OPTIONS and this clock, except those that follow a failure or a full sync."""
    with silent_primary() as primary:
        wait_for(lambda: node.call("REPLICAOF", *primary.getsockname()), "REPLICAOF")
        node.call("REPLICAOF", "NO", "ONE")
    node.call("SCRIPT", "FLUSH")
    node.call("SHARD", "INIT")
    node.call("CONFIG", "SET", "maxmemory-policy", "volatile-ttl")
    define(node, "first")
    node.call("HOLDFAST", "HISTORY", "PURGE")
    clock.set(1)
    absent = {REPAIRS, BUILDS, IMPORTS, COPIES}
    wait_for(lambda: node.call("INCR", "writes") and {kind for kind, it in state_of(node).items() if not it} == absent, "every kind")


def saved(node):
    """Takes a snapshot, and returns the path of a copy, which no later snapshot replaces."""
    wait_for(lambda: node.call("SAVE"), "a snapshot")
    return shutil.copyfile(node.directory / "dump.rdb", node.directory / "saved-by-test")


def state_of(node):
    """The entries of each kind in a new snapshot."""
    summary = doctor.report("inspect", saved(node))
    state = {kind: sorted(value for name, value in summary["aux"] if name == field) for kind, field in FIELDS.items()}
    # The summary only counts libraries, and has all rules in one field, with the keys of this shard's streams.
    if summary["functions"]:
        state[LIBRARIES] = [it["library_code"] for it in node.call("FUNCTION", "LIST", "WITHCODE")]
    if state[RULES]:
        parts = ("name", "db", "prefixes", "ops", "values", "maxlen")
        state[RULES] = [str([rule[part] for part in parts]) for rule in node.call("CHANGES", "LIST")]
    return state
