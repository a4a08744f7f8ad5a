"""Builds doctors with one bug each, from a copy of the sources. A test must fail with each."""

import shutil
import subprocess

import pytest
from servers import repository_root, target_directory
from servers.network import online

from . import test_races as races
from .archives import Archive, Place

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.online]

# The test, the file, and the text to replace there.
MUTANTS = {
    "no read-back": (
        races.test_a_file_that_does_not_read_back_trims_nothing,
        "inputs/journal/chain.rs",
        "stored)?;\n        let read_back = self.close(self.load(number)?)",
        "stored.clone())?; let read_back = File::decode(number, &*stored, Vec::new()).unwrap().summary",
    ),
    "create overwrites": (
        races.test_a_late_run_replaces_no_file,
        "inputs/journal/chain.rs",
        "create(&self.name(number), stored)",
        "put(&self.name(number), &mut &*stored, 0)",
    ),
    "the script ignores the old mark": (
        races.test_a_late_run_does_not_move_the_mark_back,
        "ops/journal/mark.lua",
        "current ~= old_name",
        "false",
    ),
}


@pytest.fixture(scope="module")
def sources():
    sources = target_directory().resolve() / "journal-mutants" / "sources"
    shutil.rmtree(sources, ignore_errors=True)
    ignored = shutil.ignore_patterns(".git", "target", sources.parents[1].name)
    # New modification times, so that cargo does not keep the last mutant of an earlier run.
    return shutil.copytree(repository_root(), sources, symlinks=True, ignore=ignored, copy_function=shutil.copy)


def build(sources):
    with online():
        subprocess.run(["cargo", "build", "-qp", "holdfast-doctor", "--target-dir", sources.parent], cwd=sources, check=True)
    return sources.parent / "debug" / "holdfast-doctor"


@pytest.fixture(scope="module")
def correct_doctor(sources):
    return shutil.copy(build(sources), sources / "holdfast-doctor")


@pytest.mark.parametrize(("test", "file", "right", "wrong"), MUTANTS.values(), ids=MUTANTS)
def test_a_mutant_is_caught(open_scene, stack, sources, correct_doctor, test, file, right, wrong):
    def archive_with(doctor):
        scene = open_scene(doctor)
        return Archive(scene, Place.S3).use(scene.node())

    test(archive_with(correct_doctor))
    path = sources / "tools" / "doctor" / "src" / file
    original = path.read_text()
    assert original.count(right) == 1, f"{file} no longer has the text to replace"
    stack.callback(path.write_text, original)
    path.write_text(original.replace(right, wrong))
    archive = archive_with(build(sources))
    with pytest.raises(AssertionError) as caught:
        test(archive)
    print(f"caught by: {caught.value}")
