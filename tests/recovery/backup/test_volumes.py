"""The volumes of a ledger in a backup: uploaded once, verified, expired, and put back on the node."""

import itertools
import json
import shutil

import pytest
from servers.polling import wait_for

from .scene import Node

_ids = itertools.count()


@pytest.fixture
def encryption():
    return "encrypted"


@pytest.fixture
def node(scene):
    """It has a ledger with volumes, and a backup in a directory is the default."""
    scene.s3_url, scene.url = scene.url, "backup"
    node = scene.node()
    node.call("LEDGER.OPEN", "wallet", "cash", "EUR", "OVERDRAFT", "UNLIMITED")
    node.call("LEDGER.OPEN", "wallet", "ann", "EUR")
    pay(node)
    return node


def pay(node):
    """Adds 200 entries, and a snapshot that names their volumes. No further one is closed afterwards."""
    node.call("CONFIG", "SET", "holdfast-ledger-journal-bytes", "4kb")
    for _ in range(200):
        node.client.execute_command("LEDGER.TRANSFER", "wallet", f"pay-{next(_ids)}", "cash", "ann", "1")
    wait_for(lambda: node.call("XLEN", "hf-ledger:{wallet}:journal") < 100, "volumes")
    node.call("CONFIG", "SET", "holdfast-ledger-journal-bytes", "32mb")
    node.insist("SAVE")


def listed_count(node):
    return node.call("ZCARD", "hf-ledger:{wallet}:volumes")


def stored(scene):
    return sorted(scene.directory.glob("backup/volumes/*"))


def copies_of(node, stored_object):
    """The node's own file comes first, and then the history's."""
    name = stored_object.name.removesuffix(".age")
    return [node.directory / "volumes" / name, *node.directory.glob(f"history/*/volumes/{name}")]


def damage(path):
    content = bytearray(path.read_bytes())
    content[-1] ^= 1
    path.write_bytes(content)


def test_each_volume_is_uploaded_once_and_a_new_node_gets_them_all(scene, node):
    scene.url = scene.s3_url
    uploaded = 0
    for _ in range(2):
        scene.gateway.requests.clear()
        uploaded += scene.backup(node, "--keep", "1ms", variables=scene.gateway.variables)["volumes_uploaded"]
        puts = [
            it
            for it in scene.gateway.requests
            if it.method == "PUT" and ("/volumes/" in it.path or "/bases/" in it.path)
        ]
        assert "/bases/" in puts[-1].path
        assert all(it.body.startswith(b"age-encryption.org/") for it in puts)
        assert uploaded == listed_count(node) > 2
        pay(node)
    assert scene.backup(node, "--keep", "1ms")["volumes_uploaded"] == listed_count(node) - uploaded
    assert f"volumes: {listed_count(node)})" in scene.run("check", scene.url)
    scene.run("trial", scene.url)
    copy = Node(scene, "copy", ("--import", scene.url)).launch().wait_until_serving()
    assert "is intact (entries: 602," in scene.run("ledger", "audit", f"redis://{copy.address}", "wallet")


def test_a_volume_expires_with_the_last_base_that_names_it(scene, node):
    scene.backup(node, "--base-interval", "1ms")
    before, index = stored(scene), json.loads(scene.run("restore", "backup", "--json"))["last_index"]
    node.call("LEDGER.DROP", "wallet")
    node.insist("SAVE")
    scene.backup(node, "--base-interval", "1ms")
    assert stored(scene) == before != []
    scene.run("restore", "backup", "--to-index", str(index))

    wait_for(
        lambda: node.call("SET", "later", 2) and scene.backup(node, "--keep", "1ms") and not stored(scene), "the expiry"
    )
    scene.run("check", "backup")


@pytest.mark.parametrize("harm", ["missing", "damaged", "missing-with-the-manifest"])
def test_a_backup_that_lacks_a_volume_fails_until_it_is_uploaded_again(scene, node, harm):
    scene.backup(node, "--keep", "1ms")
    victim = stored(scene)[0]
    damage(victim) if harm == "damaged" else victim.unlink()
    if harm == "missing-with-the-manifest":
        (scene.directory / "backup/holdfast-manifest").unlink()
    for command in (["check"], ["trial"], ["restore"], ["restore", "--output", "out.rdb"]):
        assert victim.name.removesuffix(".age") in scene.run(*command, "backup", status=1)
    assert not (scene.directory / "backup/holdfast-trial").exists()
    node.call("LEDGER.DROP", "wallet")
    assert "BROKEN in this source" in scene.run("restore", "backup", "--into", f"redis://{node.address}", status=1)
    assert node.call("DBSIZE") == 0

    victim.unlink(missing_ok=True)
    assert scene.backup(node)["volumes_uploaded"] == 1
    scene.run("check", "backup")


def test_the_uploader_puts_the_nodes_volumes_back(scene, node):
    scene.backup(node)
    missing, damaged = (copies_of(node, it) for it in stored(scene)[:2])
    good = [path.read_bytes() for path in missing + damaged]
    node.kill()
    for path in missing:
        path.unlink()
    damage(damaged[0])
    scene.run("check", node.name, status=1)
    assert scene.backup(node)["volumes_mended"] >= 2
    assert [path.read_bytes() for path in missing + damaged] == good
    scene.run("check", node.name)

    node.launch().wait_until_serving()
    follower = scene.follow(node, "--interval", "10ms")
    damage(damaged[0])
    scene.wait_for_line("follow-node.log", f"{damaged[0].name} was missing or damaged, and is put back")
    assert "is intact (entries: 202," in scene.run("ledger", "audit", f"redis://{node.address}", "wallet")
    scene.stop(follower)


def test_a_damaged_volume_is_not_uploaded_and_the_log_that_makes_it_is_kept(scene, node):
    scene.backup(node, "--keep", "1ms")
    before = stored(scene)
    pay(node)
    node.kill()
    new = next(
        it
        for it in node.directory.glob("volumes/*.vol")
        if not (scene.directory / f"backup/volumes/{it.name}.age").exists()
    )
    for path in {it.stat().st_ino: it for it in copies_of(node, new)}.values():
        damage(path)
    report = json.loads(scene.run("backup", node.name, "--to", "backup", "--json", status=1))
    assert report["bases_uploaded"] == 0
    assert new.name in report["damage"][0]
    assert set(before) <= set(stored(scene))
    assert not any(new.name in it.name for it in stored(scene))
    assert "is intact (entries: 402," in scene.run("ledger", "audit", "backup", "wallet")


def test_a_first_base_that_lacks_a_volume_is_uploaded_but_never_passes_as_complete(scene, node):
    node.kill()
    shutil.rmtree(node.directory / "history", ignore_errors=True)
    victim = min(node.directory.glob("volumes/*.vol"))
    victim.unlink()
    for _ in range(2):
        assert f"has lost volumes/{victim.name}" in scene.run(
            "backup", node.name, "--to", "backup", "--keep", "1ms", status=1
        )
    scene.run("check", "backup", status=1)
    assert "keys written" in scene.run("restore", "backup", "--output", "out.rdb", status=1)
