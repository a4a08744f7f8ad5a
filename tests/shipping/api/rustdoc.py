"""Writes and reads rustdoc's JSON description of a workspace's libraries, with their default features."""

import json
import os
import shutil
import subprocess
from dataclasses import dataclass

from servers import target_directory
from servers.releases import unpack_release

FOLDER = target_directory().resolve() / "api"
# Releases up to 0.3.0 have a stand-in for base2histogram.
DEVELOPMENT_PACKAGES = {"base2histogram", "holdfast-benches", "holdfast-simulation", "xtask"}
# RUSTC_BOOTSTRAP is for rustdoc alone: Cargo would otherwise compile all dependencies again.
# Without private items, a public type in a private module would be missing, although its methods can be called.
RUSTDOC = """#!/bin/sh
RUSTC_BOOTSTRAP=1 exec rustdoc "$@" -Z unstable-options --output-format json --cap-lints allow \\
    --document-hidden-items --document-private-items
"""


def document_release(version):
    """Like `document`, but only once for each compiler."""
    compiler = subprocess.run(["rustdoc", "--version"], capture_output=True, text=True, check=True).stdout.split()[1]
    output, source = FOLDER / f"{version}-by-{compiler}", FOLDER / "source"
    if not output.exists():
        # Cargo tells apart releases that have the same version number only by the times of their files.
        shutil.rmtree(source, ignore_errors=True)
        unpack_release(version, source)
        document(source, FOLDER / "unfinished").rename(output)
        shutil.rmtree(source)
    return output


def document(source, output):
    """Fills the folder `output` with one file for each library, and returns it."""
    shutil.rmtree(output, ignore_errors=True)
    output.mkdir(parents=True)
    target, wrapper = FOLDER.parent, FOLDER / "rustdoc"
    wrapper.write_text(RUSTDOC)
    wrapper.chmod(0o755)

    def cargo(*arguments):
        environment = {**os.environ, "CARGO_TARGET_DIR": str(target), "RUSTDOC": str(wrapper)}
        return subprocess.run(["cargo", *arguments], cwd=source, env=environment, stdout=subprocess.PIPE, check=True)

    packages = json.loads(cargo("metadata", "--no-deps", "--format-version", "1").stdout)["packages"]
    libraries = {
        package["name"]: target / "doc" / f"{crate['name']}.json"
        for package in packages
        for crate in package["targets"]
        if crate["kind"] == ["lib"] and package["name"] not in DEVELOPMENT_PACKAGES
    }
    cargo("doc", "--quiet", "--lib", "--no-deps", *(f"--package={name}" for name in libraries))
    for path in libraries.values():
        path.rename(output / path.name)
    return output


@dataclass(frozen=True)
class Item:
    """An item of one of the libraries."""

    api: "Api"
    crate: str
    id: int

    @property
    def raw(self):
        return self.api.crates[self.crate]["index"][str(self.id)]

    @property
    def name(self):
        return self.raw["name"]

    @property
    def kind(self):
        return next(iter(self.raw["inner"]))

    @property
    def inner(self):
        return self.raw["inner"][self.kind]

    def find(self, number):
        """What an id within this item means: an `Item`, or the path of something outside the workspace."""
        crate = self.api.crates[self.crate]
        if str(number) in crate["index"]:
            return Item(self.api, self.crate, number)
        summary = crate["paths"].get(str(number), {"path": ["private"], "kind": None})
        return self.api.definitions.get((*summary["path"], summary["kind"]), "::".join(summary["path"]))

    def members(self, numbers):
        """The public ones of these items, by name."""
        return {item.name: item for item in self._public(numbers)}

    def _public(self, numbers):
        # Variants, their fields and the items of traits have no visibility of their own.
        return [item for item in map(self.find, numbers) if item.raw["visibility"] in ("public", "default")]

    def exports(self, visited=()):
        """What a module offers, by name and namespace."""
        named, globbed = {}, {}
        for item in self._public(self.inner["variants" if self.kind == "enum" else "items"]):
            if item.kind != "use":
                named[item.name, _namespace(item)] = item
                continue
            used = item.inner["source"] if item.inner["id"] is None else item.find(item.inner["id"])
            if not item.inner["is_glob"]:
                named[item.inner["name"], _namespace(used)] = used
            elif used not in visited:
                globbed |= used.exports((*visited, self))
        return globbed | named


def _namespace(item):
    if isinstance(item, str):
        return "type"
    return {"function": "value", "constant": "value", "static": "value", "macro": "macro"}.get(item.kind, "type")


class Api:
    """The libraries of one version."""

    def __init__(self, folder):
        self.crates = {path.stem: json.loads(path.read_text()) for path in sorted(folder.glob("*.json"))}
        assert self.crates, f"{folder} describes no library"
        self.roots = {name: Item(self, name, crate["root"]) for name, crate in self.crates.items()}
        self.definitions = {
            (*summary["path"], summary["kind"]): Item(self, name, int(number))
            for name, crate in self.crates.items()
            for number, summary in crate["paths"].items()
            if summary["crate_id"] == 0 and number in crate["index"]
        }
