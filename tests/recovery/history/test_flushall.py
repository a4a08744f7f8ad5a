"""At the history's default settings, every key comes back after a FLUSHALL and ten more snapshots."""

from recovery import doctor
from servers.background import in_background
from servers.group import STABLE
from servers.polling import wait_for
from servers.saving import save

ACCOUNTS = {f"acct:{number}": str(number * 7) for number in range(2000)}
SNAPSHOTS_COUNT = 10


def test_one_command_undoes_a_flushall_under_load(start_group):
    cluster = start_group(*STABLE)
    client, writer = cluster.leader().redis_py(), cluster.nodes[0].redis_py()
    events = []

    def write_steadily(stop):
        while not stop.wait(0.002):
            writer.set(f"event:{len(events)}", len(events))
            events.append(f"event:{len(events)}")

    def await_events(count):
        goal = len(events) + count
        wait_for(lambda: len(events) >= goal or writing.done(), "the steady writes")

    client.mset(ACCOUNTS)
    with in_background(write_steadily) as writing:
        await_events(40)
        client.flushall()
        client.set("later", "stays")
        for _ in range(SNAPSHOTS_COUNT):
            await_events(5)
            for node in cluster.nodes:
                save(node)
        data = cluster.followers()[0].directory
        assert [change["command"][0] for change in doctor.history(data, "acct:7")] == ["MSET", "FLUSHALL"]
        doctor.run("restore", data, "--before-flush", "--into", f"redis://{cluster.nodes[0].address}")
    assert client.mget(list(ACCOUNTS)) == list(ACCOUNTS.values())
    assert client.get("later") == "stays"
    assert set(events) - set(client.keys("event:*")) == set()
