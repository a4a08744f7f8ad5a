"""Builds doctors with one bug each, from a copy of the sources. A check must fail with each."""

import shutil
import subprocess

import races
from archives import Place
from harness import Failure
from servers import repository_root, target_directory

# The check, the file, and the text to replace there.
MUTANTS = {
    "no read-back": (
        races.a_file_that_does_not_read_back_trims_nothing,
        "inputs/journal/chain.rs",
        "stored)?;\n        let read_back = self.close(self.load(number)?)",
        "stored.clone())?; let read_back = File::decode(number, &*stored, Vec::new()).unwrap().summary",
    ),
    "create overwrites": (
        races.a_late_run_replaces_no_file,
        "inputs/journal/chain.rs",
        "create(&self.name(number), stored)",
        "put(&self.name(number), &mut &*stored, 0)",
    ),
    "the script ignores the old mark": (
        races.a_late_run_does_not_move_the_mark_back,
        "ops/journal/mark.lua",
        "current ~= old_name",
        "false",
    ),
}


def convict_all(run):
    target = target_directory().resolve() / "journal-mutants"
    sources = target / "sources"
    shutil.rmtree(sources, ignore_errors=True)
    ignored = shutil.ignore_patterns(".git", "target", target.parent.name)
    # New modification times, so that cargo does not keep the last mutant of an earlier run.
    shutil.copytree(repository_root(), sources, symlinks=True, ignore=ignored, copy_function=shutil.copy)

    def build():
        subprocess.run(["cargo", "build", "-qp", "holdfast-doctor", "--target-dir", target], cwd=sources, check=True)
        return target / "debug" / "holdfast-doctor"

    for check, *_ in MUTANTS.values():
        run(build(), check, Place.S3)
    for name, (check, file, right, wrong) in MUTANTS.items():
        path = sources / "tools" / "doctor" / "src" / file
        original = path.read_text()
        assert original.count(right) == 1, f"{file} no longer has the text for the mutant {name!r}"
        path.write_text(original.replace(right, wrong))
        try:
            run(build(), check, Place.S3)
        except (AssertionError, Failure) as failure:
            print(f"found  {name}: {failure}", flush=True)
        else:
            raise Failure(f"the mutant {name!r} has survived")
        path.write_text(original)
