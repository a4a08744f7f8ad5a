"""Runs one round of the chart's reconciler against stand-ins for the nodes and the API server, whose pods are all ready and outdated."""

import json
import os
from pathlib import Path

import pytest
import yaml

from .engine import FILES
from .harness import CHART, run

# They replace the functions of requests.sh that use the network, and answer from files. Node 1 of each group leads.
_STAND_INS = r"""
probe() { echo 200; }
redis() {
    if [[ $2 == raft ]]; then
        echo "$group: ${*:2}" >>changes
        echo "${RAFT_REPLY:-OK}"
    elif (($1 == 1)); then
        cat "$group.info"
    fi
}
api() {
    status=404 answer=
    [[ $2 != */configmaps ]] || touch "$group-initialized.json"
    [[ -e ${2##*/}.json || $2 == */eviction || $2 == */configmaps ]] || return
    status=200
    [[ $1 == GET ]] && answer=$(<"${2##*/}.json") || echo "$1 $2" >>changes
}
"""
_STATEFUL_SET = {
    "metadata": {"annotations": {"holdfast/checksum": "new"}, "generation": 2},
    "status": {"observedGeneration": 2, "updateRevision": "new"},
}
_POD = {
    "metadata": {"uid": "1", "labels": {"controller-revision-hash": "old"}},
    "status": {"conditions": [{"type": "Ready", "status": "True"}]},
}
_EMPTY = "raft_phase:loading\nraft_last_log_index:-1\nraft_voters:\n"
_RECORD = "POST api/v1/namespaces/shop/configmaps"


def _leader(level: int, level_max: int) -> str:
    return f"raft_phase:leading\nraft_voters:1,2,3\nraft_format_level:{level}\nraft_format_level_max:{level_max}\n"


@pytest.fixture(autouse=True)
def _initialized(scratch: Path) -> None:
    """The first group has had a cluster."""
    (scratch / "holdfast-initialized.json").touch()


def _run_round(directory: Path, step: str, *infos: str, replicas: int = 3, **settings: str) -> tuple[str, list[str]]:
    """Takes the INFO of each group's first node. Returns what the step waits for, and its requests for changes."""
    for group, info in zip(("holdfast", "holdfast-shard2"), infos, strict=False):
        (directory / f"{group}.info").write_text(info)
        objects = {f"{group}-{ordinal}": _POD for ordinal in range(replicas)}
        objects |= {f"data-{group}-{ordinal}": {} for ordinal in range(5)}
        for name, definition in {group: _STATEFUL_SET | {"spec": {"replicas": replicas}}, **objects}.items():
            (directory / f"{name}.json").write_text(json.dumps(definition, indent=2))
    (directory / "changes").write_text("")
    script = "".join((CHART / f"files/reconcile/{name}.sh").read_text() for name in ("main", "group", "shards", "requests"))
    variables = {"NAME": "holdfast", "NAMESPACE": "shop", "CHECKSUM": "new", "REPLICAS": "3", "VOTERS": "3"}
    variables |= {"SHARDS": str(len(infos)), "ACTIVE_SHARDS": str(len(infos)), "PATH": os.environ["PATH"], **settings}
    output = run("bash", "-c", f'{script}{_STAND_INS}{step} && echo done || echo "$waiting"', env=variables, cwd=directory)
    return output.splitlines()[-1], (directory / "changes").read_text().splitlines()


@pytest.mark.parametrize("step", ["prepare", "settle"])
@pytest.mark.parametrize(
    ("infos", "complaint"),
    [
        ([_leader(8, 8)], "holdfast is at format level 8"),
        ([_leader(8, 9)], "holdfast is at format level 8"),
        (["raft_phase:leading\nraft_voters:1,2,3\n"], "holdfast is at format level 1"),
        ([_leader(9, 9), _leader(8, 9)], "holdfast-shard2 is at format level 8"),
    ],
    ids=["0.7.0", "0.8.0 before RAFT UPGRADE", "0.1.0", "only the second shard"],
)
def test_nothing_changes_while_an_older_release_leads_below_level_9(scratch, step, infos, complaint):
    waiting, changes = _run_round(scratch, step, *infos)
    assert waiting.startswith(complaint)
    assert "stop all nodes first, or go through 0.8.0 and RAFT UPGRADE" in waiting
    assert changes == []


@pytest.mark.parametrize(("level", "level_max"), [(9, 9), (9, 10), (10, 10), (1, 10), (8, 10)])
def test_any_other_group_loses_one_follower_first(scratch, level, level_max):
    assert _run_round(scratch, "prepare", _leader(level, level_max)) == ("done", [])
    _, changes = _run_round(scratch, "settle", _leader(level, level_max))
    assert changes == ["POST api/v1/namespaces/shop/pods/holdfast-1/eviction"]


def test_a_group_without_a_leader_gets_the_release_but_keeps_its_running_pods(scratch):
    assert _run_round(scratch, "prepare", "") == ("done", [])
    assert _run_round(scratch, "settle", "") == ("no node of holdfast leads", [])


@pytest.mark.parametrize("step", ["initialize", "settle"])
def test_a_new_shard_is_initialized_once_and_lost_volumes_never(scratch: Path, step: str) -> None:
    assert _run_round(scratch, step, _EMPTY, _EMPTY)[1] == ["holdfast-shard2: raft init", _RECORD]
    assert _run_round(scratch, step, _EMPTY, _EMPTY)[1] == []
    assert _run_round(scratch, "settle", _EMPTY, _EMPTY)[0].endswith("docs/kubernetes.md#all-volumes-lost")


def test_a_refused_initialization_is_not_recorded(scratch: Path) -> None:
    waiting, changes = _run_round(scratch, "initialize", _leader(9, 9), _EMPTY, RAFT_REPLY="ERR node 2 does not answer")
    assert (waiting, changes) == ("RAFT INIT in holdfast-shard2: ERR node 2 does not answer", ["holdfast-shard2: raft init"])


def test_a_group_of_an_earlier_release_is_only_recorded(scratch: Path) -> None:
    assert _run_round(scratch, "initialize", _leader(9, 9), _leader(9, 9)) == ("done", [_RECORD])


@pytest.mark.parametrize(
    ("replicas", "voters", "edits", "wanted"),
    [
        (5, "1,2,3,4,5", {}, ["POST api/v1/namespaces/shop/pods/holdfast-1/eviction"]),
        (3, "1,2,3,4,5", {}, []),
        (5, "1,2,3", {}, ["holdfast: raft add 4 holdfast-3.holdfast-peers.shop.svc:6379"]),
        (5, "1,2,3,4,5", {"VOTERS": "3"}, ["DELETE api/v1/namespaces/shop/persistentvolumeclaims/data-holdfast-3", "holdfast: raft remove 4"]),
    ],
    ids=["edits repeated", "edits forgotten", "growth", "drain"],
)
def test_the_manifest_removes_members_only_on_request(
    scratch: Path, replicas: int, voters: str, edits: dict[str, str], wanted: list[str]
) -> None:
    [controller] = (it for it in yaml.safe_load_all((FILES / "kubernetes.yaml").read_text()) if it["kind"] == "Deployment")
    variables = controller["spec"]["template"]["spec"]["containers"][0]["env"]
    counts = {it["name"]: it["value"] for it in variables if it["name"] in ("REPLICAS", "VOTERS")}
    info = _leader(9, 9).replace("1,2,3", voters)
    assert _run_round(scratch, "settle", info, replicas=replicas, **counts | edits)[1] == wanted
