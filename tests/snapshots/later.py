"""The way to redis-server 8 and back. Caller: `__main__.py`, when named, as it fetches that server."""

import contents
from checks import client, expect, started
from servers import Server, flavour_of
from servers.later import later_redis
from ways import FILES, only_here, wait


def _fields(link):
    """The deadlines of a hash's fields."""
    fields = sorted(link.hkeys("only:hash"))
    times = link.execute_command("HPEXPIRETIME", "only:hash", "FIELDS", len(fields), *fields)
    return dict(zip(fields, times, strict=True))


def later(flavour, dice):
    """redis-server 8 loads exports for 7.4 and 8 with the deadlines of fields, and what it saves is imported."""
    later_flavour = flavour_of(str(later_redis()))
    with started(flavour, *FILES) as server:
        link = client(server)
        files = server.directory / "files"
        files.mkdir()
        contents.change(link, dice, 4000)
        contents.large(link, 2000)
        only_here(link)
        wanted, deadlines = contents.read(link), _fields(link)
        modules = {place for place in wanted if place[1].startswith((b"only:filter", b"only:series"))}
        wanted = {place: value for place, value in wanted.items() if place not in modules}
        for target, losses in (("7.4", len(modules)), ("8", 0)):
            if target == "8":
                # It would keep them, and Debian builds Redis 8 without their modules.
                link.delete(*(key for _, key in modules))
            link.execute_command("HOLDFAST", "EXPORT", f"{target}.rdb", "TARGET", target, "ALLOWLOSS")
            facts = wait(link)
            expect((facts["export_last_status"], facts["export_last_losses_count"]), ("ok", losses), f"for {target}")
            saved = _loaded(later_flavour, server.directory / f"redis-{target}", files / f"{target}.rdb", wanted, deadlines)
            _back(flavour, saved, wanted, deadlines)


def _loaded(flavour, directory, path, wanted, deadlines):
    """redis-server 8 holds these contents and deadlines; the file that it saves."""
    directory.mkdir()
    path.rename(directory / "dump.rdb")
    other = Server(flavour, mode="volatile", directory=directory).start()
    try:
        link = client(other)
        contents.compare(contents.read(link), wanted)
        expect(_fields(link), deadlines, f"deadlines of fields in {path.name}")
        link.save()
    finally:
        other.kill()
    return directory / "dump.rdb"


def _back(flavour, saved, wanted, deadlines):
    """A node that is given what redis-server 8 has saved."""
    with started(flavour, *FILES) as server:
        link = client(server)
        files = server.directory / "files"
        files.mkdir()
        saved.rename(files / "saved.rdb")
        link.execute_command("HOLDFAST", "IMPORT", "saved.rdb")
        expect(wait(link)["import_last_status"], "ok", "the import")
        contents.compare(contents.read(link), wanted)
        expect(_fields(link), deadlines, "deadlines of fields that were imported")
