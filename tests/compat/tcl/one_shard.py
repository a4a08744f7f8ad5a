"""One node that owns all slots and enforces the rules of Redis Cluster. Caller: `__main__.py --cluster-mode`."""

import contextlib

from servers import Server
from servers.wire import Wire, WireError

# The quick units in which commands with several keys, transactions or scripts meet the slot check.
SLOT_UNITS = [
    "unit/scripting",
    "unit/functions",
    "unit/multi",
    "unit/sort",
    "unit/keyspace",
    "unit/pubsub",
    "unit/type/set",
]


class OneShard(Server):
    """Holdfast in strict mode, or a redis-server that is the only master of its cluster."""

    def __init__(self, flavour, **settings):
        super().__init__(flavour, extra=("--cluster-enabled", "yes"), **settings)
        self._is_set_up = False

    def serves(self):
        """Sets the node up as soon as it answers, because redis-server refuses every key until it has the slots."""
        is_ours = self.flavour.name == "holdfast"
        setup = ("SHARD", "MODE", "STRICT") if is_ours else ("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        if not self._is_set_up:
            with contextlib.suppress(OSError, WireError), contextlib.closing(Wire(self.port)) as wire:
                if b"process_id:%d\r\n" % self.pid in wire.command("INFO", "server"):
                    self._is_set_up = wire.command(*setup) == b"OK"
        return self._is_set_up and super().serves()
