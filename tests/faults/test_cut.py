"""What a simulated power cut takes back."""

import os
import pathlib
import random
import subprocess
import sys
import tempfile
import unittest

from audit_shim import Shim, cut


class RemovedFolder(unittest.TestCase):
    def names_after_cut(self, last_step):
        with tempfile.TemporaryDirectory() as scratch:
            data = pathlib.Path(scratch).resolve() / "data"
            (data / "folder").mkdir(parents=True)
            (data / "folder/file").touch()
            shim = Shim(data, kinds=("lose",))
            steps = f"import os; d = os.getcwd(); os.unlink(d + '/folder/file'); os.rmdir(d + '/folder'); {last_step}"
            subprocess.run([sys.executable, "-c", steps], cwd=data, env=os.environ | shim.environment(), check=True)
            cut(shim, random)
            shim.remove()
            return sorted(path.name for path in data.rglob("*"))

    def test_it_returns_with_its_files(self):
        self.assertEqual(self.names_after_cut("pass"), ["file", "folder"])

    def test_a_sync_of_its_parent_covers_its_files(self):
        self.assertEqual(self.names_after_cut("os.fsync(os.open(d, os.O_RDONLY))"), [])
