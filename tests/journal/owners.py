"""An archive accepts its own deployment, also after a recovery, and no copy of it."""

import json
import shutil
import zlib

import takeover
from archives import KEY, Place
from scene import Node
from servers import repository_root
from servers.polling import wait_for


def group_id(node):
    return raft_field(node, "raft_group_id")


def raft_field(node, name):
    """redis-py would turn some ids into numbers."""
    return node.call("INFO", "raft").partition(f"{name}:")[2].partition("\r")[0]


def manifest(archive):
    return json.loads(archive.get("holdfast-manifest").splitlines()[0])


def forget_owner(archive):
    """Leaves the manifest that release 0.4.0 writes."""
    text = json.dumps({"keys": manifest(archive)["keys"]}).encode() + b"\n"
    archive.put("holdfast-manifest", text + b"crc32 %08x\n" % zlib.crc32(text))


def start_copy(archive, name, source):
    return Node(archive.scene, name, ("--import", source)).launch().wait_until_serving()


def a_recovery_with_the_backup_continues(archive):
    scene = archive.scene
    archive.start_node()
    old = archive.node
    archive.add([1])
    archive.run()
    archive.add([2])
    scene.run("backup", "node", "--to", "backup")
    archive.use(start_copy(archive, "recovered", "backup"))
    archive.refuse("another deployment")

    scene.run("backup", "recovered", "--to", "backup", "--take-over")
    report = json.loads((archive.node.directory / "backup-takeover").read_text())
    assert report == {"id": group_id(archive.node), "continues": [group_id(old)]}
    wait_for(lambda: raft_field(archive.node, "raft_earlier_ids") == group_id(old), "the node to learn of it")
    archive.run()
    assert (archive.times(), archive.client.xlen(KEY)) == ([1, 2], 0)
    owner = manifest(archive)["owner"]
    assert (owner["shards"], owner["former"]) == ({"1": group_id(archive.node)}, [group_id(old)])


def every_node_of_a_restored_cluster_continues(archive):
    scene = archive.scene
    archive.start_node()
    old_id = group_id(archive.node)
    archive.add([1])
    archive.run()
    archive.add([2])
    scene.run("backup", "node", "--to", scene.url)
    nodes = takeover.waiting_cluster(scene, "new")
    assert takeover.may_have_restored(takeover.restore(nodes[0], "TAKEOVER"))
    archive.use(nodes[1].wait_until_serving())
    wait_for(lambda: old_id in raft_field(archive.node, "raft_earlier_ids"), "another node to learn of it")
    archive.run()
    assert archive.times() == [1, 2]


def a_grown_or_forced_cluster_continues(archive):
    archive.start_node()
    archive.add([1])
    archive.run()
    ids = {group_id(archive.node)}
    for time, options in ((2, ()), (3, ("--force-new-cluster",))):
        archive.node.kill()
        node = Node(archive.scene, "node", options)
        node.join([node])
        archive.use(node.launch().wait_until_serving())
        archive.add([time])
        archive.run()
        ids.add(group_id(node))
    assert (archive.times(), len(ids)) == ([1, 2, 3], 3)


def an_older_archive_adopts_the_server_that_continues_it(archive):
    archive.start_node()
    original = archive.node
    for key in (KEY, "idle-journal"):
        archive.add([1], key=key)
    archive.run()
    archive.scene.run("restore", "node", "--output", "outdated.rdb")
    archive.add([2])
    archive.run()
    forget_owner(archive)

    archive.use(start_copy(archive, "outdated", "outdated.rdb"))
    archive.run()
    archive.add([1], key="new-journal")
    archive.refuse("no selected stream continues", pattern="new-journal")
    assert "owner" not in manifest(archive)
    archive.use(original)
    archive.run()
    assert manifest(archive)["owner"]["shards"] == {"1": group_id(original)}


def a_recorded_owner_is_kept_until_a_takeover(archive):
    shutil.copytree(repository_root() / "tests/fixtures/journal-1-owner", archive.scene.directory / archive.path)
    recorded = manifest(archive)
    archive.start_node()
    archive.add([1])
    archive.refuse(recorded["owner"]["shards"]["1"])
    # The fixture's only stream has ended, so its absence is no error.
    archive.run("--take-over")
    assert manifest(archive)["owner"]["former"] == [recorded["owner"]["shards"]["1"]]
    assert "streams: 2" in archive.check()


CHECKS = [
    (a_recovery_with_the_backup_continues, Place.DIRECTORY),
    (a_grown_or_forced_cluster_continues, Place.DIRECTORY),
    (an_older_archive_adopts_the_server_that_continues_it, Place.DIRECTORY),
]
# These copy files into the archive, or keep a backup at its S3 prefix.
DIRECTORY_CHECKS = [every_node_of_a_restored_cluster_continues, a_recorded_owner_is_kept_until_a_takeover]
