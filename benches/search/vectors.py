"""One KNN query at a time, by L2 distance. Holdfast's time includes the round trip; FAISS runs in this process."""

import time
from collections.abc import Iterator
from importlib import import_module
from statistics import median

from servers import Server, flavour_of
from servers.resp3 import Client
from servers.wire import encode, load
from sessions import Row, await_no_snapshot

_NEIGHBOURS_COUNT = 10
_QUERIES_COUNT = 25


def measure_knn(binary: str, count: int, dimensions: int) -> Iterator[Row]:
    # They are installed only after this module is imported.
    faiss, numpy = import_module("faiss"), import_module("numpy")
    faiss.omp_set_num_threads(1)
    generator = numpy.random.default_rng(1)
    vectors = generator.random((count, dimensions), dtype="float32")
    flat = faiss.IndexFlatL2(dimensions)
    flat.add(vectors)
    ours, theirs = [], []
    options = ("--holdfast-search-steps-max", str(10**9))
    with Server(flavour_of(binary), extra=options) as server, Client(server.port) as client:
        client(*f"FT.CREATE vectors SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM {dimensions} DISTANCE_METRIC L2".split())
        load(server.port, (encode("HSET", number, "v", vector.tobytes()) for number, vector in enumerate(vectors)))
        await_no_snapshot(client)
        search = ("FT.SEARCH", "vectors", f"*=>[KNN {_NEIGHBOURS_COUNT} @v $q]", "NOCONTENT", "DIALECT", 2)
        for query in generator.random((_QUERIES_COUNT, 1, dimensions), dtype="float32"):
            began = time.perf_counter()
            reply = client(*search, "PARAMS", 2, "q", query.tobytes().decode("latin-1"))
            between = time.perf_counter()
            [distances], _ = flat.search(query, _NEIGHBOURS_COUNT)
            theirs.append(time.perf_counter() - between)
            ours.append(between - began)
            # Rounding may swap two neighbours, so their distances are compared.
            found = vectors[[int(result["id"]) for result in reply["results"]]]
            numpy.testing.assert_allclose(((found - query) ** 2).sum(axis=1), distances, rtol=1e-5)
    yield f"median KNN {_NEIGHBOURS_COUNT}, Holdfast", 1000 * median(ours), "ms"
    yield f"median KNN {_NEIGHBOURS_COUNT}, FAISS", 1000 * median(theirs), "ms"
