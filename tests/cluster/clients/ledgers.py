"""Reads a ledger from where its program keeps it. Booking `n` has the entries `-n` and `n`."""

import json

from .deployment import Deployment


def from_list(deployment: Deployment, key: str) -> list[int]:
    return [int(entry) for entry in deployment.ask("LRANGE", key, 0, -1)]


def from_php_session(deployment: Deployment, key: str) -> list[int]:
    """PHP stores `ledger|s:5:" -1 1";`."""
    _, entries, _ = deployment.ask("GET", f"PHPREDIS_SESSION:{key}").split('"')
    return [int(entry) for entry in entries.split()]


def from_express_session(deployment: Deployment, key: str) -> list[int]:
    return [int(entry) for entry in json.loads(deployment.ask("GET", f"sess:{key}"))["ledger"].split()]


def from_jobs(deployment: Deployment, key: str) -> list[int]:
    path = deployment.directory / key
    return [int(entry) for entry in path.read_text().split()] if path.exists() else []
