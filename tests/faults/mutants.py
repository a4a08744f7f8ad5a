"""Builds with a fault of their own (`wal/src/mutants.rs`): the proofs must find each, or they prove nothing.

Caller: `__main__.py --mutant`. A run is the scenario that aims at the fault, and then random faults. Only `Wrong` convicts.
"""

import pathlib

import promises
from failures import Wrong
from network import ToolMissing
from runs import FAST_SECONDS, Run, scenario_findings

_RUNS_MAX = 10
# The other mutants need faults at moments that only the simulation can choose.
AIMED_AT = {
    "no-fsync": promises.what_was_acknowledged_outlives_the_power_of_all,
    "no-directory-fsync": promises.what_was_acknowledged_outlives_the_power_of_all,
    "acknowledged-early": promises.a_write_that_only_the_leader_has_is_not_acknowledged,
    "reads-without-lease": promises.a_leader_that_wakes_answers_no_read_from_before_its_sleep,
    "vote-not-persisted": promises.a_vote_outlives_the_power,
    "checksums-ignored": promises.a_torn_write_is_whole_or_gone,
    "fsync-errors-ignored": promises.a_write_whose_syncs_fail_is_not_acknowledged,
}


def convict(options):
    """Tries the mutants that were asked for and prints the verdicts; returns whether all are convicted."""
    if b"HOLDFAST_MUTANT" not in pathlib.Path(options.server).read_bytes():
        raise ToolMissing("a server that was built with --features mutants")
    names = list(AIMED_AT) if options.mutant == "all" else [options.mutant]
    verdicts = {name: conviction(_findings(options, name)) for name in names}
    for name, verdict in verdicts.items():
        print(f"mutant {name}: {verdict or f'NOT CONVICTED in {_RUNS_MAX} runs'}")
    return all(verdicts.values())


def conviction(trials):
    """The first thing that is wrong, in one line, from pairs of a trial's name and its findings; None if nothing is."""
    for where, findings in trials:
        for finding in findings:
            if isinstance(finding, Wrong):
                return f"convicted in {where}: {str(finding).splitlines()[0]}"
    return None


def _findings(options, name):
    for number in range(_RUNS_MAX):
        print(f"mutant {name}, run {number + 1}", flush=True)
        if name in AIMED_AT and not options.without_scenarios:
            yield f"run {number + 1}, by its scenario", scenario_findings(options, AIMED_AT[name], name)
        run = Run(options, options.seed + number, options.seconds or FAST_SECONDS, name)
        run.passes()
        yield f"run {number + 1}, by random faults of seed {run.seed}", run.findings
