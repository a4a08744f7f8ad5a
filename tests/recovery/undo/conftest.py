import pytest

from .scene import Scene


@pytest.fixture
def scene(server, stack):
    return Scene(server, stack)


@pytest.fixture
def client(scene):
    """A client of the scene's node, which has default options."""
    return scene.start()
