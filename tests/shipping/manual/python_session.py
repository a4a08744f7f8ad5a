"""Runs the `pycon` block on standard input as a doctest, after the definitions in the file that is named."""

import doctest
import os
import runpy
import sys


def main() -> int:
    sys.path[:0] = [os.getcwd(), *os.environ["PINNED_PYTHON_PACKAGES"].split(os.pathsep)]
    test = doctest.DocTestParser().get_doctest(sys.stdin.read(), runpy.run_path(sys.argv[1]), "the block", None, 0)
    result = doctest.DocTestRunner(optionflags=doctest.ELLIPSIS).run(test)
    if result.failed or not result.attempted:
        return 1
    print("passed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
