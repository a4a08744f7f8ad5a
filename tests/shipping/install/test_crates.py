"""`cargo package` and `cargo install --git`, as far as they can be checked without compiling."""

import json
import os
import re
import shlex
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest

from .harness import ROOT, VERSION, run

# For the index of crates.
pytestmark = pytest.mark.online

_INCLUDED = re.compile(r'(?:\binclude(?:_str|_bytes)?!\(\s*|#\[path = )("[^"]*"|\w+)')
_INLINE_TESTS = re.compile(r"^#\[cfg\(test\)\]\nmod tests \{.*", re.MULTILINE | re.DOTALL)
_NOT_BUILT = {"tests", "tests.rs", "benches", "examples", "fuzz"}

# Answers cargo's questions about the compiler, and notes each crate that it is asked to compile.
_COMPILER = """#!/bin/sh
case "$*" in *--print* | *-vV*) exec "$@" ;; esac
echo "$CARGO_PKG_NAME" >> "$0.asked"
exit 1
"""


def test_each_packaged_crate_holds_the_files_that_its_build_reads(scratch):
    run("cargo", "package", "--workspace", "--locked", "--no-verify", "--allow-dirty", "--target-dir", scratch, cwd=ROOT)
    members = json.loads(run("cargo", "metadata", "--no-deps", "--format-version", "1", cwd=ROOT))["packages"]
    directories = {Path(member["manifest_path"]).parent for member in members}
    for member in members:
        name, directory = member["name"], Path(member["manifest_path"]).parent
        with tarfile.open(scratch / "package" / f"{name}-{member['version']}.crate") as archive:
            packaged = {directory / entry.name.partition("/")[2] for entry in archive if entry.isfile()}
        needed = set()
        for source in _sources(member, directory, directories):
            needed |= {source, *_included_by(source)}
        assert needed, f"{name} has no sources"
        if member["publish"] != []:
            assert member["description"], f"{name} has no description"
            needed |= {directory / "LICENSE-MIT", directory / "LICENSE-APACHE"}
        assert needed <= packaged, f"the package of {name} lacks {sorted(map(str, needed - packaged))}"


def _sources(member, directory, crate_directories):
    """The Rust files of a crate's library, binaries and build script."""
    for target in member["targets"]:
        root = Path(target["src_path"])
        if target["kind"] == ["custom-build"]:
            yield root
        elif target["kind"] in (["lib"], ["proc-macro"], ["bin"]):
            for path in root.parent.rglob("*.rs"):
                owner = next(parent for parent in path.parents if parent in crate_directories)
                if owner == directory and _NOT_BUILT.isdisjoint(path.relative_to(directory).parts):
                    yield path


def _included_by(source):
    for argument in _INCLUDED.findall(_INLINE_TESTS.sub("", source.read_text())):
        assert argument.startswith('"'), f"{source} includes a computed path, which this check cannot follow"
        yield Path(os.path.normpath(source.parent / argument.strip('"')))


def test_install_from_git(scratch):
    """The manual's command finds both packages in a clone, and accepts the lock file."""
    repository = scratch / "holdfast.git"
    run("git", "init", "--quiet", "--bare", repository)
    git = ["git", "--git-dir", repository, "--work-tree", ROOT, "-c", "user.name=test", "-c", "user.email=test@localhost"]
    run(*git, "add", "--all", cwd=ROOT)
    run(*git, "commit", "--quiet", "--no-gpg-sign", "--message", "test", cwd=ROOT)

    # A cargo home of its own, which shares only the downloads and their settings.
    home, usual_home = scratch / "cargo", Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
    home.mkdir()
    for name in ("registry", "config.toml"):
        if (usual_home / name).exists():
            (home / name).symlink_to(usual_home / name)
    compiler = scratch / "compiler"
    compiler.write_text(_COMPILER)
    compiler.chmod(0o755)

    [line] = re.findall(r"^cargo install .*--git .*$", (ROOT / "docs" / "install.md").read_text(), re.MULTILINE)
    command = shlex.split(line)
    command[0], command[command.index("--git") + 1] = shutil.which("cargo"), repository.as_uri()
    environment = {**os.environ, "CARGO_HOME": str(home), "RUSTC_WRAPPER": str(compiler), "CARGO_TERM_COLOR": "never"}
    # With one build directory, the second program reuses the crates of the first.
    command[command.index("--target-dir") + 1] = scratch / "target"
    command += ["--keep-going", "--root", scratch / "installed"]
    said = subprocess.run(command, env=environment, cwd=scratch, capture_output=True, text=True, check=False).stderr

    for name in ("holdfast", "holdfast-doctor"):
        assert f"Installing {name} v{VERSION} (file://" in said, said
    asked = Path(f"{compiler}.asked")
    assert asked.exists(), said
    # It has no dependencies, so the server's build gets as far as this crate. The doctor does not need it.
    assert "base2histogram" in asked.read_text().splitlines(), said
