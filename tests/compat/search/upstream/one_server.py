"""A pytest plugin that gives a suite the server under test in place of a container, and lets it reach nothing else."""

import os
import sys
from unittest.mock import Mock

from confinement import confine

_PORT = int(os.environ["HOLDFAST_PORT"])

# On import, because pytest loads a suite's conftest.py before it configures plugins.
confine(_PORT)
_compose = Mock()
_compose.DockerCompose().get_service_host_and_port.return_value = ("127.0.0.1", _PORT)
sys.modules["testcontainers.compose"] = _compose
