"""Which command line makes a server durable or volatile. The only place that knows the difference."""

import os
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Flavour:
    """A server binary and the options that each mode adds to the common ones."""

    name: str
    binary: str
    config_file: str = ""
    durable: tuple = ()
    volatile: tuple = ()
    debug: tuple = ()
    # The options of each way to make a write durable; the first one calls fdatasync.
    write_methods: tuple = ((),)
    survives_tearing: bool = True
    environment: dict = field(default_factory=dict)

    def command(self, port, directory, mode="durable", extra=()):
        """The command line of one server; `mode` is "durable" or "volatile"."""
        modes = {"durable": self.durable, "volatile": self.volatile}
        common = ["--port", str(port), "--bind", "127.0.0.1", "--dir", str(directory)]
        file = [self.config_file] if self.config_file else []
        return [self.binary, *file, *common, *modes[mode], *self.debug, *extra]


def flavour_of(binary):
    """Recognises a binary by its file name: redis-server, valkey-server, or Holdfast for the rest."""
    name = os.path.basename(binary)
    if name in ("redis-server", "valkey-server"):
        return Flavour(
            name=name.split("-")[0],
            binary=binary,
            durable=("--appendonly", "yes", "--appendfsync", "always", "--save", ""),
            volatile=("--appendonly", "no", "--save", ""),
            debug=("--enable-debug-command", "yes", "--maxclients", "12000"),
            # An AOF that ends within a command of a MULTI is cut behind the MULTI, not before it: the next
            # EXEC then executes half of the torn transaction too. The audit found it; it is not ours.
            survives_tearing=False,
        )
    return Flavour(
        name="holdfast",
        binary=binary,
        # Holdfast has no other mode than a durable one.
        debug=("--enable-debug-command", "yes", "--maxclients", "12000"),
        write_methods=(("--wal-method", "fdatasync"), ("--wal-method", "auto")),
        environment={"HOLDFAST_COMPATIBILITY": "7"},
    )
