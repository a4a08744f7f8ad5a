"""A ledger that a test can damage with plain commands.

The server refuses those. So the keys go to a Redis meanwhile, and an empty node imports the result.
"""

import contextlib
import json
import shutil
import subprocess
import tempfile
from pathlib import Path

from servers.polling import wait_for

from .wallet import Wallet


class EditableWallet(Wallet):
    def __init__(self, doctor, directory, node, redis):
        super().__init__(doctor, directory, node.call, f"redis://{node.address}", "wallet")
        self.node, self.redis = node, redis

    @contextlib.contextmanager
    def unguarded(self):
        """Lets `call` lead to the Redis. The node comes back as another database, without its history."""
        with tempfile.TemporaryDirectory() as scratch:
            self._copy_to_redis(Path(scratch))
            self.call = self.redis.call
            yield
            self.call = self.node.call
            self._import_from_redis(Path(scratch))

    def edit(self, *words):
        with self.unguarded():
            return self.call(*words)

    def _copy_to_redis(self, scratch):
        """The journal travels under another name, so that its entries stay text."""
        lines, _ = self.run("convert", self.node.directory, "--pattern", f"*{self.name}*", "--to", "json", "--output", "-")
        (scratch / "out.json").write_text(lines.replace(json.dumps(self.journal), '"text"'), encoding="utf-8")
        self.run("convert", scratch / "out.json", "--output", scratch / "out.resp")
        self.redis.call("FLUSHALL")
        commands = (scratch / "out.resp").read_bytes()
        subprocess.run(["redis-cli", "-p", str(self.redis.port), "--pipe"], input=commands, capture_output=True, check=True)
        self.redis.call("RENAME", "text", self.journal)

    def _import_from_redis(self, scratch):
        """JSON lines pack the entries again."""
        self.redis.call("SAVE")
        self.run("convert", self.redis.directory / "dump.rdb", "--output", scratch / "in.json")
        self.run("convert", scratch / "in.json", "--to", "rdb14", "--output", scratch / "in.rdb")
        options = self.node.extra
        self.node.kill()
        shutil.rmtree(self.node.directory)
        self.node.extra += ("--import", str(scratch / "in.rdb"))
        self.node.start()
        wait_for(lambda: self.call("DBSIZE"), "the import")
        self.node.extra = options
