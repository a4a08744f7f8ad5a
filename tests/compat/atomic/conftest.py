import random

import pytest
from servers.group import STABLE
from servers.polling import WAIT_SECONDS_MAX


@pytest.fixture(params=["fixed", pytest.param("drawn", marks=pytest.mark.long)])
def dice(request):
    seed = 1 if request.param == "fixed" else request.getfixturevalue("seed")
    return random.Random(f"{seed}-{request.function.__name__}")


@pytest.fixture
def options():
    """A busy machine must cause neither an election nor the end of a move."""
    return (
        *("--notify-keyspace-events", "EAn", "--holdfast-compatibility", "8", "--wal-segment-bytes", "4mb"),
        *STABLE,
        *("--holdfast-heartbeat-interval-ms", "300"),
        *("--holdfast-shard-link-timeout-ms", str(WAIT_SECONDS_MAX * 1000)),
    )
