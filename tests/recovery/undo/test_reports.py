"""What a restore tells: the chosen moment, the keys that are not right, evictions, and dry runs."""

import json
import os
import pathlib
import re
import subprocess
from datetime import datetime

from recovery import doctor
from servers.group import STABLE
from servers.polling import wait_for

from .scene import mark_time, reasons, run_lines


def test_kept_keys_that_differ_are_named_with_a_command_that_works(scene, client):
    odd = b"-it's $(odd)\n\xff\\x41"
    client.mset({odd: 100, "same": 1, "ttl": 1})
    run_lines(client, "FLUSHALL", "SET same 1", "SET ttl 1 EX 5000")
    client.incrby(odd, 5)
    named = scene.predicted("--before-flush", status=1)["into"]["named"]["keys"]
    first, second = sorted(named, key=lambda key: key["key"])
    assert (second["key"], second["reason"]) == ("ttl", "kept-differs")
    path = doctor.search_path()
    shown = subprocess.run(["bash", "-c", first["history"]], check=True, capture_output=True, text=True, env={"PATH": path})
    assert [line.split()[4] for line in shown.stdout.splitlines()] == ["MSET", "FLUSHALL", "INCRBY"]
    replaced = reasons(scene.predicted("--before-flush", "--replace"))
    assert replaced == {first["key"]: "replaced", "ttl": "replaced"}


def test_a_key_that_is_overwritten_without_being_read_is_named(scene, client):
    run_lines(client, "ACL SETUSER blind on nopass ~* +restore", "SET a 100", "FLUSHALL", "INCR a")
    assert reasons(scene.predicted("--before-flush", "--replace", "--user", "blind")) == {"a": "written-unread"}
    assert client.get("a") == b"100"


def test_a_long_list_goes_to_a_file(scene, client, files):
    names = [f"acct:{number:04}" for number in range(1500)]
    client.pipeline().mset(dict.fromkeys(names, 100)).flushall().mset(dict.fromkeys(names, 5)).execute()
    text = scene.restore("now", "--before-flush", status=1, TMPDIR=str(files)).stdout
    assert text.count("run: ") == 20
    file = pathlib.Path(text.split("all 1500 are listed in ")[1].strip())
    assert sorted(json.loads(line)["key"] for line in file.read_text().splitlines()) == names
    assert "exists" in scene.restore("now", "--before-flush", "--keys-file", file, status=4).stderr


def test_the_moment_has_both_times_and_its_neighbors(scene, client):
    run_lines(client, "SET balance 1", "SET balance 100", "SAVE")
    good = mark_time()
    run_lines(client, "SET balance -999", "SET balance 2")
    moment = json.loads(scene.restore(good, "--json", status=1, TZ="IST-5:30").stdout)["moment"]
    for name, ending in {"utc": "Z", "local": "+05:30"}.items():
        assert moment[name].endswith(ending), moment
        assert round(datetime.fromisoformat(moment[name]).timestamp() * 1000) == int(good)
    assert re.search("SET balance 100$", moment["last_change_before"])
    assert re.search("SET balance -999$", moment["first_change_after"])


def test_a_future_time_is_not_reached_but_may_limit_the_search_for_a_flush(scene, client, files):
    run_lines(client, "SET a 1", "FLUSHALL")
    words = ["restore", scene.directory, "--to-time", "2099-01-01 12:00Z"]
    for options in ([], ["--output", files / "a.rdb"]):
        assert re.search("(?m)^NOT DONE: 2099.* is in the future", doctor.run(*words, *options, status=1).stderr)
    assert re.search("(?m)^WARNING: 2099.* is in the future", doctor.run(*words, "--before-flush", "--into", scene.url).stdout)


def test_a_dry_run_predicts_the_keys_losses_and_errors_of_a_file(scene, client, files):
    run_lines(client, "SET other 1", "HSET hash f 1", "HEXPIRE hash 5000 FIELDS 1 f")
    file = files / "old.rdb"
    words = ["restore", scene.directory, "--pattern", "h*", "--to", "rdb9", "--output", file]
    dry = doctor.report(*words, "--dry-run", status=1)
    assert list(file.parent.iterdir()) == []
    real = doctor.report(*words, status=1)
    assert (dry["keys"], dry["losses"]) == (1, real["losses"])
    assert "exists" in doctor.run(*words, "--json", "--dry-run", status=4).stderr


def test_live_keys_are_evicted_only_on_request(scene, start_group):
    cluster = start_group("--maxmemory-policy", "allkeys-lru", *STABLE)
    follower, leader = cluster.followers()[0], cluster.leader()
    scene.url, scene.directory = f"redis://127.0.0.1:{follower.port}", leader.directory
    client = leader.redis_py()
    for number in range(500):
        client.set(f"old:{number}", os.urandom(20_000))
    client.execute_command("FLUSHALL", "SYNC")
    client.mset({f"live:{number}": number for number in range(1000)})
    client.connection_pool.disconnect()
    info = client.info()
    client.config_set("maxmemory", info["used_memory"] - info["mem_not_counted_for_evict"] + (3 << 20))
    wait_for(lambda: follower.redis_py().info()["maxmemory"], "the limit at the follower")
    assert "would evict keys" in scene.predicted("--before-flush", status=4)["into"]["stopped"]
    assert client.dbsize() == 1000
    assert scene.predicted("--before-flush", "--pattern", "old:?")["into"]["restored"] == 10
    assert "would evict keys" in scene.restore("now", "--before-flush", "--allow-eviction", "--dry-run").stdout
    assert "keys were EVICTED" in scene.restore("now", "--before-flush", "--allow-eviction").stdout
