from pathlib import Path

import pytest
from servers.pinned import install_pinned


@pytest.fixture
def packages():
    """The directory of the pinned libraries."""
    return install_pinned("search", Path(__file__).with_name("programs"))
