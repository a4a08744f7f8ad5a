"""An archive accepts its own deployment, also after a recovery, and no copy of it."""

import json
import shutil
import socket
import zlib

import pytest
from recovery.backup import restoring
from recovery.backup.scene import Node
from servers import repository_root
from servers.children import pause, resume
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.shards import spread_tags

from .archives import KEY, PERMISSIONS, Archive, Place, only


def group_id(node):
    """Not through redis-py, which would turn some ids into numbers."""
    return node.info()["raft_group_id"]


def manifest(archive):
    return json.loads(archive.get("holdfast-manifest").splitlines()[0])


def forget_owner(archive):
    """Leaves the manifest that release 0.4.0 writes."""
    text = json.dumps({"keys": manifest(archive)["keys"]}).encode() + b"\n"
    archive.put("holdfast-manifest", text + b"crc32 %08x\n" % zlib.crc32(text))


def start_copy(archive, name, source):
    return Node(archive.scene, name, ("--import", source)).launch().wait_until_serving()


@pytest.mark.long
def test_a_recovery_with_the_backup_continues(archive, scene):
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
    wait_for(lambda: archive.node.info().get("raft_earlier_ids", "") == group_id(old), "the node to learn of it")
    archive.run()
    assert (archive.times(), archive.client.xlen(KEY)) == ([1, 2], 0)
    owner = manifest(archive)["owner"]
    assert (owner["shards"], owner["former"]) == ({"1": group_id(archive.node)}, [group_id(old)])


# It keeps a backup at the S3 prefix.
@pytest.mark.long
@only(Place.DIRECTORY)
def test_every_node_of_a_restored_cluster_continues(archive, scene):
    old_id = group_id(archive.node)
    archive.add([1])
    archive.run()
    archive.add([2])
    scene.run("backup", "node", "--to", scene.url)
    nodes = restoring.waiting_cluster(scene, "new")
    assert restoring.may_have_restored(restoring.restore(nodes[0], "TAKEOVER"))
    archive.use(nodes[1].wait_until_serving())
    wait_for(lambda: old_id in archive.node.info().get("raft_earlier_ids", ""), "another node to learn of it")
    archive.run()
    assert archive.times() == [1, 2]


@pytest.mark.long
def test_a_grown_or_forced_cluster_continues(archive):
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


def copy_directory(node, name, *options):
    """A node on a snapshot of the other's volume. It is not started."""
    pause(node.process)
    shutil.copytree(node.directory, node.directory.parent / name)
    resume(node.process)
    return Node(node.scene, name, options)


@only(Place.DIRECTORY)
@pytest.mark.parametrize("options", [None, (), ("--force-new-cluster",)], ids=["single", "grown", "forced"])
def test_a_copied_directory_is_refused_until_its_original_is_gone(archive, options):
    original = archive.node
    if options:
        original.kill()
        original.join([original])
        original.launch().wait_until_serving()
    archive.add([1])
    archive.run()
    recorded = manifest(archive)
    assert recorded["owner"]["server"] == {"host": "127.0.0.1", "port": original.port, "ip": "127.0.0.1"}
    copy = copy_directory(original, "copy", *(options or ()))
    if options is not None:
        copy.join([copy])
    archive.use(copy.launch().wait_until_serving()).add([2])
    archive.refuse(f"still serves at {original.address}")
    assert manifest(archive) == recorded

    # Its own server may have another name.
    archive.use(original).url = f"redis://localhost:{original.port}"
    archive.run()
    archive.use(copy).refuse(f"still serves at localhost:{original.port} (127.0.0.1)")
    original.kill()
    assert "taken to have moved" in archive.run()
    assert "moved" not in archive.run()
    assert archive.times() == [1, 2]


def use_with_password(archive, node):
    node.client = node.redis_py(password="sesame", socket_timeout=WAIT_SECONDS_MAX, decode_responses=False)
    archive.use(node.wait_until_serving()).url = f"redis://:sesame@{node.address}"
    return archive


@only(Place.DIRECTORY)
def test_the_last_address_never_gets_the_password(scene, place):
    archive, original = Archive(scene, place), Node(scene, "node", ("--requirepass", "sesame")).launch()
    use_with_password(archive, original).add([1])
    archive.run()
    recorded = archive.get("holdfast-manifest")
    copy = copy_directory(original, "copy", "--requirepass", "sesame").launch()
    logins_count = original.client.info("commandstats")["cmdstat_auth"]["calls"]
    use_with_password(archive, copy).refuse(f"still serves at {original.address}")
    assert original.client.info("commandstats")["cmdstat_auth"]["calls"] == logins_count

    original.kill()
    with socket.create_server(("127.0.0.1", original.port)) as stranger:
        stranger.settimeout(WAIT_SECONDS_MAX)
        run, heard = scene.spawn(archive.command(), "run.log"), b""
        for reply in (b"-NOAUTH Authentication required.\r\n", b"-ERR unknown command\r\n"):
            with stranger.accept()[0] as connection:
                heard += connection.recv(4096)
                connection.sendall(reply)
        assert run.wait(WAIT_SECONDS_MAX) == 0, scene.log("run.log")
    assert heard == b"*1\r\n$4\r\nPING\r\n*2\r\n$4\r\nRAFT\r\n$6\r\nLEADER\r\n"
    assert "does not say who it is" in scene.log("run.log")

    archive.put("holdfast-manifest", recorded)
    other = Node(scene, "other", ("--requirepass", "sesame"))
    other.port = original.port
    use_with_password(Archive(scene, place), other.launch())
    assert "warning" not in archive.run()
    assert manifest(archive)["owner"]["server"]["port"] == copy.port


@only(Place.DIRECTORY)
def test_an_original_takes_its_archive_back_from_a_copy(archive):
    original = archive.node
    archive.add([1])
    archive.run()
    copy = copy_directory(original, "copy")
    original.kill()
    archive.use(copy.launch().wait_until_serving()).add([2])
    archive.run()
    archive.use(original.launch().wait_until_serving()).add([3])
    archive.refuse(f"still serves at {copy.address}")
    archive.refuse("was not taken over", "--take-over")
    assert "now belongs" in archive.run("--take-over", "--rewind")
    assert archive.times() == [1, 3]
    archive.use(copy).refuse(f"still serves at {original.address}")


@only(Place.DIRECTORY)
def test_any_node_of_the_cluster_continues_and_none_of_its_copy(scene, place):
    nodes = scene.cluster("node")
    nodes[0].insist("ACL", "SETUSER", "archiver", "on", ">password", "~*journal", *PERMISSIONS.split())
    # So the last address tells only what needs no login.
    nodes[0].insist("ACL", "SETUSER", "default", "-info")
    archive = Archive(scene, place)

    def use(node):
        archive.use(node).url = f"redis://archiver:password@{node.address}"

    for time, node in enumerate([*nodes, nodes[0]], 1):
        use(node)
        archive.add([time])
        assert "moved" not in archive.run()
    for node in nodes:
        node.kill()
    copies = [Node(scene, f"copy{number}", ()) for number in (1, 2, 3)]
    for node, copy in zip(nodes, copies, strict=True):
        shutil.copytree(node.directory, copy.directory, dirs_exist_ok=True)
        copy.join(copies)
        copy.extra += ("--cluster-secret", "of-the-copy")
    for node in nodes + copies:
        node.launch()
    for node in nodes + copies:
        node.wait_until_serving()
    for copy in copies:
        use(copy)
        archive.refuse(f"still serves at {nodes[0].address}")


def test_an_older_archive_adopts_the_server_that_continues_it(archive):
    original = archive.node
    for key in (KEY, "idle-journal"):
        archive.add([1], key=key)
    archive.run()
    archive.scene.run("restore", "node", "--output", "outdated.rdb")
    archive.add([2])
    archive.run()
    forget_owner(archive)

    archive.use(start_copy(archive, "outdated", "outdated.rdb"))
    for key in ("idle-journal", "new-journal"):
        archive.add([2], key=key)
    for pattern in ("*journal", "idle-journal", "new-journal"):
        archive.refuse("nothing was archived", pattern=pattern)
    archive.refuse("nothing was archived", "--accept-gap")
    archive.client.delete(KEY)
    archive.refuse("nothing was archived")
    archive.client.delete("idle-journal")
    for flags in ((), ("--rewind",), ("--accept-gap",)):
        archive.refuse("no stream of this server continues", *flags, pattern="new-journal")
    assert "owner" not in manifest(archive)

    archive.use(original)
    for database in (0, 1):
        original.redis_py(db=database).xadd("new-journal", {"value": "x"}, id=1)
        archive.url = f"redis://{original.address}/{database}"
        forget_owner(archive)
        assert "archived 1 entries" in archive.run(pattern="new-journal")
        assert manifest(archive)["owner"]["shards"] == {"1": group_id(original)}


def test_an_older_archive_is_repaired_without_a_takeover(archive, client):
    archive.add([1])
    archive.run()
    earlier = client.dump(KEY)
    archive.add([2])
    archive.run()
    forget_owner(archive)
    client.restore(KEY, 0, earlier, replace=True)
    archive.add([3])
    archive.run("--rewind")
    assert "owner" not in manifest(archive)
    client.delete(KEY)
    archive.add([4])
    archive.run("--accept-gap")
    assert archive.times(status=1, message="gap") == [1, 3, 4]
    archive.run()
    assert "owner" in manifest(archive)


@only(Place.S3)
def test_an_older_archive_with_a_cold_file_goes_on_without_an_owner(archive):
    archive.add([1])
    archive.run()
    forget_owner(archive)
    archive.freeze(archive.name(1))
    archive.add([1], key="new-journal")
    output = archive.run()
    assert "archived 1 entries" in output and "is not tied" in output, output
    assert "owner" not in manifest(archive)


@pytest.mark.long
@only(Place.DIRECTORY)
def test_any_shard_continues_although_the_last_address_wants_a_login(scene, place, start_deployment):
    archive, deployment = Archive(scene, place), start_deployment(2, size=1)
    deployment.set_mode("strict")
    deployment.add(deployment.groups[1:])
    for tag in spread_tags(2):
        deployment.call_by_key("XADD", f"{{{tag}}}journal", 1, "value", "x")
    for node in deployment.nodes:
        node.call("ACL", "SETUSER", "archiver", "on", ">password", "~*journal", *PERMISSIONS.split())
        node.call("ACL", "SETUSER", "default", "-info")
    for node in [*deployment.nodes, deployment.nodes[0]]:
        archive.url = f"redis://archiver:password@{node.address}"
        assert "moved" not in archive.run()
        assert manifest(archive)["owner"]["server"]["port"] == node.port


@pytest.mark.long
def test_a_copy_of_one_shard_is_refused(scene, place, start_deployment):
    """It lists the real shards' addresses, but they do not accept it."""
    archive, deployment = Archive(scene, place), start_deployment(2, size=1)
    deployment.set_mode("strict")
    deployment.add(deployment.groups[1:])
    for tag in spread_tags(2):
        deployment.call_by_key("XADD", f"{{{tag}}}journal", 1, "value", "x")
    archive.url = f"redis://{deployment.nodes[0].address}"
    archive.run()
    recorded = manifest(archive)
    scene.run("restore", deployment.nodes[1].directory, "--output", "shard.rdb")
    copy = Node(scene, "copy", ("--import", "shard.rdb", "--holdfast-import-as-shard", "yes", "--cluster-secret", "tests"))
    copy.join([copy])
    copy.launch()
    copy.initialize()
    wait_for(lambda: copy.info().get("shard_fenced") == "1", "the fence")
    archive.url = f"redis://{copy.address}"
    output = archive.run("--timeout", 5, status=4)
    assert manifest(archive) == recorded
    assert "may be a copy" in output, output


@only(Place.DIRECTORY)
def test_a_recorded_owner_is_kept_until_a_takeover(archive):
    shutil.copytree(repository_root() / "tests/fixtures/journal-1-owner", archive.scene.directory / archive.path)
    recorded = manifest(archive)
    archive.add([1])
    archive.refuse(recorded["owner"]["shards"]["1"])
    # The fixture's only stream has ended, so its absence is no error.
    archive.run("--take-over")
    assert manifest(archive)["owner"]["former"] == [recorded["owner"]["shards"]["1"]]
    assert "streams: 2" in archive.check()


def test_a_mistaken_takeover_fails_or_is_undone(archive):
    original = archive.node
    archive.add([1])
    archive.run()
    archive.scene.run("restore", "node", "--output", "copy.rdb")
    archive.add([2])
    archive.run()
    recorded = manifest(archive)

    copy = start_copy(archive, "copy", "copy.rdb")
    archive.use(copy)
    for flags in ((), ("--accept-gap",)):
        archive.refuse("was not taken over", "--take-over", *flags)
    assert manifest(archive) == recorded
    archive.add([2, 3])
    output = archive.run("--take-over")
    assert "now belongs to this deployment" in output and group_id(copy) in output, output
    assert "now belongs" not in archive.run("--take-over")

    archive.use(original)
    archive.add([4])
    archive.refuse("was not taken over", "--take-over")
    assert "now belongs" in archive.run("--take-over", "--rewind")
    archive.run()
    assert archive.times() == [1, 2, 4]
