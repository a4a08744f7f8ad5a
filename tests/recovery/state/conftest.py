import pytest
from recovery import doctor

from .scene import Scene


@pytest.fixture
def scene(server, files, stack, monkeypatch):
    monkeypatch.setenv("PATH", doctor.search_path())
    return Scene(server, files, stack)
