"""The fixtures that the tests of backups and of journal archives share."""

import functools
import shutil

import pytest
from servers import temporary_directory
from servers.network import LastingNetwork

from .scene import Scene
from .seaweedfs import SeaweedFS

_LOG_BYTES_SHOWN = 1500


@functools.cache
def _start_s3(config):
    """It takes 15 s, so one serves all files of both suites. A session fixture would be set up once per conftest.py."""
    directory, network = temporary_directory("s3"), LastingNetwork()
    config.add_cleanup(lambda: shutil.rmtree(directory))
    with network.entered():
        s3 = SeaweedFS(directory)
        config.add_cleanup(s3.kill)
        s3.wait_until_ready()
    return s3, network


@pytest.fixture
def open_scene(request, files, server):
    """Makes a scene with this doctor. The test runs on the network of the S3 server."""
    s3, network = _start_s3(request.config)

    def open_scene(doctor):
        scene = Scene(files, s3, server, doctor)
        request.addfinalizer(lambda: close(scene))
        return scene

    def close(scene):
        scene.close()
        for log in sorted(scene.directory.glob("*.log")):
            request.node.add_report_section("teardown", log.name, scene.log(log.name)[-_LOG_BYTES_SHOWN:])

    with network.entered():
        yield open_scene
