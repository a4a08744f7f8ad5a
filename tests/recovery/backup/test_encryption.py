"""Encrypted backups. The long checks also run the tests of the other files with a key."""

import json
import random
import subprocess
from pathlib import Path

import pytest
from servers.polling import wait_for

from .scene import KEY_FILE, MIB, Node, Scene, write

pytestmark = pytest.mark.parametrize("encryption", ["own-keys"])
AGE_BLOCK_BYTES = (64 << 10) + 16


def with_base_and_chunk(scene: Scene, *options: str, value_bytes: int = 200_000) -> tuple[Node, Path, Path]:
    """Makes a backup in a directory, whose newest state needs both objects."""
    node, scene.url = scene.node(), "backup"
    node.client.set("large", random.randbytes(value_bytes))
    node.client.save()
    write(node, 1)
    scene.backup(node, "--keep", "1ms", *options)
    (base,), (chunk,) = (scene.directory.glob(f"backup/{folder}/*.age") for folder in ("bases", "log"))
    return node, base, chunk


def test_age_and_the_doctor_read_each_others_files(scene):
    scene.encrypt()
    scene.tool("age-keygen", "-o", "recovery.key")
    recovery = scene.tool("age-keygen", "-y", "recovery.key").decode().strip()
    node, base, chunk = with_base_and_chunk(scene, "--recipient", recovery)
    for key in ("backup.key", "recovery.key"):
        snapshot = scene.tool("zstd", "-d", given=scene.tool("age", "-d", "-i", key, base))
        assert snapshot == (node.directory / "dump.rdb").read_bytes(), f"{key} does not give the snapshot"
    assert "age -d" in scene.run("check", base, status=3), "a single object gets no advice"
    for path in (base, chunk):
        path.write_bytes(scene.tool("age", "-r", recovery, given=scene.tool("age", "-d", "-i", "backup.key", path)))
    scene.environment[KEY_FILE] = "recovery.key"
    scene.expect_backup_equals(node)


def test_no_plaintext_leaves_the_machine(scene):
    """Searches every request, which covers unfinished uploads. The plain backup shows that the search works."""
    scene.encrypt()
    node, marker = scene.node(), random.randbytes(32)
    node.client.set("large", marker + random.randbytes(9 * MIB) + marker)
    node.client.save()
    node.client.set("small", marker)

    def has_marker(body: bytes) -> bool:
        return marker in body + subprocess.run(["zstd", "-d"], input=body, capture_output=True, check=False).stdout

    for key, leaks in (("", 3), ("backup.key", 0)):
        scene.gateway.requests.clear()
        scene.url += "-next"
        scene.backup(node, "--keep", "1ms", variables={**scene.gateway.variables, KEY_FILE: key})
        found = [request.path for request in scene.gateway.requests if has_marker(request.body)]
        assert len(found) == leaks, f"with the key {key!r}, the marker is in {found}"


def expect_noticed(scene: Scene, path: Path, changed: bytes, statuses: tuple[int, ...] = (1,)) -> None:
    intact = path.read_bytes()
    path.write_bytes(changed)
    assert path.name in scene.run("check", scene.url, status=statuses), f"check does not name {path.name}"
    scene.run("restore", scene.url, "--output", "wrong.rdb", status=4)
    assert not (scene.directory / "wrong.rdb").exists(), "a restore wrote a file"
    path.write_bytes(intact)


@pytest.mark.long
def test_every_flipped_byte_is_noticed(scene):
    scene.encrypt()
    node, _, chunk = with_base_and_chunk(scene, value_bytes=1)
    intact = chunk.read_bytes()
    stanza = range(intact.index(b"X25519"), intact.index(b"\n-", intact.index(b"X25519")))
    for at, byte in enumerate(intact):
        # A changed recipient stanza cannot be told from that of another key.
        statuses = (1, 4) if at in stanza else (1,)
        expect_noticed(scene, chunk, intact[:at] + bytes([byte ^ 1]) + intact[at + 1 :], statuses)
    scene.expect_backup_equals(node)


def test_a_cut_or_swapped_object_is_noticed(scene):
    scene.encrypt()
    node, base, chunk = with_base_and_chunk(scene)
    intact = base.read_bytes()
    # The header ends with the line of its MAC, and a nonce follows it.
    payload_at = intact.index(b"\n", intact.index(b"\n--- ") + 1) + 1 + 16
    for end in range(payload_at, len(intact), AGE_BLOCK_BYTES):
        expect_noticed(scene, base, intact[:end])
    expect_noticed(scene, base, intact + b"\0")
    expect_noticed(scene, base, chunk.read_bytes())
    expect_noticed(scene, chunk, intact)
    scene.expect_backup_equals(node)


def test_a_wrong_key_is_no_damage_and_changes_nothing(scene):
    scene.encrypt()
    scene.keygen("other.key")
    node, _, _ = with_base_and_chunk(scene)
    scene.run("backup", node.name, "--to", "plain", variables={KEY_FILE: ""})
    write(node, 1)

    def contents(url: str) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in (scene.directory / url).rglob("*") if path.is_file()}

    def expect_refusals() -> None:
        for url, key, reason in (
            ("backup", "", "is encrypted"),
            ("backup", "other.key", "no given key"),
            ("plain", "backup.key", "is not encrypted"),
        ):
            before, backup = contents(url), ("backup", node.name, "--to", url)
            for command in (("check", url), ("restore", url), ("history", url), backup, (*backup, "--follow")):
                output = scene.run(*command, status=4, variables={KEY_FILE: key}).lower()
                assert reason in output and "damage" not in output and "delete" not in output, f"{command}: {output}"
            assert contents(url) == before, f"{url} has changed"

    expect_refusals()
    for url in ("backup", "plain"):
        (scene.directory / url / "holdfast-backup").unlink()
    expect_refusals()
    scene.run("restore", "backup")


def test_an_object_of_another_key_is_kept_and_stays_reported(scene):
    scene.encrypt()
    node, _, chunk = with_base_and_chunk(scene)
    write(node, 40)
    scene.backup(node, "--chunk-bytes", "1")
    plaintext = scene.tool("age", "-d", "-i", "backup.key", chunk)
    chunk.write_bytes(scene.tool("age", "-r", scene.keygen("other.key"), given=plaintext))
    follower = scene.follow(node, "--interval", "50ms")
    scene.wait_for_line("follow-node.log", "(?s)no given key.*up to date")
    scene.stop(follower)
    assert "no given key" in scene.log("node/backup-status"), "the next upload has cleared the error"

    (scene.directory / "both.key").write_text(scene.log("backup.key") + scene.log("other.key"))
    importer = Node(scene, "importer", ["--import", scene.url]).launch()
    scene.wait_for_line("importer.log", "no given key")
    importer.kill()
    scene.environment[KEY_FILE] = "both.key"
    importer.start()
    assert importer.wait_until_serving().client.llen("list") == 41, "the import is incomplete"


def test_key_files_are_private_and_mistakes_reveal_no_key(scene):
    public, path = scene.keygen("new.key"), scene.directory / "new.key"
    text = path.read_text()
    private = text.split()[-1]
    scene.run("keygen", "--output", "new.key", status=4)
    assert path.read_text() == text and path.stat().st_mode & 0o777 == 0o600, "the key file is not safe"
    node = scene.node()
    write(node, 1)
    for content, options, status in (
        ("", ("--key-file", "new.key"), 4),
        (public, ("--key-file", "new.key"), 4),
        (private[:-1], ("--key-file", "new.key"), 4),
        (text, ("--key-file", "absent.key"), 4),
        (text, ("--key-file", private), 2),
        (text, ("--key-file", "new.key", "--recipient", private), 2),
        (text, ("--key-file", "new.key", "--drop-recipient", public), 4),
        (text, ("--recipient", public), 2),
        ("\ufeff" + text.replace("\n", " \r\n"), ("--key-file", "new.key"), 0),
    ):
        path.write_bytes(content.encode())
        output = scene.run("backup", node.name, "--to", "backup", *options, status=status, variables={KEY_FILE: ""})
        assert private[20:-1] not in output, f"the key was printed: {output}"
        assert (scene.directory / "backup").exists() == (status == 0), output


def test_keys_rotate_while_the_backup_follows(scene):
    old, new = scene.keygen("old.key"), scene.keygen("new.key")
    node, scene.environment[KEY_FILE] = scene.node(), "current.key"

    def use(*names: str) -> None:
        (scene.directory / "current.key").write_text("".join(scene.log(name) for name in names))

    def needed() -> dict[str, int]:
        keys = json.loads(scene.run("check", scene.url, "--json"))["encryption_keys"]
        return {key["public_key"]: key["objects"] for key in keys}

    def follow_one_write(*options: str) -> dict[str, object]:
        follower = scene.follow(node, "--interval", "50ms", *options)
        write(node, 1)
        scene.stop(follower)
        return json.loads(scene.run("restore", node.name, "--json"))

    write(node, 1)
    use("old.key", "new.key")
    before = follow_one_write()
    use("new.key", "old.key")
    refusal = scene.run("backup", node.name, "--to", scene.url, status=4)
    assert refusal.split()[-2] == "--drop-recipient", refusal
    after = follow_one_write("--drop-recipient", refusal.split()[-1])
    for state in (before, after):
        restored = json.loads(scene.run("restore", scene.url, "--to-index", str(state["last_index"]), "--json"))
        assert restored["digest"] == state["digest"], f"index {state['last_index']} has another state"
    objects = [key for key in scene.s3.keys(scene.prefix) if key.endswith(".age")]
    assert needed()[old] > 0 and needed()[old] + needed()[new] == len(objects), f"{needed()} of {objects}"
    assert "no given key" in scene.run("check", scene.url, "--key-file", "new.key", status=4), "one key is enough"

    node.client.save()
    follower = scene.follow(node, "--interval", "50ms", "--keep", "1s", "--drop-recipient", old)
    wait_for(lambda: write(node, 1) or needed()[old] == 0, "the old objects to expire")
    scene.stop(follower)
    use("new.key")
    follow_one_write()
    scene.expect_backup_equals(node)
