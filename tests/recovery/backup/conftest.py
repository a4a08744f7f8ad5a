import pytest

from .fixtures import open_scene  # noqa: F401


@pytest.fixture(params=["plain", pytest.param("encrypted", marks=pytest.mark.long)])
def encryption(request):
    return request.param


@pytest.fixture
def scene(open_scene, doctor, encryption):  # noqa: F811
    scene = open_scene(doctor)
    if encryption == "encrypted":
        scene.encrypt()
    return scene


@pytest.fixture
def node(scene):
    return scene.node()


@pytest.fixture
def gateway(scene):
    return scene.gateway
