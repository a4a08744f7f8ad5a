"""Installs the tarball and the Debian package as docs/install.md says, over a copy-on-write view of the system."""

import os
import re
import shutil
import socket
import stat
import subprocess
from pathlib import Path

import redis
from servers.polling import WAIT_SECONDS_MAX, wait_for

from .harness import NOT_READY, ROOT, VERSION, await_backup, package_in, run
from .isolation import isolated
from .unit import Service, Unit

CONFIGURATION = Path("/etc/holdfast/holdfast.conf")
DATA = Path("/var/lib/holdfast")
LOG = Path("/var/log/holdfast/holdfast.log")
LOG_SCRIPT = "redis.log(redis.LOG_WARNING, 'rotated') return 1"
# On the scale of `systemd-analyze security`, where 100 is an unconfined service.
EXPOSURE_MAX = 20


@isolated
def test_tarball(packages, scratch):
    tarball = _isolate(package_in(packages, ".tar.gz"), scratch)
    page = (scratch / "install.md").read_text()
    [commands] = re.findall(r"^```sh\n(tar .*?)^```", page, re.MULTILINE | re.DOTALL)
    run("sh", "-ec", commands, cwd=tarball.parent)
    unit = _check_files(Path("/usr/local"))
    service = Service(unit, scratch)
    assert _client().set("greeting", "hello")
    assert _self_repair() == "yes"
    _check_backup(Path("/usr/local"), scratch)
    _check_journal(Path("/usr/local"), scratch)
    service.stop()
    _check_stale_backup(Path("/usr/local"))
    _check_start_without_backup(unit, scratch)
    _check_mistakes(unit)
    _check_bare_mount_points(unit, Path("/usr/local"))
    _check_recovery(unit, scratch)


def test_lintian_finds_no_error(packages):
    run("lintian", "--allow-root", "--fail-on", "error", package_in(packages, ".deb"))


@isolated
def test_deb(packages, scratch):
    deb = _isolate(package_in(packages, ".deb"), scratch)
    _dpkg("--install", deb)
    assert run("dpkg", "--verify", "holdfast") == ""
    unit = _check_files(Path("/usr"))
    assert not list(DATA.iterdir()), "installing started a node"
    assert not list(Path("/etc/systemd").rglob("holdfast.service")), "installing enabled the service"

    service = Service(unit, scratch)
    written = _use(_client())
    assert _self_repair() == "yes"
    service.kill()
    service = Service(unit, scratch)
    _expect(written)

    rewritten = CONFIGURATION.read_text()
    _dpkg("--force-confold", "--install", _next_version(deb, scratch))
    assert CONFIGURATION.read_text() == rewritten
    assert "# A new default." in Path(f"{CONFIGURATION}.dpkg-dist").read_text()
    _check_configuration_is_private()
    _expect(written)
    service.stop()
    run("setpriv", "--reuid", "holdfast", "--regid", "holdfast", "--init-groups", "/usr/bin/holdfast-doctor", "check", DATA)

    _dpkg("--remove", "holdfast")
    assert not Path("/usr/bin/holdfast").exists()
    assert CONFIGURATION.read_text() == rewritten
    _dpkg("--purge", "holdfast")
    assert not CONFIGURATION.parent.exists()

    _dpkg("--install", deb)
    _check_configuration_is_private()
    Path("/etc/default/holdfast").write_text(f"HOLDFAST_LOGFILE={LOG}\n")
    _dpkg("--install", deb)
    service = Service(unit, scratch)
    assert _self_repair() == "yes"
    assert _client().mget(written) == list(written.values())
    run("logrotate", "--force", "/etc/logrotate.d/holdfast")
    assert Path(f"{LOG}.1").read_text()
    wait_for(lambda: _client().eval(LOG_SCRIPT, 0) and "rotated" in LOG.read_text(), "the node writes a new server log", tolerated=NOT_READY)
    service.stop()
    _dpkg("--purge", "holdfast")

    run("dpkg-statoverride", "--add", "root", "holdfast", "440", CONFIGURATION)
    _dpkg("--install", deb)
    assert (CONFIGURATION.owner(), stat.S_IMODE(CONFIGURATION.stat().st_mode)) == ("root", 0o440)


def _self_repair() -> str:
    return _client().config_get("holdfast-self-repair")["holdfast-self-repair"]


def _check_backup(prefix: Path, scratch: Path) -> None:
    backup = Path("/var/backups/holdfast")
    run("install", "-d", "-o", "holdfast", backup)
    doctor, key = prefix / "bin/holdfast-doctor", CONFIGURATION.with_name("backup.key")
    run(doctor, "keygen", "--output", key)
    run("chown", "holdfast", key)
    settings = f'BACKUP_TO={backup}\nBACKUP_FLAGS="--keep 30d"\nHOLDFAST_BACKUP_KEY_FILE={key}\n'
    Path("/etc/default/holdfast-backup").write_text(settings)
    service = Service(_check_unit(prefix, "holdfast-backup"), scratch)
    assert _client().set("backed-up", "yes")
    await_backup(doctor, backup, "backed-up", "--key-file", key)
    # The status follows the upload.
    wait_for(lambda: '"is_encrypted":true' in (DATA / "backup-status").read_text(), "the status of an encrypted backup")
    service.stop()
    run("systemd-analyze", "verify", prefix / "lib/systemd/system/holdfast-trial.timer")
    assert Service(_check_unit(prefix, "holdfast-trial"), scratch).wait() == 0
    assert (backup / "holdfast-trial").exists()


def _check_journal(prefix: Path, scratch: Path) -> None:
    archive = Path("/var/backups/holdfast-journal")
    run("install", "-d", "-o", "holdfast", archive)
    Path("/etc/default/holdfast-journal").write_text(f"JOURNAL_TO={archive}\nJOURNAL_PATTERN=*journal\n")
    _client().xadd("journal", {"amount": 30}, id="7-0")
    run("systemd-analyze", "verify", prefix / "lib/systemd/system/holdfast-journal.timer")
    assert Service(_check_unit(prefix, "holdfast-journal"), scratch).wait() == 0
    assert '"id":"7-0"' in run(prefix / "bin/holdfast-doctor", "journal", "read", archive, "journal")


def _refusal(unit: Unit, *flags: str) -> tuple[int, str]:
    """The exit status and the output of a unit's command that must end by itself."""
    environment = unit.environment()
    command = [*unit.command_line(environment), *flags]
    done = subprocess.run(command, env=environment, user=unit["User"], capture_output=True, text=True, timeout=WAIT_SECONDS_MAX, check=False)
    return done.returncode, done.stdout + done.stderr


def _check_stale_backup(prefix: Path) -> None:
    status, output = _refusal(_check_unit(prefix, "holdfast-trial"))
    assert status == 1 and f"is stale: no node uses {DATA}" in output, output


def _check_start_without_backup(unit: Unit, scratch: Path) -> None:
    """A node that has data makes no call on its backup's path, where any call may hang."""
    service = Service(unit, scratch)
    assert wait_for(lambda: _client().mget("backed-up"), "the node serves", tolerated=NOT_READY) == ["yes"]
    service.stop()
    calls = re.findall(r'.*[( ]"/var/backups.*', (scratch / "holdfast.trace").read_text())
    assert calls and all(" execve(" in line for line in calls), calls


def _check_mistakes(unit: Unit) -> None:
    """Only a mistake in the configuration's text gets the status that stops the restarts."""
    mistakes = ["--maxmemroy 1gb", "--port many --maxmemroy 1gb", "--port 0", "--tls-port 6380", "--http-port 6379", "--node-id 2"]
    for flags in (*mistakes, "--bind 127.0.0.1,::1", "--user app +gte"):
        status, output = _refusal(unit, *flags.split())
        assert status == int(unit["RestartPreventExitStatus"]), output
    paths = [f"--{option} /usr/none/late" for option in ("dir", "logfile", "unixsocket", "include", "aclfile", "requirepass-file")]
    for flags in (
        *paths,
        "--requirepass-file /dev/null",
        "--requirepass-file /none --cluster-secret-file /none",
        "--tls-port 6380 --tls-auth-clients no --tls-cert-file /none --tls-key-file /none",
        "--node-id-from-hostname yes --cluster 1=127.0.0.1:6379",
    ):
        status, output = _refusal(unit, *flags.split())
        assert status == 1, output
    with socket.create_server(("127.0.0.1", 6379)):
        status, output = _refusal(unit)
    assert status == 1 and "cannot listen" in output, output


def _check_bare_mount_points(unit: Unit, prefix: Path) -> None:
    point = Path("/var/nas")
    run("install", "-d", "-o", "holdfast", point)
    Path("/etc/fstab").write_text(f"tmpfs {point} tmpfs nofail 0 0\n")
    # As ReadWritePaths does.
    run("mount", "--bind", point, point)
    doctor, location = prefix / "bin/holdfast-doctor", point / "ledger"
    for flags in (f"--dir {point}/data", f"--dir {DATA}/new --holdfast-backup-location {location}"):
        status, output = _refusal(unit, *flags.split())
        assert status == 1 and f"nothing is mounted at {point}" in output, output
    status, output = _refusal(unit, "--dir", f"{point}/data", "--check-config")
    assert status == 0 and f"nothing is mounted at {point}" in output, output
    for arguments in (["backup", DATA, "--to", location], ["trial", "--exists", location]):
        done = subprocess.run([doctor, *arguments], capture_output=True, text=True, check=False)
        assert done.returncode == 4 and f"nothing is mounted at {point}" in done.stderr, done
    assert not list(point.iterdir())
    run("mount", "-t", "tmpfs", "tmpfs", point)
    run(doctor, "backup", DATA, "--to", location)


def _check_recovery(unit: Unit, scratch: Path) -> None:
    """On an empty disk the node refuses to start, until the steps of docs/install.md restore the backup."""
    shutil.rmtree(DATA)
    unit.writable_directories()
    environment = unit.environment()
    status, output = _refusal(unit)
    assert status == 1 and "has a backup" in output, output
    Path("/etc/default/holdfast").write_text(f'START_FLAGS="--import {environment["BACKUP_TO"]}"\n')
    service = Service(unit, scratch)
    assert wait_for(lambda: _client().mget("backed-up"), "the import", tolerated=NOT_READY) == ["yes"]
    service.stop()


def _isolate(package, scratch):
    """Redirects writes to the system into memory, and hides the checkout. Returns a copy of the package."""
    copy = Path(shutil.copy(package, scratch))
    shutil.copy(ROOT / "docs" / "install.md", scratch)
    layers = scratch / "layers"
    layers.mkdir()
    run("mount", "-t", "tmpfs", "tmpfs", layers)
    for name in ("etc", "usr", "var"):
        upper, work = layers / name, layers / f"{name}-work"
        upper.mkdir(0o755)
        work.mkdir()
        run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir=/{name},upperdir={upper},workdir={work}", f"/{name}")
    # Without /run/systemd/system, the package's scripts cannot reach a systemd of this machine.
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    os.chdir("/")
    run("mount", "-t", "tmpfs", "tmpfs", ROOT)
    # Minimal images tell dpkg to skip manual pages.
    shutil.rmtree("/etc/dpkg/dpkg.cfg.d", ignore_errors=True)
    assert not DATA.exists(), "Holdfast is installed on this machine"
    return copy


def _dpkg(*arguments):
    run("dpkg", "--no-triggers", *arguments, stdin=subprocess.DEVNULL)


def _check_files(prefix):
    """Checks what both packages install, and returns the unit."""
    for name in ("holdfast", "holdfast-doctor"):
        assert run(prefix / "bin" / name, "--version").split()[:2] == [name, VERSION]
        [zsh] = prefix.glob(f"share/zsh/*/_{name}")
        assert zsh.read_text().startswith(f"#compdef {name}\n")
        assert f"complete -c {name} " in (prefix / f"share/fish/vendor_completions.d/{name}.fish").read_text()
    for page, text in (("holdfast", "--maxmemory"), ("holdfast-doctor-repair", "--output")):
        man = ["man", "--warnings", "--local-file", prefix / f"share/man/man1/{page}.1.gz"]
        shown = subprocess.run(man, capture_output=True, text=True, check=True, env={**os.environ, "LC_ALL": "C"})
        assert text in shown.stdout, shown.stdout
        assert shown.stderr == "", shown.stderr
    for line, offered in (
        ("holdfast --rej", "--rejoin"),
        ("holdfast --maxmemory-policy noev", "noeviction"),
        ("holdfast --generate ma", "man"),
        ("holdfast-doctor repa", "repair"),
    ):
        assert _complete(prefix, line.split()) == offered, line

    _check_configuration_is_private()
    _check_notices(prefix / "share/doc/holdfast")
    return _check_unit(prefix, "holdfast")


def _check_notices(directory: Path) -> None:
    notices = (directory / "third-party-notices.txt").read_text()
    crates = {line.partition(":")[0] for line in (directory / "linked-crates.txt").read_text().splitlines()}
    assert crates and crates <= set(notices.splitlines())
    # A crate, a C library inside a crate, and Lua.
    for holder in ("Tokio Contributors", "Meta Platforms", "PUC-Rio"):
        assert re.search(f"Copyright .*{holder}", notices), holder


def _check_unit(prefix: Path, name: str) -> Unit:
    path = prefix / f"lib/systemd/system/{name}.service"
    verified = subprocess.run(["systemd-analyze", "verify", path], capture_output=True, text=True, check=True)
    assert "holdfast" not in verified.stderr, verified.stderr
    run("systemd-analyze", "security", "--offline=true", f"--threshold={EXPOSURE_MAX}", path)
    unit = Unit(path)
    assert unit["StartLimitIntervalSec"] == "0"
    assert "remote-fs.target" in unit.words("After")
    assert not re.findall(r"^\w+=.*/var/backups.*", path.read_text(), re.MULTILINE), "a stale mount would fail the unit"
    return unit


def _complete(prefix, words):
    script = """source "$0"; COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
        [[ $(complete -p "$1") =~ -F\\ ([^ ]+) ]] && "${BASH_REMATCH[1]}" "$1" "${@: -1}" "${@: -2:1}"
        echo "${COMPREPLY[@]}" """
    return run("bash", "-c", script, prefix / "share/bash-completion/completions" / words[0], *words).strip()


def _check_configuration_is_private():
    for path, mode in ((CONFIGURATION, 0o640), (CONFIGURATION.parent, 0o750)):
        assert (path.owner(), stat.S_IMODE(path.stat().st_mode)) == ("holdfast", mode), path


def _client():
    """A client of the default port, which is private to this network namespace."""
    return redis.Redis("127.0.0.1", 6379, decode_responses=True, socket_timeout=60)


def _use(client):
    """Uses the log, Lua, a snapshot and the configuration file. Returns the keys that it wrote."""
    assert client.config_get("dir") == {"dir": str(DATA)}
    assert client.set("before", "snapshot")
    assert client.save()
    assert client.eval("return redis.call('set', KEYS[1], 'lua')", 1, "script") == "OK"
    assert client.config_set("maxmemory", "123456789")
    assert client.config_rewrite()
    assert client.info("everything")["total_system_memory"] > 0
    assert client.set("after", "snapshot")
    return {"before": "snapshot", "script": "lua", "after": "snapshot"}


def _expect(written):
    client = _client()
    assert wait_for(lambda: client.mget(written), "the node serves", tolerated=NOT_READY) == list(written.values())
    assert client.config_get("maxmemory") == {"maxmemory": "123456789"}


def _next_version(deb, scratch):
    """The same package with a higher version and a changed conffile."""
    tree, newer = scratch / "layers" / "newer", scratch / "layers" / "newer.deb"
    run("dpkg-deb", "--raw-extract", deb, tree)
    control = tree / "DEBIAN" / "control"
    control.write_text(re.sub(r"^Version: .*", r"\g<0>+1", control.read_text(), flags=re.MULTILINE))
    with (tree / CONFIGURATION.relative_to("/")).open("a") as conffile:
        conffile.write("# A new default.\n")
    run("dpkg-deb", "-Znone", "--build", tree, newer)
    return newer
