"""The write commands and options that Redis 8.8 and Valkey 9.1 have and Redis 7.0 lacks.

`@` stands for a key prefix, so that one server can run a workload several times. `<digest>` is the
digest of the value `one`.
"""

from servers.resp3 import Client

FAR_MS = 4_102_444_800_000
FAR_SECONDS = FAR_MS // 1000

COMMON = f"""
SET @if one
SET @if two IFEQ one
SET @if never IFEQ one
SET @if three IFEQ two GET EX 90000
SET @if four IFEQ three KEEPTTL
SET @if-absent never IFEQ one
MSETEX 2 @m1 a @m2 b EX 90000
MSETEX 2 @m2 c @m3 d NX PX 90000000
MSETEX 2 @m1 e @m2 f XX KEEPTTL
MSETEX 1 @m4 g EXAT {FAR_SECONDS}
MSETEX 1 @m5 h PXAT {FAR_MS}
MSETEX 1 @m6 i
MSETEX 1 @m6 gone PXAT 1
HSET @hash a 1 b 2 c 3 d 4 e 5 f 6
HEXPIRE @hash 90000 NX FIELDS 2 a b
HPEXPIREAT @hash {FAR_MS} GT FIELDS 2 a c
HPERSIST @hash FIELDS 1 b
HGETEX @hash PX 90000000 FIELDS 1 d
HGETEX @hash PXAT 1 FIELDS 1 e
HGETDEL @hash FIELDS 1 f
HSETEX @hash FNX EX 90000 FIELDS 2 g 7 h 8
HSETEX @hash FXX KEEPTTL FIELDS 1 g 9
HINCRBYFLOAT @hash g 0.5
ZADD @z1 0.1 a 2 b 3 c
ZADD @z2 1e17 b 5 c 6 d
RPUSH @list a b c
SADD @set a b c
XADD @plain 1-1 a 1
XADD @plain 2-1 a 2
XADD @plain 3-1 a 3
XGROUP CREATE @plain g 0
XREADGROUP GROUP g reader COUNT 2 STREAMS @plain >
XGROUP CREATECONSUMER @plain g idle
XDEL @plain 3-1
SELECT 3
SET @other one
MULTI
SET @other two IFEQ one
MSETEX 1 @other-timed a EX 90000
EXEC
SELECT 0
"""


def _read_stream(key: str) -> str:
    """A stream of six entries. One group has read five and acknowledged two, the other has read four."""
    entries = "".join(f"XADD {key} {number}-1 n {number}\n" for number in range(1, 7))
    return f"""{entries}
    XGROUP CREATE {key} g1 0
    XGROUP CREATE {key} g2 0
    XREADGROUP GROUP g1 c1 COUNT 5 STREAMS {key} >
    XREADGROUP GROUP g2 c2 COUNT 4 STREAMS {key} >
    XACK {key} g1 1-1 2-1
    XACK {key} g2 1-1
    """


def _reference_policies() -> str:
    commands = {
        "add": "XADD {key} {policy} MAXLEN 3 7-1 n 7",
        "trim": "XTRIM {key} MINID 4 {policy}",
        "approximate": "XTRIM {key} MAXLEN ~ 0 LIMIT 1000 {policy}",
        "delete": "XDELEX {key} {policy} IDS 4 1-1 2-1 3-1 9-9",
        "acknowledge": "XACKDEL {key} g2 {policy} IDS 3 2-1 3-1 6-1",
    }
    lines = ""
    for name, command in commands.items():
        for policy in ("KEEPREF", "DELREF", "ACKED"):
            key = f"@{name}-{policy}"
            lines += f"{_read_stream(key)}{command.format(key=key, policy=policy)}\n"
    return lines


REDIS_8 = f"""{COMMON}
XREADGROUP GROUP g empty-handed STREAMS @plain >
SET @ne one
SET @ne never IFNE one
SET @ne two IFNE other PX 90000000
SET @ne-absent one IFNE other
SET @deq one
SET @deq never IFDNE <digest>
SET @deq two IFDEQ <digest>
SET @deq three IFDNE <digest>
MSET @d1 one @d2 one @d3 one @d4 two @d5 one @d6 one
DELEX @d1 IFEQ one
DELEX @d2 IFNE two
DELEX @d3 IFDEQ <digest>
DELEX @d4 IFDNE <digest>
DELEX @d5
DELEX @d6 IFEQ other
INCREX @count
INCREX @count BYINT 5 EX 90000
INCREX @count BYINT 1 PXAT {FAR_MS} ENX
INCREX @count BYINT 100 UBOUND 50 SATURATE
INCREX @count BYINT -100 LBOUND 0
INCREX @float BYFLOAT 0.1 EXAT {FAR_SECONDS}
INCREX @float BYFLOAT 0.2 PERSIST
MSET @b1 abcd @b2 ace @b3 zy
BITOP DIFF @diff @b1 @b2 @b3
BITOP DIFF1 @diff1 @b1 @b2 @b3
BITOP ANDOR @andor @b1 @b2 @b3
BITOP ONE @one @b1 @b2 @b3
HSET @late a 1 b 2
HEXPIRE @late 90000 FIELDS 1 a NX
HGETEX @late FIELDS 1 b EX 90000
HSETEX @late FIELDS 1 c 3 PXAT {FAR_MS}
ZUNIONSTORE @union 2 @z1 @z2 AGGREGATE COUNT
ZINTERSTORE @inter 2 @z1 @z2 WEIGHTS 2 3 AGGREGATE COUNT
{_reference_policies()}
{_read_stream("@nack")}
XNACK @nack g1 SILENT IDS 1 4-1
XNACK @nack g1 FAIL IDS 1 3-1
XNACK @nack g2 FATAL IDS 1 2-1
XNACK @nack g2 FAIL IDS 1 3-1 RETRYCOUNT 7
XNACK @nack g2 FAIL IDS 1 6-1 FORCE
{_read_stream("@claim")}
XNACK @claim g1 FAIL IDS 2 5-1 4-1
XREADGROUP GROUP g1 taker COUNT 1 CLAIM 90000000 STREAMS @claim >
XREADGROUP GROUP g2 taker CLAIM 0 STREAMS @claim >
XADD @idmp 1-1 a 0
XCFGSET @idmp IDMP-DURATION 86400 IDMP-MAXSIZE 2
XADD @idmp IDMP p1 i1 * a 1
XADD @idmp IDMP p1 i2 * a 2
XADD @idmp IDMP p1 i3 * a 3
XADD @idmp IDMPAUTO p2 * a 4
XADD @recorded {FAR_MS}-1 a 0
XIDMPRECORD @recorded p3 i1 {FAR_MS}-1
COPY @idmp @idmp-copy
COPY @nack @nack-copy
EVAL return(redis.call('XACKDEL',KEYS[1],'g1','DELREF','IDS',1,'5-1')) 1 @nack-copy
"""

# Repeated additions: a server that has the producers' state answers with the ids of the first ones.
REPEATED_ADDITIONS = """
XADD @idmp IDMP p1 i3 * a 3
XADD @idmp IDMPAUTO p2 * a 4
XADD @recorded IDMP p3 i1 * a 0
"""

VALKEY_9 = f"""{COMMON}
MSET @d1 one @d2 one
DELIFEQ @d1 one
DELIFEQ @d2 other
HSETEX @new NX EX 90000 FIELDS 1 a 1
HSETEX @new NX FIELDS 1 b never
HSETEX @new XX FNX PXAT {FAR_MS} FIELDS 1 c 3
HSETEX @absent XX FIELDS 1 a never
GEOADD @places 1 1 inside 0.5 1.5 near 9 9 outside
GEOSEARCHSTORE @found @places BYPOLYGON 4 0 0 0 2 2 2 2 0
"""

DIGEST_OF_ONE = "<digest>"


def run(client: Client, workload: str, prefix: str) -> list[object]:
    """Runs every line of a workload, and returns the replies. An error raises `ReplyError`."""
    if DIGEST_OF_ONE in workload:
        client("SET", f"{prefix}digested", "one")
        workload = workload.replace(DIGEST_OF_ONE, client("DIGEST", f"{prefix}digested"))
    lines = workload.replace("@", prefix).splitlines()
    return [client(*line.split()) for line in lines if line.strip()]
