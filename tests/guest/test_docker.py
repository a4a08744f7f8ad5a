"""The image and the compose file under Docker, as docs/install.md uses them."""

import json

import pytest
import redis
from shipping.install.harness import VERSION

from .load import Load
from .machine import ADDRESS, SLOW_TIMERS, eventually

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.root]

_PASSWORD = "choose-one"
_NODE = (ADDRESS, 6379)
_LIMIT_MEBIBYTES = 128
_SESSION = "s" * 1000
_BATCH_COUNT = 200
# A health check takes seconds of CPU in emulation.
_SLOW_CHECKS = {"interval": "20s", "timeout": "60s", "start_interval": "10s", "start_period": "300s"}
_COMPOSE = "cd /srv/tools/container; docker compose --progress quiet"


@pytest.fixture
def guest(docker_guest):
    """It has no container or volume."""
    yield docker_guest
    print(docker_guest.run("for id in $(docker ps --all --quiet); do docker logs --tail 25 $id; docker rm --force $id; done"))
    docker_guest.run("docker volume prune --all --force; docker network prune --force")


def test_the_health_check_follows_the_node(guest):
    load = Load(_PASSWORD)
    _run(guest, "--read-only --cap-drop ALL --health-retries 1")
    _await_health(guest, "healthy")
    with load.running([_NODE]):
        load.await_progress()
        guest.run("docker kill --signal STOP node")
        _await_health(guest, "unhealthy")
        guest.run("docker kill --signal CONT node")
        _await_health(guest, "healthy")
        guest.run("docker stop -t 120 node")
    assert _inspect(guest, "node")["State"]["ExitCode"] == 0
    guest.run("docker rm node")
    _run(guest)
    load.check([_NODE])


def test_an_unwritable_volume_is_named_with_the_user(guest):
    """Docker makes the directory of a bind mount for root."""
    command = f"docker run --rm --volume /srv/new:/data holdfast:{VERSION}"
    refused = guest.attempt(command)
    assert refused.returncode == 1
    assert "/data" in refused.stdout.splitlines()[-1]
    assert "10001" in refused.stdout.splitlines()[-1]
    guest.run("chown 10001 /srv/new")
    _run(guest, volume="/srv/new")
    assert Load(_PASSWORD).call(_NODE, "SET", "a", "1")


def test_a_node_with_maxmemory_restarts_within_its_limit(guest):
    """The sessions are written three times, so the log is longer than the limit."""
    _run(guest, f"--memory {_LIMIT_MEBIBYTES}m", f"--maxmemory {_LIMIT_MEBIBYTES // 2}mb")
    with _client(guest) as client:
        for _ in range(3):
            assert _fill(client, 45_000) == 45_000
    _assert_restarts_with(guest, 45_000)


def test_a_node_without_maxmemory_refuses_writes_before_it_is_killed(guest):
    _run(guest, f"--memory {_LIMIT_MEBIBYTES}m")
    limit_count = (_LIMIT_MEBIBYTES << 20) // len(_SESSION)
    with _client(guest) as client:
        count = _fill(client, limit_count)
        assert limit_count // 3 < count < limit_count
    print(f"{count} sessions fit")
    _assert_restarts_with(guest, count)
    with _client(guest) as client:
        client.flushall()
        eventually(lambda: _fill(client, 1000) == 1000, "writes are accepted again")


def test_compose_outlives_a_kill_and_new_addresses(guest):
    slow = {"healthcheck": _SLOW_CHECKS, "environment": {f"HOLDFAST_{name.upper().replace('-', '_')}": value for name, value in SLOW_TIMERS.items()}}
    names = ["node1", "node2", "node3"]
    guest.run(f"""
        cd /srv/tools/container
        echo '{json.dumps({"services": dict.fromkeys(names, slow)})}' > compose.override.yaml
        mkdir -m 700 secrets
        for name in cluster-secret password; do openssl rand -hex 24 > secrets/$name; chmod 644 secrets/$name; done
        {_COMPOSE} up --wait
    """)
    load = Load(guest.run("cat /srv/tools/container/secrets/password"))
    nodes = [("127.0.0.1", port) for port in (7001, 7002, 7003)]
    for _, port in nodes:
        guest.forward(port)
    with load.running(nodes):
        load.await_progress()
        leader = f"holdfast-node{load.call(nodes[0], 'INFO', 'raft')['raft_leader']}-1"
        # After `docker kill`, Docker would not start it again.
        guest.run(f"kill -KILL {_inspect(guest, leader)['State']['Pid']}")
        eventually(lambda: _inspect(guest, leader)["RestartCount"] == 1, "Docker starts the leader again")
        _await_health(guest, "healthy", leader)
        load.await_progress()

        addresses = _addresses(guest, names)
        # The other network takes the first one's subnet.
        guest.run(f"{_COMPOSE} down; docker network create other; {_COMPOSE} up --wait")
        assert addresses.isdisjoint(_addresses(guest, names))
        load.await_progress()
    load.check(nodes)
    history = f"{_COMPOSE} exec --no-TTY backup holdfast-doctor history /backup {load.acknowledged[-1]}"
    eventually(lambda: " SET " in guest.attempt(history).stdout, "the backup has the last write")


def _run(guest, options="", arguments="", volume="holdfast"):
    checks = " ".join(f"--health-{name.replace('_', '-')} {value}" for name, value in _SLOW_CHECKS.items())
    options += f" --volume {volume}:/data --publish 6379:6379 --env HOLDFAST_REQUIREPASS={_PASSWORD} {checks}"
    guest.run(f"docker run --detach --name node {options} holdfast:{VERSION} {arguments}")


def _inspect(guest, container):
    return json.loads(guest.run(f"docker inspect {container}"))[0]


def _addresses(guest, services):
    networks = (_inspect(guest, f"holdfast-{service}-1")["NetworkSettings"]["Networks"] for service in services)
    return {it["holdfast_default"]["IPAddress"] for it in networks}


def _running_state(guest, container="node"):
    state = _inspect(guest, container)["State"]
    assert state["Running"], state
    assert not state["OOMKilled"], state
    return state


def _await_health(guest, status, container="node"):
    assert "Health" in _running_state(guest, container), "the image has no health check"
    eventually(lambda: _running_state(guest, container)["Health"]["Status"] == status, f"{container} is {status}")


def _client(guest):
    """Waits until the node has loaded its data."""

    def connect():
        _running_state(guest)
        client = Load(_PASSWORD).client(_NODE)
        client.get("nothing")
        return client

    return eventually(connect, "the node serves")


def _fill(client, count):
    """Writes sessions until one is refused for lack of memory, and returns how many came before it."""
    for first in range(0, count, _BATCH_COUNT):
        batch = client.pipeline(transaction=False)
        for number in range(first, min(first + _BATCH_COUNT, count)):
            batch.set(f"session:{number}", _SESSION, ex=36_000)
        for number, reply in enumerate(batch.execute(raise_on_error=False), first):
            if reply is not True:
                assert isinstance(reply, redis.OutOfMemoryError), reply
                return number
    return count


def _assert_restarts_with(guest, count):
    """A kill leaves the whole log to replay, and a stop may leave a snapshot."""
    for restart in ("docker kill node; docker start node", "docker restart -t 120 node"):
        _running_state(guest)
        guest.run(restart)
        with _client(guest) as client:
            assert client.exists(*(f"session:{number}" for number in range(count))) == count
            assert client.get(f"session:{count - 1}") == _SESSION
    _running_state(guest)
