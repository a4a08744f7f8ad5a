"""A command that has not done all that it was asked for does not exit with 0."""

from recovery import doctor
from servers.group import STABLE

from .scene import mark_time


def test_a_stopped_member_gives_neither_a_current_backup_nor_a_later_moment(start_group, files):
    cluster = start_group(*STABLE)
    leader, stopped = cluster.leader(), cluster.followers()[0]
    leader.call("SET", "balance", 100)
    doctor.run("backup", leader.directory, "--to", files / "current")
    stopped.stop()
    leader.call("SET", "balance", 70)
    assert "NOT DONE: the node is not running" in doctor.run("backup", stopped.directory, "--to", files / "stale", status=1).stderr
    assert "may lack writes" in doctor.run("restore", stopped.directory, "--to-time", mark_time(), status=1).stderr


def test_a_backup_inside_the_data_directory_is_refused_before_it_is_written(scene, client, files):
    client.set("a", 1)
    (files / "link").symlink_to(scene.directory)
    for location in (files / "link/backup", files / "link/new/backup"):
        assert "inside the data directory" in doctor.run("backup", scene.directory, "--to", location, status=4).stderr
    assert not (files / "link/backup").exists()
    assert not (files / "link/new").exists()


def test_a_listing_fails_if_it_asks_for_more_than_the_history_has(scene, client):
    early = mark_time()
    client.set("a", 1)
    doctor.run("history", scene.directory, "--since", early)
    client.execute_command("HOLDFAST", "HISTORY", "PURGE")
    late = mark_time()
    client.set("a", 2)
    assert "does not reach back" in doctor.run("history", scene.directory, "--since", early, status=1).stderr
    doctor.run("history", scene.directory, "--since", late)
    doctor.run("history", scene.directory)
