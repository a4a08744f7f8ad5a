"""The reference servers, and how Holdfast is run and judged against each. Callers: `__main__.py`, `compare.py`."""

import shutil
from dataclasses import dataclass

from servers.references import REDIS_8, VALKEY_9, Reference

# What Valkey has and Redis 8.8 lacks or spells differently. Everything else follows Redis.
_OF_VALKEY = (
    *("set", "delifeq", "msetex", "hsetex", "zscan", "bitcount", "geosearch", "geosearchstore", "script|show"),
    *("client|list", "client|kill", "client|capa", "client|import-source", "acl|setuser", "bgsave"),
    *("commandlog|get", "commandlog|len", "commandlog|reset"),
)


@dataclass(frozen=True)
class Peer:
    """One reference server."""

    name: str
    reference: Reference | None = None
    # The only commands that are drawn; empty for all.
    only: tuple[str, ...] = ()

    def binary(self) -> str:
        """Its program. Raises `RuntimeError` if that is missing."""
        if self.reference:
            return self.reference.binary()
        if found := shutil.which("redis-server"):
            return found
        raise RuntimeError("redis-server (Debian: redis-server)")

    def holdfast_options(self) -> tuple[str, ...]:
        """The options that make Holdfast behave like it."""
        return ("--holdfast-compatibility", "8") if self.reference else ()


REDIS_7_PEER = Peer("redis-7")
REDIS_8_PEER = Peer("redis-8", REDIS_8)
VALKEY_9_PEER = Peer("valkey-9", VALKEY_9, _OF_VALKEY)
PEERS = {peer.name: peer for peer in (REDIS_7_PEER, REDIS_8_PEER, VALKEY_9_PEER)}

# A process compares with one peer only. `__main__.py` sets it before the first round.
current = REDIS_7_PEER
