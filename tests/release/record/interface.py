"""Lists what programs can rely on: commands, options, flags, INFO fields, metrics and HTTP routes."""

import http.client
import json
import re
import subprocess

from servers.group import HTTP_PORT_OFFSET

# What neither CONFIG GET nor the option table of --help shows, each with sample arguments.
FLAGS = [
    ["--import", "dump.rdb"],
    ["--import", "backup", "--import-time", "2026-01-01T00:00:00Z"],
    ["--import", "dump.rdb", "--import-setting", "maxmemory", "1gb"],
    ["--export", "dump.rdb"],
    *(["--export", "dump.rdb", "--target", target] for target in ("7.0", "7.4", "8", "8.8", "stack", "valkey9")),
    ["--export", "dump.rdb", "--allow-loss"],
    ["--check-config"],
    ["--init"],
    ["--rejoin"],
    ["--force-new-cluster"],
    ["--accept-data-loss"],
    ["--rename-command", "flushall", "wipe"],
    ["--user", "someone", "on"],
    ["--loadmodule", "module.so"],
    ["--list-max-ziplist-entries", "1"],
    ["--list-max-ziplist-value", "1"],
    ["--lua-replicate-commands", "yes"],
]
ROUTES = ["/", "/health", "/ready", "/metrics", "/status.json"]
SAMPLE_VALUES = {"BYTES": "4194304", "DURATION": "1h", "FIRST-LAST": "0-8191", "SIZE": "512M", "URL": "redis://host"}
UNKNOWN_OPTION = "no-such-option"


def commands(client):
    """Commands and subcommands. DEBUG lists its subcommands only in its help."""
    debug = [line.split()[0].lower() for line in client("DEBUG", "HELP")[1:] if not line.startswith(" ")]
    return sorted(client("COMMAND", "LIST") + [f"debug|{name}" for name in debug])


def options(client, server):
    """The names that CONFIG GET answers, hidden ones included."""
    names = set(client("CONFIG", "GET", "*")) | set(re.findall(r"--([a-z][\w-]+)", _output(server, "--help")))
    return sorted(name for name in names if client("CONFIG", "GET", name))


def flags(client, server):
    """Command lines that the server accepts: every flag, and every option with its current value."""
    lines = list(FLAGS)
    for name in options(client, server):
        value = "data" if name == "dir" else client("CONFIG", "GET", name)[name]
        candidates = [[f"--{name}", value], [f"--{name}", *value.split()], [f"--{name}", "no", "one"]]
        lines.append(next(line for line in candidates if _accepts(server, line)))
    assert all(_accepts(server, line) for line in lines)
    return lines


def info_fields(client):
    """`section.field`, and `section.field.part` for values such as `keys=1,expires=0`. Peers' numbers become N."""
    fields, section = set(), ""
    for line in client("INFO", "everything").splitlines():
        if line.startswith("# "):
            section = line[2:].lower()
            fields.add(section)
        elif line:
            name, value = line.split(":", 1)
            name = re.sub(r"^(raft_peer|slave)\d+$", r"\1N", name)
            # These have one line for each command or error seen so far; INFO's own stands for all.
            if section.endswith("stats") and section != "stats" and not name.endswith("_info"):
                continue
            fields.add(f"{section}.{name}")
            fields.update(f"{section}.{name}.{part}" for part in re.findall(r"(?:^|,)([a-z][\w.]*)=", value))
    return sorted(fields)


def routes(client):
    """Each route with its status and content type."""
    responses = ((path, _get(client, path)) for path in ROUTES)
    return [[path, str(response.status), response.headers["content-type"]] for path, response in responses]


def http_names(client):
    """`metric type`, `sample` and `sample{label}` from /metrics, and `status.field.field` from /status.json."""
    names = set(_fields("status", json.load(_get(client, "/status.json"))))
    for line in _get(client, "/metrics").read().decode().splitlines():
        if line.startswith("# TYPE "):
            names.add(line.removeprefix("# TYPE "))
        elif not line.startswith("#"):
            name = re.match(r"\w+", line)[0]
            names.update([name], (f"{name}{{{label}}}" for label in re.findall(r'(\w+)="', line)))
    return sorted(names)


def _fields(path, value):
    yield path
    if isinstance(value, dict):
        for name, field in value.items():
            yield from _fields(f"{path}.{name}", field)
    elif isinstance(value, list):
        for item in value:
            yield from _fields(path, item)


def _get(client, path):
    connection = http.client.HTTPConnection("127.0.0.1", client.socket.getpeername()[1] + HTTP_PORT_OFFSET)
    connection.request("GET", path)
    return connection.getresponse()


def doctor_flags(doctor):
    """Command lines that the doctor accepts before `--help`: every subcommand, flag, alias and listed value."""
    lines = [["-h"], ["-V"], ["--version"]]
    for name in _subcommands(doctor):
        text = _output(doctor, *name, "--help")
        lines += [name, [*name, "-h"]]
        for shells in re.findall(r"\[possible values: (.*)\]", text):
            lines += [[*name, shell] for shell in shells.split(", ")]
        options = text.split("Options:")[1].partition("\nExamples:")[0]
        for entry in re.split(r"^ {2,6}(?=--|-h,)", options, flags=re.MULTILINE)[1:]:
            if found := re.match(r"(--[\w-]+)(?: <(\S+)>)?", entry):
                flag, placeholder = found.groups()
                values = re.findall(r"^ +- ([\w.-]+):", entry, re.MULTILINE) or [SAMPLE_VALUES.get(placeholder, "1")]
                for spelling in [flag, *re.findall(r"\[alias: (--[\w-]+)\]", entry)]:
                    lines += [[*name, spelling, value] for value in values] if placeholder else [[*name, spelling]]
    for line in lines:
        _output(doctor, *line, "--help")
    return lines


def _subcommands(doctor, *parents):
    """The words of each subcommand, also of nested ones."""
    listing = _output(doctor, *parents, "--help").partition("\nUsage:")[2].partition("\nOptions:")[0]
    names = re.findall(r"^  (\w+)", listing, re.MULTILINE) + re.findall(r"\[alias:\s+(\w+)\]", listing)
    for name in sorted(set(names) - {"help"}):
        yield [*parents, name]
        yield from _subcommands(doctor, *parents, name)


def _accepts(server, line):
    """Options are checked in order, so an error about the last one shows that the others were accepted."""
    run = subprocess.run([server, *line, f"--{UNKNOWN_OPTION}", "1"], capture_output=True, text=True, check=False)
    return UNKNOWN_OPTION in run.stderr


def _output(*command):
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout
