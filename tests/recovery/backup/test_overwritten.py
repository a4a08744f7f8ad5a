"""`cp` over the newest snapshot, or over a dump.rdb that is a link to it, also overwrites its base. Their new contents are never taken."""

import shutil

import pytest
from servers.polling import wait_for

from .scene import Node


def saved(node, *balances):
    """Returns the name of its snapshot."""
    for balance in balances:
        node.client.set("balance", balance)
    node.client.save()
    wait_for(lambda: list(node.directory.glob("history/*/base-*")), "a base")
    node.kill()
    return max(node.directory.glob("snapshot-*")).name


def start(scene, name):
    return Node(scene, name, ()).launch().wait_until_serving()


def restored(scene, source):
    (scene.directory / "keys.csv").unlink(missing_ok=True)
    scene.run("restore", source, "--pattern", "balance", "--to", "csv", "--output", "keys.csv")
    return scene.log("keys.csv")


@pytest.mark.parametrize("source", ["same-index", "later-index", "copied-directory", "export"])
def test_a_foreign_dump_is_reported_and_skipped(scene, source):
    node = start(scene, "node")
    if source == "copied-directory":
        node.kill()
        shutil.copytree(node.directory, scene.directory / "other")
        node.launch().wait_until_serving()
    own = saved(node, "own")
    other = saved(start(scene, "other"), *["foreign"] * (2 if source == "later-index" else 1))
    assert (own == other) == (source != "later-index")
    if source == "export":
        scene.run("restore", "other", "--output", "other/export.rdb")
    scene.run("check", "node")

    name = "export.rdb" if source == "export" else "dump.rdb"
    shutil.copyfile(scene.directory / "other" / name, node.directory / own)
    said = scene.run("check", "node", status=1)
    assert own in said and "/base-" in said and "another RDB file" in said, said
    assert "another RDB file" in scene.run("check", "node/history", status=1)
    assert "another RDB file has overwritten it" in scene.run("restore", "node")
    assert "another RDB file has overwritten it" in scene.run("backup", "node", "--to", "store")
    scene.run("check", "store")
    for place in ("node", "store"):
        assert "own" in restored(scene, place)

    if source != "copied-directory":
        shutil.rmtree(node.directory / "history")
        assert own in scene.run("check", "node", status=1)


def test_a_foreign_base_in_a_backup_is_reported_and_skipped(scene):
    for name, balance in (("node", "own"), ("other", "foreign")):
        saved(start(scene, name), balance)
        scene.run("backup", name, "--to", f"{name}-store")
    (own,), (other,) = (scene.directory.glob(f"{name}-store/bases/*") for name in ("node", "other"))
    shutil.copyfile(other, own)
    assert own.name in scene.run("check", "node-store", status=1)
    assert "own" in restored(scene, "node-store")
