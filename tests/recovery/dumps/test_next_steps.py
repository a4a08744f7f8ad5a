"""The commands that the doctor prints work when they are pasted, or fail loudly and leave the data."""

import contextlib
import os
import subprocess

import pytest
from recovery import doctor
from servers import free_port
from servers.polling import wait_for
from servers.wire import encode

from .peers import PEERS, connect, each_peer, elements

BUS_OFFSET = 50
NOBODY = 65534
REFUSED = 4
WRITES = b"".join(encode("SET", f"order:{number}", "x" * 1000) for number in range(400))


def shell(command, folder, **environment):
    environment = {**os.environ, "PATH": doctor.search_path(), **environment}
    return subprocess.run(["sh", "-c", command], cwd=folder, env=environment, capture_output=True, text=True, check=False)


def printed(done):
    return [line.removeprefix("run: ") for line in done.stdout.splitlines() if line.startswith("run: ")]


def follow(command, folder, **environment):
    """Runs a command, then the one that it prints, and so on. Returns the last."""
    while following := printed(done := shell(command, folder, **environment)):
        (command,) = following
    assert done.returncode == 0, done
    return command


def torn(folder, prefix="appendonly.aof"):
    """Writes a multi-part AOF with a torn end. Returns its incremental file."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / f"{prefix}.manifest").write_text(f"file {prefix}.1.incr.aof seq 1 type i\n")
    log = folder / f"{prefix}.1.incr.aof"
    log.write_bytes(WRITES + b"*3\r\n$3")
    return log


@pytest.fixture
def mount(stack):
    def mount(folder, size):
        folder.mkdir(parents=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", folder], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", folder], check=True)
        return folder

    return mount


@pytest.mark.parametrize("name", ["data", "-it's a $(name)", "caf\udce9\n%s", "x" * 255], ids=["plain", "quotes", "bytes", "long"])
def test_each_incident_is_repaired_and_keeps_the_earlier_ones(files, name):
    for _ in range(3):
        log = torn(files / name)
        command = follow('holdfast-doctor check "./$NAME"', files, NAME=name)
        assert log.read_bytes() == WRITES
        again = shell(command, files)
        assert (again.returncode, log.read_bytes()) == (REFUSED, WRITES)
    assert len(list(files.glob("*.damaged/*.incr.aof"))) == 3


def append(log):
    log.write_bytes(WRITES + encode("SET", "later", 1))


def append_and_try_the_output(log):
    append(log)
    (log.parent.with_name("repaired") / "temp-trial").touch()


def start_empty(log):
    log.with_name("appendonly.aof.manifest").write_text("file appendonly.aof.0.incr.aof seq 1 type i\n")
    log.with_name("appendonly.aof.0.incr.aof").write_bytes(encode("SET", "later", 1))


def rewrite_in_place(log):
    later = log.stat().st_mtime + 1
    log.write_bytes(log.read_bytes().replace(b"x", b"y"))
    os.utime(log, (later, later))


@pytest.mark.parametrize("write", [append, append_and_try_the_output, start_empty, rewrite_in_place])
@pytest.mark.parametrize("hours", [0, 5], ids=["now", "in-the-future"])
def test_a_repair_does_not_replace_an_input_that_a_server_has_written_to_since(files, write, hours):
    log = torn(files / "aof")
    os.utime(log, (log.stat().st_mtime + hours * 3600,) * 2)
    if write is start_empty:
        log.with_name("appendonly.aof.manifest").unlink()
    (command,) = printed(shell("holdfast-doctor repair aof --output repaired", files))
    write(log)
    newer = {path: path.read_bytes() for path in log.parent.iterdir()}
    done = shell(command, files)
    assert (done.returncode, "has changed since" in done.stderr) == (REFUSED, True)
    assert {path: path.read_bytes() for path in log.parent.iterdir()} == newer


def fill(server):
    """Leaves a base with a library and most keys, and an incremental file that builds on it."""
    client = connect(server)
    client.function_load("#!lua name=l\nredis.register_function('f', function() return 7 end)")
    client.mset({f"order:{number}": os.urandom(20).hex() for number in range(400)} | {"count": 10})
    client.bgrewriteaof()
    wait_for(lambda: not any(client.info()[f"aof_rewrite_{state}"] for state in ("in_progress", "scheduled")), "the rewrite")
    client.incr("count")
    client.set("later", 1)
    return client


def durable(peer, directory):
    directory.mkdir(exist_ok=True)
    return peer.server(directory=directory, mode="durable")


def new_directory(command, folder):
    """Runs a command and all that it prints. Returns the directory of the server that the last one starts."""
    waiting = [command]
    while "holdfast-doctor" in waiting[0]:
        waiting += printed(shell(waiting.pop(0), folder))
    (start,) = waiting
    program, option, directory, *_ = start.split()
    assert (program.endswith("-server"), option) == (True, "--dir"), start
    return folder / directory


def cut(path, kept_share):
    if kept_share is None:
        path.unlink()
    else:
        os.truncate(path, int(path.stat().st_size * kept_share))


each_loss = pytest.mark.parametrize("kept_share", [0.6, 0, None], ids=["truncated", "emptied", "deleted"])


@each_peer
@each_loss
def test_a_current_dump_makes_up_for_a_damaged_base(files, peer, kept_share):
    with durable(peer, files / "data") as server:
        fill(server).save()
        wanted = elements(server)
    cut(*files.glob("data/appendonlydir/*.base.rdb"), kept_share)
    with durable(peer, new_directory("holdfast-doctor check data", files)) as server:
        assert elements(server) == wanted


@each_loss
@pytest.mark.parametrize("options", ["", "--for redis-7.0", "--suspects aside"])
def test_an_older_and_smaller_dump_fills_in_what_the_base_has_lost(files, kept_share, options):
    with durable(PEERS[0], files / "data") as server:
        client = fill(server)
        client.save()
        client.mset({f"new:{number}": 1 for number in range(500)} | {"count": 50})
        client.rpush("only-in-the-log", "a")
        wanted = elements(server)
    cut(*files.glob("data/appendonlydir/*.base.rdb"), kept_share)
    with durable(PEERS[0], new_directory(f"holdfast-doctor repair data --output out {options}", files)) as server:
        assert elements(server) == wanted


def write_wholes(client):
    client.rpush("q", "a", "b")
    client.set("balance", -64)
    client.hset("user", "name", "Ann")


def write_fragments(client):
    client.rpush("q", "late")
    client.incr("balance")
    client.hset("user", "x", 1)


@each_peer
def test_a_fragment_does_not_replace_the_whole_value_of_a_dump(files, peer):
    with durable(peer, files / "data") as server:
        write_wholes(connect(server))
        fill(server).save()
        wanted = elements(server)
        write_fragments(connect(server))
    cut(*files.glob("data/appendonlydir/*.base.rdb"), 0)
    with durable(peer, new_directory("holdfast-doctor check data", files)) as server:
        assert elements(server) == wanted


@pytest.mark.parametrize(("ending", "count"), [("base.rdb", 50), ("incr.aof", 60)])
def test_a_later_dump_wins_only_over_a_log_that_has_lost_something(files, ending, count):
    with durable(PEERS[0], files / "data") as server:
        client = fill(server)
        client.set("count", 50)
        client.config_set("appendonly", "no")
        client.set("count", 60)
        client.save()
    cut(*files.glob(f"data/appendonlydir/*.{ending}"), None)
    with durable(PEERS[0], new_directory("holdfast-doctor repair data/appendonlydir --output out", files)) as server:
        assert (int(connect(server).get("count")), connect(server).dbsize()) == (count, 402)


def test_a_base_that_its_checksum_corrects_brings_no_deleted_key_back(files):
    with durable(PEERS[0], files / "data") as server:
        fill(server).save()
        connect(server).delete("order:1")
        wanted = elements(server)
    (base,), (log,) = (files.glob(f"data/appendonlydir/*.{ending}") for ending in ("base.rdb", "incr.aof"))
    base.write_bytes(base.read_bytes().replace(b"order:", b"orden:", 1))
    log.write_bytes(log.read_bytes() + b"*3\r\n$3")
    follow("holdfast-doctor check data", files)
    with durable(PEERS[0], files / "data") as server:
        assert elements(server) == wanted


def test_a_dump_from_before_the_base_does_not_stand_in_for_a_lost_incremental_file(files):
    with durable(PEERS[0], files / "data") as server:
        fill(server).save()
    (base,) = files.glob("data/appendonlydir/*.base.rdb")
    os.utime(base, (base.stat().st_mtime + 60,) * 2)
    next(base.parent.glob("*.incr.aof")).unlink()
    said = shell("holdfast-doctor repair data --output out", files).stdout
    assert ("It is older" in said, "doctor replace" in said) == (True, True), said


@pytest.mark.parametrize("name", ["dump.rdb", "6379.rdb"])
def test_a_dump_survives_the_first_save_after_a_repair(files, name):
    (files / "more.aof").write_bytes(WRITES + encode("SET", "more", 1))
    log, dump = torn(files / "data" / "appendonlydir"), files / "data" / name
    doctor.run("convert", files / "more.aof", "--output", dump)
    os.utime(log, (log.stat().st_mtime + 5,) * 2)
    saved = dump.read_bytes()
    done = shell("holdfast-doctor repair data/appendonlydir --output out", files)
    assert f"{name} is intact. It is older" in done.stdout
    follow(*printed(done), files)
    with PEERS[0].server("--dbfilename", name, directory=files / "data", mode="durable") as server:
        connect(server).save()
    assert dump.with_name(f"{name}.saved").read_bytes() == saved != dump.read_bytes()


@each_peer
def test_a_server_that_started_without_its_manifest_gets_both_histories(files, peer):
    with durable(peer, files / "data") as server:
        write_wholes(connect(server))
        fill(server).mset({"count": 50, "new": 1})
        connect(server).rpush("only-in-the-second", "a")
        wanted = elements(server)
        connect(server).delete("new", "only-in-the-second")
        connect(server).set("count", 20)
    (files / "data/appendonlydir/appendonly.aof.manifest").unlink()
    with durable(peer, files / "data") as server:
        connect(server).mset({"count": 50, "new": 1})
        connect(server).rpush("only-in-the-second", "a")
        write_fragments(connect(server))
    with durable(peer, new_directory("holdfast-doctor check data", files)) as server:
        assert (elements(server), connect(server).fcall("f", 0)) == (wanted, 7)


@pytest.mark.parametrize("ending", ["manifest", "2.incr.aof"])
def test_a_repair_is_not_put_in_place_under_a_running_server(files, ending):
    data = files / "da[t]a"
    with durable(PEERS[0], data) as server:
        fill(server)
        (data / "appendonlydir" / f"appendonly.aof.{ending}").unlink()
        (command,) = printed(shell("holdfast-doctor repair appendonlydir --output out", data))
        done = shell(command, data)
        assert (done.returncode, "has the input open" in done.stderr, list(data.glob("*.damaged"))) == (REFUSED, True, [])
    follow(command, data)


def write_dump(folder):
    (folder / "orders").write_bytes(WRITES)
    doctor.run("convert", folder / "orders", "--output", folder / "dump.rdb")
    (folder / "orders").unlink()
    return folder / "dump.rdb"


@pytest.mark.parametrize("name", ["appendonlydir", "appendonly.aof", "log/a.aof.manifest"])
def test_a_dump_is_not_put_in_place_once_append_only_files_have_appeared(files, name):
    dump = write_dump(files)
    os.truncate(dump, dump.stat().st_size - 9)
    (command,) = printed(shell("holdfast-doctor repair dump.rdb --output out --keep-suspects", files))
    (files / name).mkdir(parents=True)
    done = shell(command, files)
    assert (done.returncode, "have appeared" in done.stderr, list(files.glob("*.damaged"))) == (REFUSED, True, [])
    (files / name).rmdir()
    follow(command, files)


@each_peer
def test_an_empty_appendonlydir_beside_a_dump_gets_a_warning_and_a_command(files, peer):
    with durable(peer, files / "data") as server:
        fill(server).save()
        wanted = elements(server)
    for path in files.glob("data/appendonlydir/*"):
        path.unlink()
    said = shell("holdfast-doctor check data", files).stdout
    command = said.partition("warning: data/appendonlydir is a sign of `appendonly yes`")[2].splitlines()[-1]
    with durable(peer, new_directory(command, files)) as server:
        assert elements(server) == wanted


def test_the_repair_of_a_dump_names_the_way_for_a_server_with_appendonly(files):
    dump = write_dump(files)
    os.truncate(dump, dump.stat().st_size - 9)
    said = shell("holdfast-doctor repair dump.rdb --output out --keep-suspects", files).stdout
    (command,) = (line for line in said.partition("with `appendonly yes`")[2].splitlines() if line.startswith("  holdfast-doctor"))
    with durable(PEERS[0], new_directory(command, files)) as server:
        assert connect(server).dbsize() == 400


def test_only_the_repaired_files_move_out_of_a_shared_directory(files):
    log, other = torn(files / "aof", "a.aof"), torn(files / "aof", "b.aof")
    follow("holdfast-doctor check aof/a.aof.manifest", files)
    assert (log.read_bytes(), other.read_bytes()) == (WRITES, WRITES + b"*3\r\n$3")


def test_an_output_inside_the_input_is_put_in_place(files):
    log = torn(files / "aof")
    follow("holdfast-doctor repair . --output fixed", log.parent)
    assert log.read_bytes() == WRITES


def test_a_link_still_leads_to_the_data(files):
    log = torn(files / "volume" / "aof")
    (files / "appendonlydir").symlink_to(log.parent)
    follow("holdfast-doctor check appendonlydir", files)
    assert (files / "appendonlydir").is_symlink()
    assert log.read_bytes() == WRITES


@pytest.mark.root
@pytest.mark.parametrize("size", ["600k", "2m"])
@pytest.mark.parametrize("place", ["aof", "."], ids=["on-the-volume", "the-mount-point"])
@pytest.mark.parametrize("command", ["check {0}", "repair {0} --output {1}/out"], ids=["check", "elsewhere"])
def test_a_repair_is_put_in_place_on_a_small_volume(files, mount, size, place, command):
    log = torn(mount(files / "volume", size) / place)
    os.chown(log, NOBODY, NOBODY)
    follow(f"holdfast-doctor {command.format('.', files)}", log.parent, TMPDIR=str(files))
    assert (log.read_bytes(), log.stat().st_uid) == (WRITES, NOBODY)
    (kept,) = files.glob("**/*.damaged/*.incr.aof")
    assert kept.stat().st_size > len(WRITES)


@pytest.mark.root
def test_a_volume_that_fills_up_after_the_repair_keeps_the_input(files, mount):
    log = torn(mount(files / "volume", "1m") / "aof")
    (command,) = printed(shell(f"holdfast-doctor repair volume/aof --output {mount(files / 'other', '600k')}/out", files))
    (files / "volume" / "filler").write_bytes(bytes(400_000))
    assert "cannot be put in place" in shell(command, files).stderr
    assert log.read_bytes() == WRITES + b"*3\r\n$3"
    (files / "volume" / "filler").unlink()
    follow(command, files)
    assert log.read_bytes() == WRITES


@pytest.mark.root
def test_a_replacement_that_fails_halfway_is_taken_back(files, stack):
    log = torn(files / "aof")
    manifest = log.with_name("appendonly.aof.manifest")
    (command,) = printed(shell("holdfast-doctor repair aof --output out", files))
    before = {path: path.read_bytes() for path in files.glob("*/*")}
    # A mount point cannot be renamed.
    subprocess.run(["mount", "--bind", manifest, manifest], check=True)
    stack.callback(subprocess.run, ["umount", "--lazy", manifest], check=True)
    assert "cannot move" in shell(command, files).stderr
    assert {path: path.read_bytes() for path in files.glob("*/*")} == before


@pytest.mark.root
def test_no_command_is_printed_if_neither_volume_has_room(files, mount):
    torn(mount(files / "volume", "600k") / "aof")
    done = shell(f"holdfast-doctor repair volume/aof --output {mount(files / 'other', '600k')}/out", files)
    assert not printed(done)
    assert "cannot be put in place" in done.stdout


@pytest.mark.root
def test_a_servers_directory_gets_the_owner_of_the_input(files):
    (files / "in.aof").write_bytes(WRITES)
    os.chown(files / "in.aof", NOBODY, NOBODY)
    doctor.run("convert", files / "in.aof", "--for", "redis-7.0", "--output", files / "out")
    assert {path.stat().st_uid for path in [files / "out", *(files / "out").rglob("*")]} == {NOBODY}


def test_each_version_gets_a_format_that_it_loads(files):
    (files / "in.aof").write_bytes(encode("SET", "a", 1))
    for header, names in {
        b"REDIS0009": "redis-5.0 redis-6 redis-6.2.14",
        b"REDIS0010": "redis-7 redis-7.0",
        b"REDIS0011": "redis-7.2 valkey-7.2 valkey-8 valkey-8.1",
        b"REDIS0012": "redis-7.4 redis-8 redis-8.0 redis-8.2 redis-8.4 redis-8.6",
        b"REDIS0014": "redis-8.8 redis-8.10",
        b"REDIS0017": "redis-8.12",
        b"VALKEY081": "valkey-9.2",
        b"VALKEY080": "valkey-9 valkey-9.0 valkey-9.1",
    }.items():
        for name in names.split():
            doctor.run("convert", files / "in.aof", "--for", name, "--output", files / name)
            assert (files / name / "dump.rdb").read_bytes()[:9] == header, name
    for name in ("redis-4.0", "redis8.2", "redis-8.x", "holdfast"):
        assert "tip" not in doctor.said("convert", files / "in.aof", "--for", name, "--output", files / "out", status=2)


@contextlib.contextmanager
def cluster_node(peer, directory):
    """Without slots, it would never count as serving."""
    options = ("--cluster-enabled", "yes", "--cluster-config-file", "node.conf", "--cluster-port", str(free_port() + BUS_OFFSET))
    server = peer.server(*options, directory=directory, mode="durable").launch()
    try:
        wait_for(lambda: "Ready to accept" in server.log_tail(), "the start")
        yield connect(server)
    finally:
        server.kill()
        server.log_path.unlink()


@pytest.mark.parametrize(("old", "new"), [(1, 0), (1, 1), (2, 1), (0, 2)])
def test_a_cluster_node_keeps_its_id_and_slots(files, old, new):
    (files / "in").mkdir()
    with cluster_node(PEERS[old], files / "in") as client:
        client.execute_command("CLUSTER", "ADDSLOTS", 7)
        client.execute_command("CLUSTER", "SAVECONFIG")
        node_id = client.execute_command("CLUSTER", "MYID")
    assert "node.conf is copied" in doctor.said("convert", files / "in", "--for", PEERS[new].name, "--output", files / "out")
    with cluster_node(PEERS[new], files / "out") as client:
        (line,) = client.execute_command("CLUSTER", "NODES").splitlines()
        assert (line.split()[0], line.split()[-1]) == (node_id, b"7")
        assert b"=" not in line
