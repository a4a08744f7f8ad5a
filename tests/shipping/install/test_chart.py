"""Lints and renders the Helm chart, without a cluster."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml
from servers.releases import COMMITS

from .engine import FILES
from .harness import CHART, ROOT, VERSION, run

_EVERYTHING = (
    "replicas=5,memory=3Gi,cpu=500m,storage.className=fast,spread.zones=required,spread.machines=preferred,"
    "image.pullSecrets={registry},nodeSelector.pool=data,tolerations[0].operator=Exists,backup.secret=backup,"
    "journal.secret=journal,tls.secret=tls,tls.clientCertificates=true,tls.certificateUser=URI,networkPolicy.enabled=true,"
    "monitoring.podMonitor=true,monitoring.alerts=true,monitoring.labels.release=prometheus,"
    "shards=3,drainTo.shards=2,serviceAccount.create=true,serviceAccount.annotations.role=backup,podAnnotations.team=shop,"
    "priorityClassName=data,openShift=true,enabled=true"
)


def test_the_chart_has_our_version_and_passes_the_lint():
    metadata = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert metadata["version"] == metadata["appVersion"] == VERSION
    run("helm", "lint", "--strict", CHART)
    run("helm", "lint", "--strict", CHART, "--set", _EVERYTHING)
    run("helm", "lint", "--strict", CHART, "--set", f"{_EVERYTHING},reconciler=hooks")


def test_the_manifest_is_current_and_has_no_secret():
    manifest = (FILES / "kubernetes.yaml").read_text()
    assert run(FILES / "generate-manifest") == manifest, "kubernetes.yaml is outdated: see generate-manifest"
    assert all(it["kind"] != "Secret" for it in yaml.safe_load_all(manifest))


def test_the_manifest_has_the_reconciler_and_no_job() -> None:
    """Kubernetes would refuse to apply a changed Job."""
    objects = list(yaml.safe_load_all((FILES / "kubernetes.yaml").read_text()))
    assert "Job" not in [it["kind"] for it in objects]
    [reconciler] = _pod_templates(objects)["holdfast-controller"]["spec"]["containers"]
    [nodes] = (it for it in objects if it["kind"] == "StatefulSet")
    assert {"name": "CHECKSUM", "value": nodes["metadata"]["annotations"]["holdfast/checksum"]} in reconciler["env"]


@pytest.mark.parametrize(
    ("mistake", "complaint"),
    [
        ("replicas=4", "replicas"),
        ("memory=2G", "memory"),
        ("backup.secrets=backup", "secrets"),
        ("options.cluster=x", "the chart sets this option"),
        ("options.maxmemory-polcy=x", "options.maxmemory-polcy: there is no such option"),
        ("options.maxmemory-file=x", "no such option"),
        ("shards=0", "shards"),
        ("shards=2,drainTo.shards=3", "must be below shards"),
        ("drainTo.replicas=3", "must be below replicas"),
        ("drainTo.replicas=2", "replicas"),
        ("serviceAccount.annotations.role=x", "needs serviceAccount.create"),
        ("options.rename-command=x", "only in a configuration file"),
        ("tls.clientCertificates=true", "needs tls.secret"),
        ("tls.certificateUser=CN", "needs tls.secret"),
        ("tls.secret=tls,tls.certificateUser=OU", "certificateUser"),
        ("image.repository=registry:5000/holdfast:0.5.0", "repository"),
        ("monitoring.alerts=true", "needs monitoring.podMonitor"),
    ],
)
def test_a_mistake_is_refused(mistake, complaint):
    done = subprocess.run(["helm", "template", CHART, "--set", mistake], capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert complaint in done.stderr


def _render(release: str, *options: str | Path) -> list[dict]:
    return list(filter(None, yaml.load_all(run("helm", "template", release, CHART, "--namespace", "123", *options), yaml.CSafeLoader)))


def test_each_release_gets_valid_names_of_its_own():
    taken: set[str] = set()
    for release in ("holdfast", "peers", "a", "a-holdfast", "1.2", "1-2", "x" * 35, "x" * 52, "x" * 53):
        names = {it["metadata"]["name"] for it in _render(release, "--set", f"{_EVERYTHING},shards=10,monitoring.alerts=false")}
        assert all(re.fullmatch("[a-z][a-z0-9-]*[a-z0-9]", name) for name in names), names
        assert all(len(name) <= (63 if name.endswith(("-controller", "-peers")) else 52) for name in names), names
        assert not names & taken, names
        taken |= names


def test_the_charts_copies_are_current_and_no_links(scratch: Path) -> None:
    run(FILES / "generate-chart-files", scratch)
    for name in ("alerts.yml", "options.txt"):
        assert (CHART / "files" / name).read_text() == (scratch / name).read_text(), "run tools/container/generate-chart-files"
    assert not [path for path in CHART.rglob("*") if path.is_symlink()]


def test_the_server_reads_the_listed_options_and_no_others_from_files(server: str, scratch: Path) -> None:
    listed = {f"HOLDFAST_{name.upper().replace('-', '_')}" for name in (CHART / "files/options.txt").read_text().splitlines()[1:]}
    tried = listed | {f"{name}_FILE" for name in listed}

    def is_unknown(variable: str) -> bool:
        done = subprocess.run([server, "--check-config"], env={variable: "1"}, cwd=scratch, capture_output=True, text=True, check=False)
        return f"{variable}: this environment variable names no option" in done.stderr

    assert set(filter(is_unknown, tried)) == tried - listed


@pytest.mark.parametrize("reconciler", ["", "hooks"])
def test_no_two_objects_share_a_name(reconciler: str) -> None:
    names = [(it["kind"], it["metadata"]["name"]) for it in _render("shop", "--set", f"{_EVERYTHING},reconciler={reconciler}")]
    assert sorted(names) == sorted(set(names))


def test_renderings_are_equal_and_have_no_hook_or_job() -> None:
    first, second = (_render("shop", "--set", f"{_EVERYTHING},existingSecret=mine") for _ in range(2))
    assert first == second
    assert "helm.sh/hook" not in str(first)
    assert [it["kind"] for it in first if it["kind"] in ("Job", "Deployment")] == ["Deployment"]


def test_a_rendering_cannot_replace_the_generated_passwords() -> None:
    assert [it["immutable"] for it in _render("shop") if it["kind"] == "Secret"] == [True]


def test_the_released_values_suffice(scratch: Path) -> None:
    """`--reuse-values` leaves the new defaults out."""
    chart = shutil.copytree(CHART, scratch / "chart")
    (chart / "values.yaml").write_text(run("git", "-C", ROOT, "show", f"{COMMITS['0.7.0']}:tools/chart/values.yaml"))
    old, new = (re.sub('"[0-9a-f]{16}"', "", run("helm", "template", it, "--set=existingSecret=mine")) for it in (chart, CHART))
    assert old == new


def _pod_templates(objects: list[dict]) -> dict[str, dict]:
    owners = (it for it in objects if it["kind"] in ("StatefulSet", "Deployment", "CronJob"))
    return {it["metadata"]["name"]: it["spec"].get("jobTemplate", it)["spec"]["template"] for it in owners}


def test_the_manuals_values_pass_the_checks_for_production(server: str, scratch: Path) -> None:
    section = (ROOT / "docs/kubernetes.md").read_text().partition("### Values for production")[2]
    (scratch / "values.yaml").write_text(section.partition("```yaml\n")[2].partition("```")[0])
    objects = _render("ledger", "--values", scratch / "values.yaml")
    assert {"CronJob", "NetworkPolicy", "PodMonitor", "PrometheusRule"} <= {it["kind"] for it in objects}
    pod = _pod_templates(objects)["ledger-holdfast"]["spec"]
    assert {it["secret"]["secretName"] for it in pod["volumes"] if "secret" in it} >= {"ledger-passwords", "ledger-tls", "ledger-backup"}

    # The node's own variables, without the files of the Secrets, and with a limit that fits any machine.
    variables = {it["name"]: it["value"].replace("$(POD_NAMESPACE)", "shop") for it in pod["containers"][0]["env"] if "value" in it}
    assert (variables["HOLDFAST_TLS_REPLICATION"], variables["HOLDFAST_MAXMEMORY"]) == ("yes", "4096mb")
    variables = {name: value for name, value in variables.items() if not re.search("_TLS_|_PORT$|_FILE$|_HOSTNAME$", name)}
    # In a pod, these come from the image and the Secrets.
    flags = "--holdfast-compatibility 8 --node-id 1 --bind 0.0.0.0 --requirepass one --cluster-secret two --holdfast-backup-location backup"
    report = run(server, "--check-config", "--maxmemory", "64mb", *flags.split(), env=variables, cwd=scratch)
    assert "it passes the checks for production" in report


def test_all_pods_get_the_platforms_settings() -> None:
    pods = _pod_templates(_render("holdfast", "--set", _EVERYTHING))
    assert len(pods) == 8
    for name, pod in pods.items():
        assert pod["metadata"]["annotations"] == {"team": "shop"}
        assert pod["spec"]["priorityClassName"] == "data"
        assert pod["spec"]["serviceAccountName"] == (name if name == "holdfast-controller" else "holdfast")
        assert not pod["spec"]["securityContext"].keys() & {"runAsUser", "runAsGroup", "fsGroup"}


def test_a_change_of_shards_replaces_only_the_reconciler() -> None:
    two, three = (_pod_templates(_render("holdfast", "--set", values)) for values in ("shards=2", "shards=3,drainTo.shards=1"))
    assert [name for name in two if two[name] != three[name]] == ["holdfast-controller"]


def test_only_the_nodes_of_several_shards_import_a_shard_as_one_at_any_address() -> None:
    variable = {"name": "HOLDFAST_IMPORT_AS_SHARD", "value": "copy"}
    for shards, want in (1, []), (2, ["holdfast", "holdfast-shard2"]):
        pods = _pod_templates(_render("holdfast", "--set", f"shards={shards}"))
        assert [name for name, pod in pods.items() if variable in pod["spec"]["containers"][0].get("env", [])] == want


def test_all_shards_are_scraped_and_admitted_and_only_drained_ones_may_be_pruned() -> None:
    objects = _render("holdfast", "--set", _EVERYTHING)
    specs = {it["kind"]: it.get("spec") for it in objects}
    policy, groups = specs["NetworkPolicy"], ["holdfast", "holdfast-shard2", "holdfast-shard3"]
    for selector in (specs["PodMonitor"]["selector"], policy["podSelector"], policy["ingress"][0]["from"][0]["podSelector"]):
        assert selector == {"matchExpressions": [{"key": "app.kubernetes.io/name", "operator": "In", "values": groups}]}
    assert {it["metadata"]["name"] for it in objects if "Prune=false" in str(it["metadata"])} == {groups[1], f"{groups[1]}-peers"}


def test_options_become_variables(scratch):
    values = scratch / "values.yaml"
    values.write_text("memory: 3Gi\nreadLeases: true\noptions: {holdfast-self-repair: no, proto-max-bulk-len: 100000000, save: 60 1}")
    [nodes] = (it for it in _render("shop", "--values", values) if it["kind"] == "StatefulSet")
    variables = [(it["name"], it.get("value")) for it in nodes["spec"]["template"]["spec"]["containers"][0]["env"]]
    assert len(dict(variables)) == len(variables)
    expected = {"MAXMEMORY": "1536mb", "SELF_REPAIR": "no", "PROTO_MAX_BULK_LEN": "100000000", "SAVE": "60 1", "READ_LEASES": "yes"}
    assert {name: dict(variables)[f"HOLDFAST_{name}"] for name in expected} == expected


def test_hooks_get_what_they_need_and_no_more():
    """What the first job needs is made before it, and no job gets a private key that it does not use."""
    objects = _render("shop", "--set", "reconciler=hooks,tls.secret=tls,journal.secret=journal")
    hooks = [(it["kind"], it["metadata"].get("annotations", {})) for it in objects]
    weights = {kind: int(it.get("helm.sh/hook-weight", 0)) for kind, it in hooks if "pre-upgrade" in it.get("helm.sh/hook", "")}
    assert weights == {"Secret": -1, "ServiceAccount": -1, "Role": -1, "RoleBinding": -1, "Job": 0}
    jobs = [it["spec"].get("jobTemplate", it) for it in objects if it["kind"] in ("Job", "CronJob")]
    assert len(jobs) == 4
    for job in jobs:
        [volume] = (it for it in job["spec"]["template"]["spec"]["volumes"] if it["name"] == "tls")
        assert [it["key"] for it in volume["secret"]["items"]] == ["ca.crt"]
        assert "tls.key" not in str(job)


def test_no_hook_stands_between_new_pods_and_their_initialization() -> None:
    """`helm --wait` and Flux run the last hook only when the pods are ready."""
    ordinary = {
        (it["kind"], it["metadata"]["name"]): it
        for it in _render("holdfast", "--set", "reconciler=hooks")
        if "helm.sh/hook" not in it["metadata"].get("annotations", {})
    }
    [pod] = (it["spec"]["template"]["spec"] for (kind, _), it in ordinary.items() if kind == "Job")
    assert {"name": "PHASE", "value": "init"} in pod["containers"][0]["env"]
    assert {(kind, pod["serviceAccountName"]) for kind in ("ServiceAccount", "Role", "RoleBinding")} <= ordinary.keys()


def test_a_secret_without_a_location_stops_only_jobs_and_empty_nodes(scratch):
    secrets, data = scratch / "secrets", scratch / "data"
    data.mkdir()

    def succeeds(name: str) -> bool:
        script = (CHART / "files" / name).read_text().replace("/run/secrets", str(secrets)).replace("exec holdfast", "exec echo")
        variables = {"PATH": os.environ["PATH"], "HOLDFAST_DIR": str(data)}
        return subprocess.run(["sh", "-c", script], env=variables, capture_output=True, check=False).returncode == 0

    assert all(map(succeeds, ("node.sh", "trial.sh", "journal.sh")))
    for folder in ("backup", "journal"):
        (secrets / folder).mkdir(parents=True)
        (secrets / folder / "other.env").write_text("BACKUP_TO=/backup\n")
    assert not any(map(succeeds, ("node.sh", "trial.sh", "journal.sh")))
    for text, is_valid in (("BACKUP_TO=/backup", True), ("BACKUP_TO = /backup", False), ('KEY=a"b\nBACKUP_TO=/backup', False)):
        (secrets / "backup" / "backup.env").write_text(text)
        assert succeeds("node.sh") == is_valid, text
    (data / "identity").touch()
    assert succeeds("node.sh")


def test_the_alerts_are_those_of_tools_monitoring_for_the_releases_job(scratch):
    objects = {it["kind"]: it for it in _render("shop", "--set", _EVERYTHING)}
    job = objects["PodMonitor"]["spec"]["podMetricsEndpoints"][0]["relabelings"][0]["replacement"]
    rules, original = objects["PrometheusRule"]["spec"], yaml.safe_load((ROOT / "tools/monitoring/alerts.yml").read_text())
    (scratch / "rules.yml").write_text(yaml.safe_dump(rules))
    run("promtool", "check", "rules", scratch / "rules.yml")
    for group, original_group in zip(rules["groups"], original["groups"], strict=True):
        for rule, original_rule in zip(group["rules"], original_group["rules"], strict=True):
            assert rule | {"expr": ""} == original_rule | {"expr": ""}
            unscoped = re.sub(rf'\w+{{job="{job}"', "", rule["expr"])
            assert unscoped != rule["expr"]
            assert not re.search(r"\b(holdfast_|process_|up\b)", unscoped), rule["expr"]
