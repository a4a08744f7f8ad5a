"""Compares a ledger's replies and reports with recorded ones, apart from the changes that docs/releases.md names."""

import json

NEW_COLUMNS = {
    "statement": set(),
    "balances": {"held"},
    "export": {"kind", "original", "against", "forced", "entry_ms", "entry_sequence", "line"},
}
NEW_LINE_FIELDS = {"time", "date", "ref"}


def as_recorded(command: list[str], reply: object) -> object:
    """A reply without what a statement's lines have gained."""
    match command[0], reply:
        case "LEDGER.STATEMENT", [cursor, list(lines)]:
            return [cursor, [{name: it for name, it in line.items() if name not in NEW_LINE_FIELDS} for line in lines]]
    return reply


def check_report(verb: str, report: str, recorded: str) -> None:
    if verb == "audit":
        assert report == recorded
        return
    for row, old in zip(_rows(report), _rows(recorded), strict=True):
        if old.get("charset") == "bytes":
            old = {name: it and it.encode("latin-1").decode(errors="backslashreplace") for name, it in old.items() if name != "charset"}
            if not all(it.isascii() for it in old.values() if it):
                old["charset"] = "utf-8"
        assert {name: it for name, it in row.items() if name not in NEW_COLUMNS[verb]} == old


def _rows(lines: str) -> list[dict[str, str | None]]:
    return [json.loads(line) for line in lines.split("\n")[:-1]]
