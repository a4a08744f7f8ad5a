"""The volumes of a ledger in a backup: uploaded, read back, replaced, expired, and put back on the node."""

import itertools
import json
import os
import shutil

import pytest
from servers.polling import WAIT_SECONDS_MAX, wait_for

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


def damage(path, at=-1):
    """Like a bad sector, it leaves the file's size and times alone."""
    content, times = bytearray(path.read_bytes()), path.stat()
    content[at] ^= 1
    path.write_bytes(content)
    os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))


def back_up_without_log(scene, node):
    """A first backup with this retention begins at the newest snapshot, so its log cannot make the volumes again."""
    scene.backup(node, "--keep", "1ms")
    assert not any(scene.directory.glob("backup/log/00000000000000000001-*"))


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
    back_up_without_log(scene, node)
    victim = stored(scene)[0]
    name = victim.name.removesuffix(".age")
    damage(victim) if harm == "damaged" else victim.unlink()
    if harm == "missing-with-the-manifest":
        (scene.directory / "backup/holdfast-manifest").unlink()
    for command in ("trial", "restore", "check"):
        assert name in (said := scene.run(command, "backup", status=1))
    assert "nothing can be restored" in said and "restorable with --allow-loss" in said, said
    assert not (scene.directory / "backup/holdfast-trial").exists()

    assert scene.backup(node)["volumes_uploaded"] == 1
    scene.run("check", "backup")


def test_a_new_node_goes_on_without_lost_volumes_only_if_that_is_allowed(scene, node):
    back_up_without_log(scene, node)
    missing, damaged = stored(scene)[:2]
    missing.unlink()
    damage(damaged)
    refused = Node(scene, "refused", ("--import", "backup")).launch()
    assert refused.process.wait(WAIT_SECONDS_MAX) == 1
    log = refused.log_path.read_text()
    assert "add --allow-loss" in log and all(it.name in log for it in (missing, damaged)), log

    running = Node(scene, "running", ()).launch().wait_until_serving()
    scene.run("restore", "backup", "--into", f"redis://{running.address}", "--allow-loss", status=1)
    assert running.call("LEDGER.WRITEOFF", "wallet", *(it.name.partition(".")[0] for it in (missing, damaged))) == 0

    copy = Node(scene, "copy", ("--import", "backup", "--allow-loss")).launch().wait_until_serving()
    assert copy.call("LEDGER.BALANCE", "wallet", "ann") == "200.00"
    scene.url = "second"
    scene.backup(copy)
    scene.run("trial", scene.url)
    scene.run("restore", scene.url, "--output", "out.rdb")
    scene.run("check", "out.rdb")


def test_the_log_makes_a_lost_volume_again(scene, node):
    back_up_without_log(scene, node)
    before = stored(scene)
    for _ in range(2):
        pay(node)
        scene.backup(node, "--keep", "1d", "--base-interval", "1ms")
    for path in set(stored(scene)) - set(before):
        path.unlink()
    assert "allow-loss" not in scene.run("check", "backup", status=1)
    assert "the log has made it again" in scene.run("restore", "backup", "--output", "out.rdb")
    scene.run("check", "out.rdb")


def test_a_volume_without_any_good_copy_fails_each_run_until_one_turns_up(scene, node):
    scene.backup(node)
    node.kill()
    victim = stored(scene)[0]
    copies = copies_of(node, victim)
    good = copies[0].read_bytes()
    for path in copies:
        path.unlink()
    damage(victim)
    for _ in range(2):
        assert "the node cannot replace it" in scene.run("backup", "node", "--to", "backup", status=1)
    copies[0].write_bytes(good)
    report = scene.backup(node)
    assert (report["volumes_uploaded"], report["volumes_verified"]) == (1, len(stored(scene)) - 1)
    scene.run("check", "backup")


def test_volumes_follow_the_recipients_and_a_trial_says_when(scene, node):
    back_up_without_log(scene, node)
    added, key = ("--recipient", scene.keygen("recovery.key")), ("--key-file", "recovery.key")
    old = {path: path.read_bytes() for path in stored(scene)}
    assert scene.backup(node, *added)["volumes_uploaded"] == len(old)
    assert "cannot restore this state" in scene.run("trial", "backup", status=1)
    node.call("INCR", "later")
    node.insist("SAVE")
    assert scene.backup(node, *added)["bases_uploaded"] == 1
    assert scene.run("trial", "backup").count("can restore this state") == 2
    scene.run("trial", "backup", *key)

    path, content = old.copy().popitem()
    path.write_bytes(content)
    assert "cannot restore this state" in scene.run("trial", "backup", status=1)
    assert scene.backup(node, *added)["volumes_uploaded"] == 1
    assert scene.backup(node, "--drop-recipient", added[1])["volumes_uploaded"] == len(old)
    assert "/volumes/" in scene.run("restore", "backup", "--allow-loss", *key, status=4)


def test_a_rotation_leaves_the_last_copy_alone_and_an_old_key_blocks_no_restore(scene, node):
    old = scene.keygen("old.key")
    scene.backup(node, "--key-file", "old.key")
    keys = [(scene.directory / name).read_text() for name in ("backup.key", "old.key")]
    (scene.directory / "both.key").write_text("".join(keys))
    rotated = ("--key-file", "both.key", "--drop-recipient", old, "--base-interval", "1ms")
    scene.backup(node, *rotated)
    assert "cannot restore this state" in scene.run("trial", "backup", "--key-file", "both.key", status=1)
    node.call("INCR", "later")
    node.insist("SAVE")
    scene.backup(node, *rotated)
    node.kill()

    # The node has lost one volume and cannot read another.
    last, looping = stored(scene)[:2]
    content = last.read_bytes()
    for path in copies_of(node, last) + copies_of(node, looping):
        path.unlink()
    (link := copies_of(node, looping)[0]).symlink_to(link)
    said = scene.run("backup", "node", "--to", "backup", "--key-file", "both.key", "--recipient", old, status=1)
    assert f"volumes uploaded: {len(stored(scene)) - 2}" in said and link.name in said, said
    assert last.read_bytes() == content

    damage(last)
    said = scene.run("restore", "backup", "--output", "out.rdb", status=4)
    assert last.name in said and "the log might make it again" in said, said
    scene.run("restore", "backup", "--output", "out.rdb", "--allow-loss", status=1)
    scene.run("restore", "backup", "--key-file", "both.key")


def test_a_volume_in_cold_storage_is_no_loss_and_is_uploaded_again(scene, node):
    scene.url, gateway = scene.s3_url, scene.gateway
    scene.backup(node)
    name = min(node.directory.glob("volumes/*.vol")).name

    def is_cold(request):
        return name in request.path and not gateway.count("PUT", name)

    gateway.fault = lambda request: (403, "InvalidObjectState") if is_cold(request) else None
    assert name in scene.run("restore", scene.url, "--allow-loss", status=4, variables=gateway.variables)
    assert scene.backup(node, variables=gateway.variables)["volumes_uploaded"] == 1
    scene.run("trial", scene.url, variables=gateway.variables)


def test_a_backup_keeps_a_volume_that_was_written_off_and_puts_it_back(scene, node):
    scene.backup(node)
    node.call("HOLDFAST", "HISTORY", "PURGE")
    wait_for(lambda: node.call("INFO", "persistence").count("history_bases:1"), "the purge")
    victim = stored(scene)[0]
    copies = copies_of(node, victim)
    good = copies[0].read_bytes()
    for path in copies:
        path.write_bytes(b"damaged")
    assert node.call("LEDGER.WRITEOFF", "wallet", copies[0].name) == 1
    for _ in range(2):
        node.call("INCR", "later")
        node.insist("SAVE")
    # The purge may leave a gap in the backup's log.
    report = json.loads(scene.run("backup", node.name, "--to", scene.url, "--json", "--keep", "1ms", status=(0, 1)))
    assert (report["damage"], report["objects_expired"] > 0) == ([], True)
    assert victim.exists()
    assert copies[0].read_bytes() == good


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
    # The node must not make it again from its log.
    node.call("HOLDFAST", "HISTORY", "PURGE")
    (victim := stored(scene)[2]).unlink()
    follower = scene.follow(node, "--interval", "10ms")
    wait_for(victim.exists, "its first round")
    # The uploader reads an unchanged file only once a day, so it needs the alarm that the audit causes.
    for path in {it.stat().st_ino: it for it in damaged if it.exists()}.values():
        damage(path, at=200)
    scene.run("ledger", "audit", f"redis://{node.address}", "wallet", status=(0, 1))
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
    assert "keys written" in scene.run("restore", "backup", "--output", "out.rdb", "--allow-loss", status=1)


INTO = ("restore", "backup", "--into", "URL")
OUTPUT = ("--to", "rdb14", "--output", "out/out.rdb")
# The exit status if one volume is intact, lost (missing or damaged), or under an old key. Files have no keys.
ROUTES = {
    ("restore", "backup", *OUTPUT): (0, 4, 4),
    ("restore", "backup", *OUTPUT, "--dry-run"): (0, 4, 4),
    ("restore", "backup", *OUTPUT, "--allow-loss"): (0, 1, 4),
    INTO: (0, 1, 4),
    (*INTO, "--allow-loss"): (0, 1, 4),
    ("trial", "backup"): (0, 1, 4),
    ("backup", "backup", "--to", "out/copy"): (0, 1, 4),
    ("convert", "files/in.rdb", *OUTPUT): (0, 1, None),
    ("repair", "files/in.rdb", "--output", "out/out.rdb"): (0, 1, None),
    ("split", "files/in.rdb", "--parts", "1", "--to", "rdb14", "--output-prefix", "out/out"): (0, 1, None),
}


def kill_at(scene, words, path):
    """Kills the doctor while it reads this file."""
    path.unlink()
    os.mkfifo(path)
    process = scene.spawn(words, "killed.log")
    writer = wait_for(lambda: os.open(path, os.O_WRONLY | os.O_NONBLOCK), "its read", tolerated=OSError)
    process.kill()
    process.wait()
    os.close(writer)


def test_every_route_brings_all_volumes_or_names_the_one_that_it_lacks(scene, node):
    back_up_without_log(scene, node)
    scene.keygen("old.key")
    scene.run("backup", "node", "--to", "old", "--key-file", "old.key", "--keep", "1ms")
    (scene.directory / "files").mkdir()
    scene.run("restore", "backup", "--output", "files/in.rdb")
    files = {it.name: it.read_bytes() for it in scene.directory.glob("files/volumes/*")}
    name, out = sorted(files)[1], scene.directory / "out"
    states = ("intact", "missing", "damaged", "under an old key", "interrupted")
    for (route, (whole, lost, locked)), state in itertools.product(ROUTES.items(), states):
        status = dict(zip(states, (whole, lost, lost, locked, whole), strict=True))[state]
        if status is None:
            continue
        words = [it.replace("URL", f"redis://{node.address}") for it in route]
        (victim,) = scene.directory.glob(f"{route[1].split('/')[0]}/volumes/{name}*")
        good = victim.read_bytes()
        shutil.rmtree(out, ignore_errors=True)
        out.mkdir()
        node.call("LEDGER.DROP", "wallet")
        if state == "missing":
            victim.unlink()
        elif state == "damaged":
            damage(victim)
        elif state == "under an old key":
            shutil.copy(scene.directory / "old/volumes" / victim.name, victim)
        elif state == "interrupted":
            kill_at(scene, words, victim)
            assert not node.call("EXISTS", "wallet"), route
            assert route[0] == "repair" or not any(out.glob("*.rdb")), route
            (out / "out.rdb").unlink(missing_ok=True)
            victim.unlink()
            victim.write_bytes(good)

        said = scene.run(*words, status=status)
        victim.write_bytes(good)
        assert (name in said) == (status != 0), (route, state, said)
        assert state != "under an old key" or "add --allow-loss" not in said, (route, said)
        goes_on = status == 0 or ("--allow-loss" in route and state != "under an old key")
        assert node.call("EXISTS", "wallet") == ("--into" in route and goes_on), (route, state)
        assert status != 4 or not any(out.glob("*.rdb")), (route, state)
        if any(out.glob("*.rdb")):
            wanted = {key: value for key, value in files.items() if key != name or status == 0}
            assert {it.name: it.read_bytes() for it in out.glob("volumes/*")} == wanted, (route, state)
