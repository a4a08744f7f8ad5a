"""Measures search indexes on one node, and KNN queries beside FAISS's flat index on one thread.

    python3 benches/search [--server PATH] [--documents 100000 1000000]

It installs FAISS below the target directory, and needs about 4 GB of memory and of disk.
"""

import argparse
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(1, str(HERE.parents[1] / "tests"))

from servers import target_directory
from servers.pinned import install_pinned
from sessions import measure_sessions
from vectors import measure_knn


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"))
    parser.add_argument("--documents", type=int, nargs="+", default=[100_000, 1_000_000])
    options = parser.parse_args()
    if min(options.documents) < 100:
        parser.error("--documents must be at least 100")
    sys.path.insert(1, str(install_pinned("faiss", HERE) / "python"))
    for count in options.documents:
        for title, rows in (
            (f"{count:,} hashes with a unique tag and a number", measure_sessions(options.server, count)),
            (f"{count:,} vectors of 128 dimensions", measure_knn(options.server, count, 128)),
            (f"{count // 10:,} vectors of 768 dimensions", measure_knn(options.server, count // 10, 768)),
        ):
            print(title)
            for name, value, unit in rows:
                print(f"  {name:48} {value:9.2f} {unit}", flush=True)


if __name__ == "__main__":
    main()
