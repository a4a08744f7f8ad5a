import pytest
from recovery.backup.fixtures import open_scene  # noqa: F401

from .archives import Archive, Place, places


@pytest.fixture(params=places(in_ci=Place.DIRECTORY))
def place(request):
    return request.param


@pytest.fixture
def scene(open_scene, doctor):  # noqa: F811
    return open_scene(doctor)


@pytest.fixture
def archive(scene, place):
    """It uses a new node."""
    return Archive(scene, place).use(scene.node())


@pytest.fixture
def client(archive):
    return archive.client
