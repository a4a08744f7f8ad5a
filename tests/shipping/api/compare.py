"""Finds what a program could write against an old API and cannot write against the new one.

Items are paired by their public paths, so a type may be renamed or moved while a re-export keeps its old path.
A type without a public path is paired with the one that took its place in a signature.
"""

from collections import deque

from .rustdoc import Item
from .signatures import describe, show

# The compiler implements these by itself. Programs rarely depend on the others, such as `Unpin`.
AUTO_TRAITS = {"Send", "Sync"}
INTERNAL_TRAITS = {"StructuralPartialEq", "TrivialClone"}


def differences(old, new):
    """A dictionary from `path: what changed` to details."""
    return Comparison(old, new).run()


class Comparison:
    def __init__(self, old, new):
        self.found = {}
        # From each old item to the new ones that its paths name.
        self.successors = {}
        self.pending = deque()
        modules = deque((name, root, new.roots.get(name)) for name, root in old.roots.items())
        visited = set()
        while modules:
            path, before, after = modules.popleft()
            if (before, after) in visited:
                continue
            visited.add((before, after))
            exports = after.exports() if isinstance(after, Item) and after.kind == "module" else {}
            for key, item in sorted(before.exports().items(), key=lambda pair: pair[0]):
                if isinstance(item, Item) and item.kind == "module":
                    modules.append((f"{path}::{key[0]}", item, exports.get(key)))
                else:
                    self.pair(f"{path}::{key[0]}", item, exports.get(key))

    def run(self):
        while self.pending:
            self.compare(*self.pending.popleft())
        return self.found

    def note(self, path, change, details=""):
        self.found[f"{path}: {change}"] = details

    def pair(self, path, old, new):
        successors = self.successors.setdefault(old, set())
        if new is None:
            self.note(path, "removed")
        elif isinstance(old, Item) and isinstance(new, Item):
            if new.kind == "type_alias" and old.kind != "type_alias":
                new = describe(new, new.inner["type"]).get("item", new)
            if new not in successors:
                successors.add(new)
                self.pending.append((path, old, new))
        elif not self.agree(path, {"item": old}, {"item": new}):
            self.note(path, "names another item")

    def compare(self, path, old, new, impls=(None, None)):
        if not isinstance(new, Item) or old.kind != new.kind:
            self.note(path, f"is no {old.kind} any more")
            return
        before, after = (describe(item, item.inner, impl) for item, impl in zip((old, new), impls, strict=True))
        if old.kind == "function":
            # These may be gained.
            after["is_const"] &= before["is_const"]
            after["has_body"] &= before["has_body"]
            after["is_unsafe"] |= before["is_unsafe"]
        if not self.agree(path, before, after):
            self.note(path, "another signature", f"\n    was {show(before)}\n    now {show(after)}")
        if old.kind in ("struct", "variant"):
            self.compare_fields(path, old, new)
        if old.kind == "enum":
            added = self.compare_members(path, *(item.members(item.inner["variants"]) for item in (old, new)))
            if _is_exhaustive(old):
                for name in added:
                    self.note(f"{path}::{name}", "new variant")
                if not _is_exhaustive(new):
                    self.note(path, "cannot be matched exhaustively")
        if old.kind == "trait":
            members = new.members(new.inner["items"])
            for name in self.compare_members(path, old.members(old.inner["items"]), members):
                if not any(members[name].inner.get(default) for default in ("has_body", "value", "type")):
                    self.note(f"{path}::{name}", "new required item")
        if old.kind in ("struct", "enum", "union"):
            self.compare_impls(path, old, new)

    def compare_members(self, path, old, new):
        """Returns the names that are new."""
        for name, member in old.items():
            if name in new:
                self.compare(f"{path}::{name}", member, new[name])
            else:
                self.note(f"{path}::{name}", "removed")
        return sorted(new.keys() - old.keys())

    def compare_fields(self, path, old, new):
        (old_form, old_fields, was_open), (new_form, new_fields, is_open) = _fields(old), _fields(new)
        added = self.compare_members(path, old_fields, new_fields)
        # A struct expression or pattern needs the name of the type.
        if was_open and not path.startswith("("):
            for name in added:
                self.note(f"{path}::{name}", "new field")
            if not is_open or old_form != new_form:
                self.note(path, "cannot be built from its fields")

    def compare_impls(self, path, old, new):
        (old_methods, old_traits), (new_methods, new_traits) = _impls(old), _impls(new)
        for name, (method, impl) in old_methods.items():
            if name in new_methods:
                self.compare(f"{path}::{name}", method, new_methods[name][0], (impl, new_methods[name][1]))
            else:
                self.note(f"{path}::{name}", "removed")
        for before in old_traits:
            if not any(self.agree(None, before, after) for after in new_traits):
                self.note(path, f"does not implement {show(before['trait'])}")

    def agree(self, path, old, new):
        """Whether two descriptions mean the same. With a `path`, it pairs the types that have no public one."""
        if isinstance(old, Item) and isinstance(new, Item):
            if old not in self.successors and path:
                self.pair(f"({old.crate} {old.name})", old, new)
            return new in self.successors[old] if old in self.successors else old.name == new.name
        if isinstance(old, dict) and isinstance(new, dict):
            return old.keys() == new.keys() and all(self.agree(path, old[key], new[key]) for key in old)
        if isinstance(old, list) and isinstance(new, list):
            return len(old) == len(new) and all(self.agree(path, *pair) for pair in zip(old, new, strict=True))
        return old == new


def _is_exhaustive(item):
    return "non_exhaustive" not in item.raw["attrs"]


def _fields(item):
    """The form of a struct or variant, its public fields, and whether a program can name all of them."""
    form = item.inner["kind"]
    [(form, body)] = [(form, [])] if isinstance(form, str) else form.items()
    numbers = body if isinstance(body, list) else body["fields"]
    fields = item.members(numbers)
    return form, fields, len(fields) == len(numbers) and _is_exhaustive(item)


def _impls(item):
    """A type's own methods and constants with their `impl` blocks, and descriptions of its trait implementations."""
    methods, traits = {}, []
    for impl in map(item.find, item.inner["impls"]):
        inner = impl.inner
        if inner["trait"] is None:
            methods |= {name: (method, impl) for name, method in impl.members(inner["items"]).items()}
            continue
        name = inner["trait"]["path"].rpartition("::")[2]
        is_ignored = name not in AUTO_TRAITS if inner["is_synthetic"] else name in INTERNAL_TRAITS
        trait = impl.find(inner["trait"]["id"])
        is_ignored |= isinstance(trait, Item) and trait.raw["visibility"] != "public"
        # `impl From<This> for Other` is listed with both types.
        implementor = describe(impl, inner["for"]).get("item")
        is_ignored |= isinstance(implementor, Item) and implementor != item
        if not (is_ignored or inner["blanket_impl"] or inner["is_negative"]):
            types = {name: it.inner["type"] for name, it in impl.members(inner["items"]).items() if it.kind == "assoc_type"}
            traits.append(describe(impl, {"trait": inner["trait"], "for": inner["for"], "types": types}, impl))
    return methods, traits
