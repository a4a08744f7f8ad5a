"""Damaged files and wrong arguments are named, and cost no entry."""

import secrets

from .archives import KEY, MARK, Place, in_ci, times_of


def test_changed_files_are_named(archive):
    for key in (KEY, "other-journal"):
        archive.add(range(1, 7), key=key)
    archive.run("--file-bytes", 1)
    truth, stored = archive.read(), {number: archive.get(archive.name(number)) for number in range(1, 7)}

    def rewritten(number):
        return archive.encode(archive.text(number).replace(b'"x"', b'"y"'))

    flipped = stored[3][:-9] + bytes([stored[3][-9] ^ 1]) + stored[3][-8:]
    foreign = archive.get(archive.name(3, "other-journal"))
    cases = [{3: content} for content in (flipped, stored[3][:-1], b"", None, foreign, rewritten(3))]
    cases += [{2: stored[3], 3: stored[2]}, {1: None, 2: None}, {6: None}, {6: rewritten(6)}]
    for case in cases:
        for number, content in case.items():
            archive.put(archive.name(number), content)
        name = archive.name(min(case))
        lines = archive.read("--live", archive.url, status=1, message=name)
        assert lines == truth[: len(lines)] and len(lines) < min(case), lines
        # Only the mark confirms the last file.
        if 6 not in case:
            report = archive.check(status=1)
            assert all(archive.name(number) in report for number in case), report
            assert archive.read(status=1, message=name) == lines
            assert archive.times("--after", 4) == [5, 6]
        for number in case:
            archive.put(archive.name(number), stored[number])

    archive.add([7])
    for content, status in ((rewritten(6), 4), (None, 4), (stored[6][:-1], 1)):
        archive.put(archive.name(6), content)
        archive.refuse(archive.name(6), status=status)
    archive.put(archive.name(6), stored[6])
    archive.put("holdfast-manifest", b"{}")
    archive.refuse("holdfast-manifest is damaged", status=1)
    archive.put("holdfast-manifest", None)
    assert "holdfast-manifest is missing" in archive.run("--older-than", "1000y")
    archive.put("holdfast-journal", b"holdfast-journal 2\n")
    archive.refuse("version", status=3)
    archive.check(status=3)
    archive.put("holdfast-journal", None)
    archive.refuse("holdfast-journal is missing", status=1)
    assert "holdfast-journal" in archive.check(status=1)
    assert archive.read(status=1, message="holdfast-journal is missing") == truth


def test_mistakes_trim_nothing(archive, client):
    archive.add([1])
    archive.scene.run("backup", "node", "--to", "backup")
    archive.refuse("this is a backup", to="backup")
    archive.refuse("data directory", to="node")
    archive.refuse("parent directory", to="unmounted/archive")
    archive.refuse("node.log", to="node.log/archive")
    archive.refuse("s3://bucket/prefix", to="s3:/backups/journal", status=2)
    archive.refuse("no-such-bucket", to="s3://no-such-bucket/journal")
    archive.refuse("matches the pattern 'jornal'", pattern="jornal")
    archive.refuse("--older-than", "--older-than", "7", status=2)
    archive.read(status=4, message="no journal archive")
    archive.run()
    archive.read(key="jornal", status=4, message="no such stream")
    archive.times(key="jornal", status=4, message="no such key")
    archive.scene.run("backup", "node", "--to", archive.path, status=4)

    archive.add([2, 3])
    client.xreadgroup(MARK, "stranger", {KEY: ">"}, count=1)
    archive.refuse("DELCONSUMER")
    client.xgroup_delconsumer(KEY, MARK, "stranger")
    archive.refuse("ends at 1-0")
    client.xgroup_setid(KEY, MARK, 1)

    archive.add([1], key="new-journal")
    archive.refuse("no archive here", to="mistyped")
    assert not (archive.scene.directory / "mistyped").exists()
    client.rename(KEY, "a-journal")
    assert "a-journal: the stream records" in archive.run(status=4)
    assert (client.xlen("a-journal"), client.xlen("new-journal")) == (2, 0)
    archive.node.kill()
    assert "cannot connect" in archive.run(status=4)


@in_ci(Place.ENCRYPTED)
def test_only_the_right_keys_continue_an_archive(archive, scene):
    secret = secrets.token_urlsafe()
    scene.encrypt()
    old = (scene.directory / "backup.key").read_text()
    old_public, recovery = old.split()[3], ("--recipient", scene.keygen("recovery.key"))
    archive.add([1], value=secret)
    archive.run(*recovery)
    assert secret.encode() in archive.text(1)
    for name in archive.names():
        assert secret.encode() not in archive.get(name) and KEY.encode() not in archive.get(name)

    archive.add([2])
    scene.keygen("new.key")
    rotation = ("--key-file", "new.key", "--drop-recipient", old_public, *recovery)
    archive.refuse("--drop-recipient")
    archive.refuse("--drop-recipient", "--key-file", "new.key", *recovery)
    archive.refuse("no given key", *rotation)
    archive.read("--key-file", "new.key", status=4, message="no given key")
    with open(scene.directory / "new.key", "a") as file:
        file.write(old)
    archive.run(*rotation)
    assert times_of(archive.read("--key-file", "recovery.key")) == [1, 2]
    del scene.environment["HOLDFAST_BACKUP_KEY_FILE"]
    archive.refuse("is encrypted")
