"""The commit that a binary reports, for each place that its sources can be in.

A small program stands in for the server, so that a build takes a second. It has the real `holdfast-commit`.
"""

import json
import os
import shutil

from .harness import ROOT, run

_FILES = {
    ".gitignore": "target\n",
    "Cargo.toml": """
        [workspace]
        [package]
        name = "program"
        edition = "2024"
        [dependencies]
        holdfast-commit = { path = "commit" }
        """,
    "commit/Cargo.toml": """
        [package]
        name = "holdfast-commit"
        edition = "2024"
        [lib]
        path = "lib.rs"
        proc-macro = true
        """,
    "src/lib.rs": "",
    "src/main.rs": 'fn main() { print!("{}", holdfast_commit::commit!("").unwrap_or("unknown")); }',
}
_VARIABLE = "HOLDFAST_BUILD_COMMIT"


def test_each_build_names_the_right_commit_or_none(scratch, monkeypatch):
    """A new commit recompiles only the binary."""
    for name in (_VARIABLE, "CARGO_TARGET_DIR"):
        monkeypatch.delenv(name, raising=False)
    checkout = _write_sources(scratch / "checkout")
    assert _build(checkout)[0] == "unknown"
    shutil.rmtree(checkout / "target")
    _git(checkout, "init")
    first = _commit(checkout)
    assert _build(checkout)[0] == first
    assert _build(checkout) == (first, [])
    _git(checkout, "pack-refs", "--all")
    second = _commit(checkout)
    assert _build(checkout) == (second, ["bin"])
    _git(checkout, "checkout", first)
    assert _build(checkout) == (first, ["bin"])
    assert _build(checkout, **{_VARIABLE: "named"}) == ("named", ["bin"])
    assert _build(checkout, **{_VARIABLE: ""}) == (first, ["bin"])
    (checkout / "src/lib.rs").write_text("// changed")
    assert _build(checkout)[0] == f"{first}-dirty"

    worktree = scratch / "worktree"
    _git(checkout, "worktree", "add", "--detach", worktree, second)
    assert _build(worktree)[0] == second
    third = _commit(worktree)
    assert _build(worktree) == (third, ["bin"])

    install = ["cargo", "install", "--git", checkout.as_uri(), "--rev", second, "--debug", "--root", scratch, "program"]
    run(*install, env={**os.environ, "CARGO_HOME": str(scratch / "cargo")})
    assert run(scratch / "bin" / "program") == second

    vendored = _write_sources(checkout / "vendored")
    _commit(checkout)
    assert _build(vendored)[0] == "unknown"

    unrelated = scratch / "unrelated"
    _git(scratch, "init", unrelated)
    _commit(unrelated)
    assert _build(_write_sources(unrelated))[0] == "unknown"

    # A PATH with everything that a build needs, and no git.
    programs = scratch / "programs"
    programs.mkdir()
    for name in ("cargo", "rustc", "cc", "ld"):
        (programs / name).symlink_to(shutil.which(name))
    (worktree / "src/main.rs").touch()
    assert _build(worktree, PATH=str(programs))[0] == "unknown"


def _write_sources(folder):
    shutil.copytree(ROOT / "src" / "crates" / "commit", folder / "commit", ignore=shutil.ignore_patterns("LICENSE-*"))
    for name, text in _FILES.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    return folder


def _build(folder, **variables):
    """Returns the commit that the program prints, and the kinds of targets that were compiled."""
    said = run("cargo", "build", "--message-format", "json", cwd=folder, env={**os.environ, **variables})
    messages = map(json.loads, said.splitlines())
    compiled = [message["target"]["kind"][0] for message in messages if message.get("fresh") is False]
    return run(folder / "target" / "debug" / "program"), compiled


def _commit(folder):
    _git(folder, "add", "--all")
    _git(folder, "commit", "--allow-empty", "--no-gpg-sign", "--message", "test")
    return _git(folder, "rev-parse", "HEAD")[:12]


def _git(folder, *arguments):
    return run("git", "-c", "user.name=test", "-c", "user.email=test@localhost", *arguments, cwd=folder)
