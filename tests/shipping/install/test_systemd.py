"""Follows docs/install.md with the Debian package under a real systemd, and then lets things go wrong."""

import json
import re
import shutil

import pytest
from servers.polling import wait_for

from .harness import ROOT, package_in
from .machine import Machine

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.online]

CONFIGURATION = "/etc/holdfast/holdfast.conf"
DATA, MOVED_DATA = "/var/lib/holdfast", "/srv/moved"
BACKUP, NAS = "/var/backups/holdfast", "/srv/nas"
KEY = "--key-file /etc/holdfast/backup.key"
FSTAB = f"{NAS} {BACKUP} none bind,_netdev,nofail,x-systemd.requires=nas.service 0 0\n"
# Stands for a file server. It is slower than the rest of the boot.
NAS_SERVICE = """[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sleep 5
ExecStart=test ! -e /srv/nas-is-down
"""
TLS_OPTIONS = "tls-port 6380\ntls-auth-clients no\ntls-cert-file /etc/holdfast/db.crt\ntls-key-file /etc/holdfast/db.key\n"


def test_the_services_under_systemd(packages, scratch):
    machine = Machine(scratch)
    shutil.copy(package_in(packages, ".deb"), machine.root)
    steps = (
        _install,
        _crashes_and_passing_faults_restart_the_node,
        _mistakes_fail_the_unit,
        _reload_replaces_the_certificate,
        _start_backups,
        _archive_a_journal,
        _the_services_follow_a_moved_directory,
        _a_backup_that_misses_the_node_is_stale,
        _a_stale_mount_stops_only_what_needs_it,
        _a_node_with_data_starts_without_its_backup,
        _a_bare_mount_point_is_not_an_empty_backup,
        _a_lost_disk_waits_for_the_mount_and_is_restored,
        _purge_keeps_the_data,
    )
    try:
        machine.boot()
        for step in steps:
            step(machine)
    except Exception:
        if machine.is_on():
            print(machine.attempt("journalctl --lines 80 --unit 'holdfast*'").stdout)
        raise
    finally:
        machine.power_off()


def _install(machine: Machine) -> None:
    machine.run("ln -s /bin/true /usr/local/bin/editor")
    machine.run(_manual("apt install"))
    assert _show(machine, "StatusText") == "Ready to accept commands"
    assert machine.run("redis-cli set balance 100") == "OK"


def _crashes_and_passing_faults_restart_the_node(machine: Machine) -> None:
    for signal in ("KILL", "ABRT"):
        pid = _show(machine, "MainPID")
        machine.run(f"kill -{signal} {pid}")
        wait_for(lambda pid=pid: _show(machine, "MainPID") not in (pid, "0"), "a new process")
        _await_value(machine, "balance", "100")
    machine.run("systemctl stop holdfast; systemd-run --unit squatter --service-type notify holdfast --init --dir /tmp/other --supervised systemd")
    machine.run("systemctl --no-block start holdfast")
    wait_for(lambda: int(_show(machine, "NRestarts")) >= 2, "restarts while the port is in use")
    machine.run("systemctl stop squatter")
    _await_value(machine, "balance", "100")
    machine.run(f"echo 'include /etc/holdfast/late.conf' >> {CONFIGURATION}")
    assert machine.attempt("systemctl restart holdfast").returncode != 0
    machine.run("touch /etc/holdfast/late.conf")
    _await_value(machine, "balance", "100")


def _mistakes_fail_the_unit(machine: Machine) -> None:
    correct = machine.path(CONFIGURATION).read_text()
    for mistake in ("maxmemroy 1gb\n", "maxmemory lots\n", "node-id 2\n", "user app on +gte\n", "tls-port 6380\n"):
        machine.write(CONFIGURATION, correct + mistake)
        assert machine.attempt("systemctl restart holdfast").returncode != 0, mistake
        wait_for(lambda: _show(machine, "ActiveState") == "failed", f"{mistake!r} fails the unit")
        assert "holdfast.service" in machine.run("systemctl --failed")
    machine.write(CONFIGURATION, correct + "maxmemroy 1gb\n")
    assert machine.attempt(f"holdfast {CONFIGURATION}").returncode == 1, "outside the unit, the status is 1"
    machine.write(CONFIGURATION, correct)
    machine.run("systemctl start holdfast")


def _reload_replaces_the_certificate(machine: Machine) -> None:
    def issue(name: str) -> None:
        key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
        machine.run(f"cd /etc/holdfast; openssl req -x509 {key} -subj /CN={name} -keyout db.key -out db.crt; chown holdfast db.*")

    def presents(name: str) -> bool:
        return bool(re.search(f"subject=CN ?= ?{name}", machine.attempt("openssl s_client -connect 127.0.0.1:6380").stdout))

    issue("first")
    machine.run(f"echo '{TLS_OPTIONS}' >> {CONFIGURATION}; systemctl restart holdfast")
    pid = _show(machine, "MainPID")
    issue("second")
    assert presents("first")
    machine.run("systemctl reload holdfast")
    wait_for(lambda: presents("second"), "the second certificate")
    machine.write("/etc/holdfast/db.crt", "not a certificate")
    assert machine.attempt("systemctl reload holdfast").returncode != 0
    _await_line(machine, "holdfast", "keeping the old ones")
    assert presents("second")
    issue("expired")
    machine.run("cd /etc/holdfast; openssl x509 -in db.crt -key db.key -days -1 -out expired.crt; cp expired.crt db.crt")
    assert machine.attempt("systemctl reload holdfast").returncode != 0
    assert presents("second")
    issue("third")
    machine.run(f"kill -HUP {pid}")
    wait_for(lambda: presents("third"), "the third certificate")
    assert (_show(machine, "MainPID"), _show(machine, "ActiveState")) == (pid, "active")


def _start_backups(machine: Machine) -> None:
    machine.write("/etc/systemd/system/nas.service", NAS_SERVICE)
    machine.write("/etc/fstab", FSTAB)
    machine.run(f"install -d -o holdfast {NAS} {BACKUP}; systemctl daemon-reload; systemctl start {BACKUP}")
    machine.write("/etc/default/holdfast-backup", _manual("BACKUP_TO=", BACKUP))
    *set_up, trial = _manual("holdfast-doctor keygen").splitlines()
    machine.run("\n".join(set_up))
    _await_line(machine, "holdfast-backup", "is up to date")
    machine.run(trial)
    _await_line(machine, "holdfast-trial", "restores 1 keys")


def _archive_a_journal(machine: Machine) -> None:
    archive = "/var/backups/holdfast-journal"
    machine.write("/etc/default/holdfast-journal", _manual("JOURNAL_TO=", archive))
    machine.run(f"install -d -o holdfast {archive}; redis-cli xadd journal 7-0 amount 30")
    machine.run("systemctl enable --now holdfast-journal.timer; systemctl start holdfast-journal")
    assert '"id":"7-0"' in machine.run(f"holdfast-doctor journal read {archive} journal")


def _the_services_follow_a_moved_directory(machine: Machine) -> None:
    """The uploader keeps running meanwhile, and only the node's unit is edited."""
    machine.write("/etc/systemd/system/holdfast.service.d/dir.conf", f"[Service]\nReadWritePaths={MOVED_DATA}\n")
    machine.run(f"systemctl stop holdfast; cp -a {DATA} {MOVED_DATA}; rm {MOVED_DATA}/backup-status")
    _await_line(machine, "holdfast-backup", "is stale, because no node uses")
    stale_since_ms = _status(machine, DATA)["current_at_ms"]
    assert machine.attempt("systemctl start holdfast-trial").returncode != 0
    _await_line(machine, "holdfast-trial", f"is stale: no node uses {DATA}")
    uploader = machine.run("systemctl show --property MainPID holdfast-backup")
    machine.run(f"sed -i 's|^dir .*|dir {MOVED_DATA}|' {CONFIGURATION}; systemctl daemon-reload; systemctl start holdfast")
    _back_up(machine, "moved")
    wait_for(lambda: _status(machine, MOVED_DATA)["current_at_ms"], "the status in the new directory")
    assert _status(machine, DATA)["current_at_ms"] == stale_since_ms
    assert machine.run("systemctl show --property MainPID holdfast-backup") == uploader
    machine.run("systemctl start holdfast-trial")
    _await_line(machine, "holdfast-trial", "restores 3 keys")


def _a_backup_that_misses_the_node_is_stale(machine: Machine) -> None:
    machine.run("systemctl stop holdfast-backup; redis-cli set missed yes")
    # In place of a wait for the permitted lag.
    late = json.dumps({**_status(machine, MOVED_DATA), "lag_ms_max": 0})
    machine.write(f"{MOVED_DATA}/backup-status", late.ljust(machine.path(f"{MOVED_DATA}/backup-status").stat().st_size))
    assert machine.attempt("systemctl start holdfast-trial").returncode != 0
    _await_line(machine, "holdfast-trial", "has newer writes")
    machine.run("systemctl start holdfast-backup")
    _back_up(machine, "caught-up")


def _a_stale_mount_stops_only_what_needs_it(machine: Machine) -> None:
    def restart_node() -> None:
        machine.run("systemctl restart holdfast; systemctl reload holdfast")
        _await_value(machine, "balance", "100")

    machine.run("systemctl stop holdfast-backup")
    for point, jobs in ((BACKUP, ["trial"]), (f"{BACKUP}-journal", ["journal"]), ("/var/backups", ["trial", "journal"])):
        with machine.hanging_mount(point):
            restart_node()
        restart_node()
        for job in jobs:
            assert machine.attempt(f"systemctl start holdfast-{job}").returncode != 0
            status = machine.run(f"systemctl show --value --property ExecMainStatus holdfast-{job}")
            assert status == "4", "the doctor itself should report an I/O error"
        machine.run(f"umount --no-canonicalize {point}")
    machine.run("systemctl start holdfast-backup holdfast-journal")
    _back_up(machine, "mounted-again")
    # A takeover needs no restart of a node that started while the mount was stale.
    machine.run(f"nsenter --target {_show(machine, 'MainPID')} --mount sh -c 'test -w {BACKUP}/holdfast-trial -a ! -w /var/lib'")


def _a_node_with_data_starts_without_its_backup(machine: Machine) -> None:
    machine.run("redis-cli set before-shutdown yes")
    machine.power_off()
    machine.write("/srv/nas-is-down", "")
    machine.boot()
    _await_value(machine, "balance", "100")
    _await_line(machine, "holdfast-backup", f"nothing is mounted at {BACKUP}")
    assert not list(machine.path(BACKUP).iterdir())


def _a_bare_mount_point_is_not_an_empty_backup(machine: Machine) -> None:
    def refuses(evidence: str) -> None:
        machine.run(f"systemctl stop holdfast; rm -rf {MOVED_DATA}/*")
        assert machine.attempt("systemctl start holdfast").returncode != 0
        _await_line(machine, "holdfast", f"cannot be checked for a backup: nothing is mounted at {BACKUP}, although {evidence}")

    machine.run("systemctl stop holdfast-backup")
    refuses("/etc/fstab")
    unit = "/etc/systemd/system/var-backups-holdfast.mount"
    machine.write(unit, f"[Mount]\nWhat={NAS}\nWhere={BACKUP}\nOptions=bind\n")
    machine.write("/etc/fstab", "")
    refuses(unit)
    # Now it is an ordinary empty directory, as in a first installation.
    machine.path(unit).unlink()
    _await_value(machine, "balance", "")
    machine.write("/etc/fstab", FSTAB)


def _a_lost_disk_waits_for_the_mount_and_is_restored(machine: Machine) -> None:
    machine.run(f"systemctl stop holdfast; rm -r {MOVED_DATA}/* /srv/nas-is-down")
    machine.power_off()
    machine.boot()
    _await_line(machine, "holdfast", "has a backup")
    assert "nothing is mounted" not in machine.run("journalctl --boot --unit 'holdfast*'"), "a service did not wait for the mount"
    machine.run(_manual("echo 'START_FLAGS", BACKUP))
    for key in ("moved", "missed", "before-shutdown"):
        _await_value(machine, key, "yes")


def _purge_keeps_the_data(machine: Machine) -> None:
    machine.run("apt-get purge --yes holdfast")
    assert _show(machine, "ActiveState") == "inactive"
    assert machine.path(f"{MOVED_DATA}/identity").exists()


def _manual(start: str, location: str = "") -> str:
    """The block of docs/install.md that starts with this text, with `location` in place of its S3 URL."""
    blocks = re.findall(r"^```sh\n(.*?)^```", (ROOT / "docs/install.md").read_text(), re.MULTILINE | re.DOTALL)
    return re.sub(r"s3://[\w/]+", location, next(block for block in blocks if block.startswith(start)))


def _show(machine: Machine, name: str) -> str:
    return machine.run(f"systemctl show --value --property {name} holdfast")


def _status(machine: Machine, directory: str) -> dict[str, object]:
    # The file is overwritten in place.
    path = machine.path(f"{directory}/backup-status")
    return wait_for(lambda: json.loads(path.read_text()), "the backup's status", tolerated=(OSError, ValueError))


def _await_value(machine: Machine, key: str, value: str) -> None:
    wait_for(lambda: machine.attempt(f"redis-cli get {key}").stdout == f"{value}\n", f"{key} is {value!r}")


def _await_line(machine: Machine, unit: str, text: str) -> None:
    wait_for(lambda: text in machine.run(f"journalctl --boot --unit {unit}"), f"{unit} logs {text!r}", pause_seconds=0.3)


def _back_up(machine: Machine, key: str) -> None:
    assert machine.run(f"redis-cli set {key} yes") == "OK"
    wait_for(lambda: " SET " in machine.attempt(f"holdfast-doctor history {BACKUP} {key} {KEY}").stdout, f"the backup has {key}")
