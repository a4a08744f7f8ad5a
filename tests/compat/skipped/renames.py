"""Commands under other names, and under none. Caller: `__main__.py`."""

from place import error_of, expect, expect_like, raw


def a_renamed_command_is_known_by_its_new_name_only(place):
    """To clients, transactions and scripts; what it has written is there after a crash."""
    with place.server("--rename-command", "FLUSHALL", "", "--rename-command", "APPEND", "more") as (server, link):
        expect(link.execute_command("MORE", "k", "a"), 1, "the new name")
        expect(link.pipeline().execute_command("more", "k", "b").execute(), [2], "in a transaction")
        expect(link.eval("return redis.call('more', 'k', 'c')", 0), 3, "in a script")
        for words in (["flushall"], ["APPEND", "k", "x"], [""]):
            expect_like(error_of(link, "EVAL", "return redis.call(unpack(ARGV))", 0, *words), "*Unknown Redis command*", "a script")
        expect_like(error_of(link, "FLUSHALL"), "unknown command*", "a command without a name")
        answer = raw(server, b"MULTI\r\nAPPEND k x\r\nEXEC\r\nQUIT\r\n")
        expect_like(answer, "*unknown command*EXECABORT*", "the old name, inline")
        server.kill()
        expect(place.client(server.start()).get("k"), "abc", "after a crash")


TESTS = [a_renamed_command_is_known_by_its_new_name_only]
