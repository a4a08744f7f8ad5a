"""The fixtures of the tests under a real kernel. Each test file has a network namespace, and one guest at a time."""

import shutil

import pytest
import yaml
from servers import temporary_directory
from shipping.install.harness import ROOT, VERSION

from .machine import Guest, link
from .system import System


@pytest.fixture(scope="module")
def system():
    built = System()
    with link():
        yield built


@pytest.fixture(scope="module")
def guest_files():
    path = temporary_directory("guest")
    yield path
    shutil.rmtree(path)


@pytest.fixture(scope="module")
def docker_guest(system, guest_files, server, doctor, more_programs):
    """A guest whose Docker has built the image by the release workflow's step, from an archive of the programs under test."""
    guest = Guest(system, guest_files)
    guest.add_program(server, "holdfast/bin/holdfast")
    guest.add_program(doctor, "holdfast/bin/holdfast-doctor")
    for program in more_programs:
        shutil.copy(program, guest.shared)
    for folder in ("tools/container", "tools/package"):
        shutil.copytree(ROOT / folder, guest.shared / "checkout" / folder)
    (guest.shared / "image-step").write_text(_image_step())
    with guest.powered():
        guest.await_login()
        guest.run(f"""
            systemctl start docker
            docker import /opt/image-base.tar debian:bookworm-slim
            cp --recursive /mnt/checkout/tools /srv; cd /srv
            mkdir --parents target/packages
            tar -cf target/packages/holdfast-{VERSION}-linux-x86_64.tar.gz --use-compress-program 'gzip -1' -C /mnt holdfast
            GITHUB_REF_NAME=v{VERSION} RUNNER_TEMP=/srv/target bash -eo pipefail /mnt/image-step
            rm --recursive target
        """)
        yield guest


@pytest.fixture(scope="module")
def more_programs():
    """What a test file needs in /mnt."""
    return []


def _image_step():
    workflow = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())
    [script] = [step["run"] for step in workflow["jobs"]["build"]["steps"] if "docker build" in step.get("run", "")]
    return script
