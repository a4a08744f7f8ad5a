"""JSON, search, time series and Bloom filters, which the peers have only as modules."""

import json
import random
import struct
from collections.abc import Iterator

from servers.polling import wait_for

from ..commands import Command, bulk, names
from ..steps import Numbered, Repeat, Step, baseline, rows
from ..table import Baseline, Row, Scale, Section, Sections, Unit
from ..testbed import Testbed

_INDEX = (
    "FT.CREATE i PREFIX 1 p: SCHEMA title TEXT kind TAG sku TAG price NUMERIC SORTABLE"
    " v VECTOR HNSW 6 TYPE FLOAT32 DIM 32 DISTANCE_METRIC COSINE"
)
# Letters only, so that each is one term.
_WORDS = [f"{n * 2_654_435_761 % 16**6:06x}".translate(str.maketrans("0123456789", "ghiklmnopr")) for n in range(5000)]


def sections(scale: Scale) -> Sections:
    for n in scale.tenfold(1000):
        yield _documents(n)
    for n in scale.tenfold(5000):
        yield _index_build(n)
        yield _search(n)
    for n in scale.tenfold(20_000):
        yield _series(n)
        yield _filters(n)


def _documents(n: int) -> Section:
    def item(i: int) -> dict[str, object]:
        return {"id": i, "name": f"item {i}", "price": i / 4, "tags": ["a", "b"]}

    def whole() -> str:
        return json.dumps({"n": 0, "items": list(map(item, range(n))), "map": {f"k{i}": i for i in range(n)}})

    def fill() -> list[Command]:
        small = json.dumps(item(1))
        return [["JSON.SET", "j", "$", whole()], ["SET", "s", whole()], ["JSON.SET", "small", "$", small], "HSET h f 1"]

    on_all: dict[str, Step] = {
        "JSON.GET whole, per item": "JSON.GET j",
        "JSON.GET $..price, per item": "JSON.GET j $..price",
        "JSON.GET by filter, per item": "JSON.GET j $.items[?(@.id==7)]",
        "JSON.GET by regex, per item": [["JSON.GET", "j", '$.items[?(@.name=~"m 77$")].id']],
        "JSON.NUMINCRBY of all, per item": "JSON.NUMINCRBY j $.items[*].id 0",
        "COPY of JSON, per item": "COPY j d REPLACE",
        "DUMP of JSON, per item": "DUMP j",
    }
    reads = {
        "JSON.GET of an element": "JSON.GET j $.items[<r>].name",
        "JSON.GET of a member": "JSON.GET j $.map.k<r>",
        "JSON.ARRLEN": "JSON.ARRLEN j $.items",
        "JSON.GET small": "JSON.GET small",
        "JSON.GET small by regex": 'JSON.GET small $.tags[?(@=~"^a")]',
        "MEMORY USAGE of JSON": "MEMORY USAGE j",
    }
    writes = {
        "JSON.SET of a member": "JSON.SET j $.map.k<r> <i>",
        "JSON.NUMINCRBY": "JSON.NUMINCRBY j $.n 1",
        "JSON.MERGE": 'JSON.MERGE j $ {"n":<i>}',
        "JSON.ARRAPPEND and ARRPOP": "JSON.ARRAPPEND j $.items 1; JSON.ARRPOP j $.items",
        "JSON.ARRINSERT and ARRPOP at the front": "JSON.ARRINSERT j $.items 0 1; JSON.ARRPOP j $.items 0",
        "JSON.DEL and SET of a member": "JSON.DEL j $.map.k<r>; JSON.SET j $.map.k<r> 1",
        "JSON.NUMINCRBY in ATOMIC": "MULTI; ATOMIC; JSON.NUMINCRBY j $.n 1; EXEC",
    }
    decode = baseline("cjson.decode of the text", lambda: [["EVAL", "cjson.decode(ARGV[1])", 0, whole()]])
    table = [
        Row("JSON.SET whole, per item", Repeat(lambda: [["JSON.SET", "d", "$", whole()]]), decode, per=n),
        *rows(on_all, baseline("DUMP of the text", "DUMP s"), per=n),
        *rows(reads, baseline("HGET", "HGET h f")),
        *rows(writes, baseline("HINCRBY", "HINCRBY h f 1")),
    ]
    return Section("documents", n, table, fill)


def _vector() -> bytes:
    return struct.pack("32f", *(random.random() for _ in range(32)))


def _product(key: str, number: int) -> Command:
    fields = f"kind k{number % 20} sku s{number} price {number}".split()
    return ["HSET", key, "title", " ".join(["common", *random.choices(_WORDS, k=10)]), *fields, "v", _vector()]


def _products(n: int) -> Iterator[Command]:
    return (_product(f"p:{i}", i) for i in range(n))


def _build_index(bed: Testbed) -> None:
    bed.run(_INDEX)
    bed.require_no_errors()
    wait_for(lambda: bed.nodes[0].call("FT.SEARCH", "i", "*", "LIMIT", 0, 0), "the index")
    bed.new_errors()  # A search is refused until the index is complete.


def _index_build(n: int) -> Section:
    def build(bed: Testbed) -> float:
        micros = bed.cost_of(lambda: _build_index(bed))
        bed.run("FT.DROPINDEX i")
        return micros

    def memory(bed: Testbed) -> float:
        before = bed.used_bytes()
        _build_index(bed)
        grown = bed.used_bytes() - before
        bed.run("FT.DROPINDEX i")
        return grown

    def documents_bytes(bed: Testbed) -> float:
        return n * int(bed.client.command("MEMORY", "USAGE", "p:1"))

    write = Repeat(Numbered(lambda step: [_product(f"q:{step}", step)]), count_max=512)
    table = [
        Row("index memory, per document", memory, Baseline("the document", documents_bytes), per=n, unit=Unit.BYTES),
        Row("index build, per document", build, Baseline("HSET of it", lambda bed: n * write(bed)), per=n),
    ]
    return Section("search", n, table, lambda: _products(n))


def _search(n: int) -> Section:
    def fill() -> Iterator[Command]:
        yield from _products(n)
        yield from bulk("ZADD z", ((i, f"p:{i}") for i in range(n)))

    def query(text: str, options: str = "") -> list[Command]:
        return [["FT.SEARCH", "i", text, *options.split(), "DIALECT", 2]]

    def rewrite(prefix: str) -> Repeat:
        return Repeat(Numbered(lambda step: [_product(f"{prefix}{step % n}", step + 7)]), count_max=512)

    pages: dict[str, Step] = {
        "FT.SEARCH one tag": query("@sku:{s17}"),
        "FT.SEARCH first page of *": query("*"),
        "FT.SEARCH first page of a tag": query("@kind:{k7}"),
        "FT.SEARCH first page by SORTBY": query("*", "SORTBY price"),
        "FT.SEARCH first page of a wide range": query("@price:[10 +inf]", "SORTBY price DESC"),
        "FT.SEARCH narrow range and tag": query("@price:[100 300] @kind:{k7}"),
        "FT.SEARCH one tag and a wide range": query("@sku:{s17} @price:[0 +inf]"),
        "FT.SEARCH one tag and a common word": query("@sku:{s17} common"),
        "FT.SEARCH one tag and a negation": query("@sku:{s17} -@kind:{k3}"),
        "FT.SEARCH tag prefix with few matches": query(f"@sku:{{s{n // 10 - 1}*}}"),
        "FT.SEARCH count of a range": query("@price:[10 +inf]", "LIMIT 0 0"),
        "FT.INFO": "FT.INFO i",
    }
    on_all: dict[str, Step] = {
        "FT.SEARCH common word, per document": query("common"),
        "FT.SEARCH phrase, per document": query(f'"common {_WORDS[1]}"'),
        "FT.SEARCH infix, per document": query("*abc*"),
        "FT.SEARCH KNN 10, per document": lambda: [[*query("*=>[KNN 10 @v $v]")[0], "PARAMS", 2, "v", _vector()]],
        "FT.TAGVALS, per document": "FT.TAGVALS i sku",
    }
    aggregates = {
        "FT.AGGREGATE GROUPBY SUM, per document": "FT.AGGREGATE i * GROUPBY 1 @kind REDUCE SUM 1 @price",
        "FT.AGGREGATE SORTBY, per document": "FT.AGGREGATE i * SORTBY 2 @price DESC MAX 10",
    }
    increments = {
        "HINCRBY of an indexed number": "HINCRBY p:<r> price 1",
        "HINCRBY of another field": "HINCRBY p:<r> views 1",
    }
    table = [
        *rows(pages, baseline("ZRANGE and 10 HGETALL", "ZRANGE z 0 9" + "; HGETALL p:1" * 10)),
        *rows(on_all, baseline("ZRANGE of all", "ZRANGE z 0 -1"), per=n),
        *rows(aggregates, baseline("SORT BY the field", "SORT z BY *->price DESC LIMIT 0 10"), per=n),
        Row("HSET of an indexed document", rewrite("p:"), Baseline("unindexed HSET", rewrite("q:"))),
        *rows(increments, baseline("unindexed HINCRBY", "HINCRBY q:<r> price 1")),
    ]
    return Section("search", n, table, fill, _build_index)


def _series(n: int) -> Section:
    """There is one series of n samples, and there are n/10 series of one."""

    def fill() -> Iterator[Command]:
        yield "TS.CREATE t DUPLICATE_POLICY LAST"
        yield from bulk("TS.MADD", (("t", 1000 * (i + 1), round(100 * random.random(), 1)) for i in range(n)))
        yield from bulk("ZADD z", ((round(100 * random.random(), 1), 1000 * i) for i in range(n)))
        yield from (f"TS.ADD m{i} 1000 1 LABELS id {i} room {i % 10} all 1" for i in range(n // 10))
        yield from ("TS.CREATE raw RETENTION 100000", "TS.CREATE avg", "TS.CREATERULE raw avg AGGREGATION avg 1000")

    def at_random(command: str, offset_ms: int = 0) -> Numbered:
        return Numbered(lambda _: command.format(1000 * random.randrange(n) + offset_ms))

    on_all_samples = {
        "TS.RANGE of all, per sample": "TS.RANGE t - +",
        "TS.REVRANGE of all, per sample": "TS.REVRANGE t - +",
        "TS.RANGE with avg, per sample": "TS.RANGE t - + AGGREGATION avg 60000",
    }
    on_all_series = {
        "TS.MGET of all, per series": "TS.MGET FILTER all=1",
        "TS.MRANGE GROUPBY, per series": "TS.MRANGE - + FILTER all=1 GROUPBY room REDUCE sum",
    }
    reads: dict[str, Step] = {
        "TS.GET": "TS.GET t",
        "TS.RANGE of 10": at_random("TS.RANGE t {0} + COUNT 10"),
        "TS.REVRANGE of the last 10": "TS.REVRANGE t - + COUNT 10",
        "TS.INFO": "TS.INFO t",
        "TS.QUERYINDEX of one": "TS.QUERYINDEX id=7",
        "TS.MGET of one": "TS.MGET FILTER all=1 id=7",
    }
    writes: dict[str, Step] = {
        "TS.ADD in the past": at_random("TS.ADD t {0} 1.5", offset_ms=500),
        "TS.ADD": Numbered(lambda step: f"TS.ADD t {9 * 10**10 + step} 1.5"),
        "TS.ADD of the last time again": "TS.ADD t 99999999999 <i>",
        "TS.INCRBY": "TS.INCRBY counter 1",
        "TS.DEL of one": at_random("TS.DEL t {0} {0}"),
        "TS.ADD with a rule and retention": Numbered(lambda step: f"TS.ADD raw {10**8 + 100 * step} 1.5"),
    }
    table = [
        *rows(on_all_samples, baseline("ZRANGE of all", "ZRANGE z 0 -1 WITHSCORES"), per=n),
        *rows(on_all_series, baseline("ZRANGE of as many", f"ZRANGE z 1 {n // 10} WITHSCORES"), per=n // 10),
        *rows(reads, baseline("ZRANGE of 10", "ZRANGE z 0 9 WITHSCORES")),
        # The members differ from row to row, or a later baseline would change nothing.
        *(
            Row(name, Repeat(step), baseline("ZADD", f"ZADD z <r> {i}:<i>"))
            for i, (name, step) in enumerate(writes.items())
        ),
    ]
    return Section("series", n, table, fill)


def _filters(n: int) -> Section:
    def fill() -> Iterator[Command]:
        yield f"BF.RESERVE reserved 0.01 {n}"
        for head in ("BF.MADD reserved", "BF.MADD grown", "SADD s"):
            yield from bulk(head, names("m", n))

    lookups = {"BF.EXISTS": "BF.EXISTS reserved x<r>", "BF.EXISTS in a grown filter": "BF.EXISTS grown x<r>"}
    table = [
        *rows(lookups, baseline("SISMEMBER", "SISMEMBER s x<r>")),
        Row("BF.ADD", Repeat("BF.ADD reserved a<i>"), baseline("SADD", "SADD s a<i>")),
        Row("BF.ADD to a grown filter", Repeat("BF.ADD grown b<i>"), baseline("SADD", "SADD s b<i>")),
    ]
    return Section("filters", n, table, fill)
