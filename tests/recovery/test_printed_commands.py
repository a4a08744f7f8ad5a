"""Damages the files of Redis servers, and runs the commands that the doctor prints."""


def test_recovery_by_printed_commands(run, doctor):
    run("tools/doctor/recovery/run", doctor)
