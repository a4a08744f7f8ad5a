"""Reduces rustdoc's description of a signature to what a caller depends on.

Aliases and `Self` are expanded, and ids become items. The names of parameters and of generic types are dropped, and so
are all lifetimes but `'static`.
"""

from .rustdoc import Item

# Members are compared on their own. Values and the text of an expression are no part of a signature.
IGNORED = {
    *("impls", "implementations", "items", "variants", "has_stripped_variants", "fields", "has_stripped_fields"),
    *("const", "value", "expr", "discriminant", "generic_params", "is_synthetic"),
}


def describe(owner, node, impl=None):
    """`node` is a part of the item `owner`, which is in the block `impl` if it is a method."""
    if owner.kind in ("struct", "variant") and node is owner.inner:
        node = {key: value for key, value in node.items() if key != "kind"}
    declared = [name for item in (impl, owner) if item for name in _generic_names(item)]
    bindings = {name: f"T{number}" for number, name in enumerate(dict.fromkeys(declared))}
    if impl:
        bindings["Self"] = _reduce(impl, impl.inner["for"], bindings)
    return _reduce(owner, node, bindings)


def _generic_names(item):
    generics = item.inner.get("generics", {"params": []}) if isinstance(item.inner, dict) else {"params": []}
    return [parameter["name"] for parameter in generics["params"] if "lifetime" not in parameter["kind"]]


def _reduce(owner, node, bindings):
    def reduce(part):
        return _reduce(owner, part, bindings)

    match node:
        case list():
            return [reduce(part) for part in node if not _is_lifetime(part)]
        case {"generic": name}:
            return bindings.get(name, name)
        case {"resolved_path": path}:
            return reduce(path)
        case {"id": number, "args": arguments}:
            return _named_type(owner.find(number), reduce(arguments))
        case {"angle_bracketed": {"args": arguments, "constraints": constraints}}:
            return reduce(arguments + constraints) or None
        case {"params": parameters, "where_predicates": predicates}:
            return _bounds(parameters, predicates, reduce)
        case {"sig": signature, "generics": generics, "header": header, "has_body": has_body}:
            inputs = [reduce(kind) for _, kind in signature["inputs"]]
            is_method = any(name == "self" for name, _ in signature["inputs"])
            parts = {"inputs": inputs, "output": reduce(signature["output"]), "generics": reduce(generics)}
            return parts | header | {"has_body": has_body, "is_method": is_method}
        case {"function_pointer": {"sig": signature}}:
            return {"fn": [reduce(kind) for _, kind in signature["inputs"]], "output": reduce(signature["output"])}
        case {"lifetime": lifetime} if lifetime not in (None, "'static"):
            return reduce(node | {"lifetime": None})
        case dict():
            return {key: reduce(part) for key, part in node.items() if key not in IGNORED}
    return node


def _is_lifetime(node):
    match node:
        case {"lifetime": name} | {"outlives": name} if len(node) == 1:
            return name != "'static"
    return False


def _named_type(item, arguments):
    if isinstance(item, Item) and item.kind == "type_alias":
        parameters = [it for it in item.inner["generics"]["params"] if "type" in it["kind"]]
        given = [argument["type"] for argument in arguments or [] if "type" in argument]
        given += [_reduce(item, it["kind"]["type"]["default"], {}) for it in parameters[len(given) :]]
        return _reduce(item, item.inner["type"], dict(zip((it["name"] for it in parameters), given, strict=True)))
    return {"item": item, "arguments": arguments}


def _bounds(parameters, predicates, reduce):
    """The same list for a bound in `<T: Bound>` and for one in a `where` clause."""
    types = [it for it in parameters if "type" in it["kind"] and not it["kind"]["type"]["is_synthetic"]]
    bounded = [({"generic": it["name"]}, it["kind"]["type"]["bounds"]) for it in types]
    bounded += [(it["type"], it["bounds"]) for it in (it.get("bound_predicate") for it in predicates) if it]
    bounds = [[reduce(kind), bound] for kind, all_bounds in bounded for bound in reduce(all_bounds)]
    required = [it for it in parameters if "const" in it["kind"] or it in types and not it["kind"]["type"]["default"]]
    return [*(reduce({"generic": it["name"]}) for it in required), *sorted(bounds, key=show)]


def show(node):
    """A description as one line of text."""
    match node:
        case Item():
            return node.name
        case {"item": item, "arguments": arguments}:
            name = show(item).rpartition("::")[2]
            return f"{name}<{show(arguments).removeprefix('(').removesuffix(')')}>" if arguments else name
        case {"borrowed_ref": {"is_mutable": is_mutable, "type": kind, "lifetime": lifetime}}:
            return f"&{lifetime + ' ' if lifetime else ''}{'mut ' if is_mutable else ''}{show(kind)}"
        case {"type": part} | {"primitive": part} if len(node) == 1:
            return show(part)
        case dict():
            return " ".join(key if part is True else f"{key} {show(part)}" for key, part in node.items() if part)
        case list():
            return f"({', '.join(map(show, node))})"
    return str(node)
