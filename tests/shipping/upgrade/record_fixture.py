"""Records the data directories of a new three-node cluster, as the fixture of a format level.

    cd tests && python3 -m shipping.upgrade.record_fixture SERVER fixtures/level-N

Run it once for each level. Needs the `zstd` program. `tests/release/stored_data.rs` opens the result.
"""

import json
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Container
from pathlib import Path

from .members import IDS, Cluster

# Commands with the replies that every node must give. A map may have more fields than these.
READS = [
    (["SHARD", "STATUS"], {"shard": 1, "mode": "open"}),
    (["CONFIG", "GET", "maxmemory-policy"], {"maxmemory-policy": "volatile-ttl"}),
    (["CONFIG", "GET", "set-max-intset-entries"], {"set-max-intset-entries": "7"}),
    (["CONFIG", "GET", "holdfast-json-depth-max"], {"holdfast-json-depth-max": "64"}),
    (["CONFIG", "GET", "holdfast-ledger-id-seconds"], {"holdfast-ledger-id-seconds": "2000000000"}),
    (["CONFIG", "GET", "holdfast-maxmemory-users"], {"holdfast-maxmemory-users": "saved-user 80% logged-user 2gb"}),
    (["DBSIZE"], 42),
    (["SMEMBERS", "uploaded"], ["x", "y", "z"]),
    (["FT.TAGVALS", "saved:index", "weight"], ["texts"]),
    (["FT.TAGVALS", "logged:index", "weight"], ["texts"]),
    (["MGET", "in-snapshot", "in-both"], ["one", "2"]),
    (["LRANGE", "in-log", "0", "-1"], ["a", "b"]),
]
CONTINUATION = [(["INCR", "in-both"], 3)]

# Entry ids of the year 2100, so that their idempotent ids never expire.
FAR = 4_102_444_800_000
# The fixture's `holdfast-ledger-id-seconds` keeps it for decades.
UUID = "01890000-0000-7000-8000-000000000000"
# Not in the standard spelling.
HOLD_ID = "C0FFEE0000004000800000000000000A"
# A hash that looks like a UUIDv7 of the far future.
HASH = "c0ffee00-0000-7000-8000-000000000000"
ULID, ULID_AS_UUID = "60ZZQ00000800800000000000B", "c0ffee00-0000-4000-8000-00000000000b"
MIXED_CASE_REF = "Decaff00-0000-4000-8000-00000000000c"
# Every effect of levels 3 to 5 and 10, except for uploads and checks. They run twice, with `@` as `saved` before the snapshot and as `logged` after it.
NEWER_WRITES = f"""
CHANGES CREATE @:changes PREFIX @:doc PREFIX @:later OPS put,del VALUES BOTH MAXLEN 5
XGROUP CREATE @:changes mirror 0
INCRBYDECIMAL @:amount 100000000000000000000.50
INCRBYDECIMAL @:amount -0.5
HINCRBYDECIMAL @:amounts f -0.001
JSON.SET @:doc $ {{"z":[1,2.0,3,4,5,6],"a":"text","gone":null,"n":1}}
JSON.SET @:doc $.new true
FT.CREATE @:index ON JSON PREFIX 1 @:doc STOPWORDS 1 x SCHEMA $.new AS new TAG $.a AS a TEXT WEIGHT 2 $.n NUMERIC
FT.CREATE @:vectors PREFIX 1 @:vector SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC COSINE
FT.ALTER @:index SCHEMA ADD $.a AS weight TAG
FT.CREATE @:dropped SCHEMA f TAG
FT.DROPINDEX @:dropped
JSON.MERGE @:doc $ {{"m":{{"k":1e100}}}}
JSON.DEL @:doc $.gone
JSON.DEL @:doc $.z[2,4]
JSON.STRAPPEND @:doc $.a "s"
JSON.ARRAPPEND @:doc $.z 7 8
JSON.ARRINSERT @:doc $.z 0 -1 0
JSON.ARRPOP @:doc $.z
JSON.ARRTRIM @:doc $.z 1 4
JSON.NUMINCRBY @:doc $.n 0.5
XADD @:producers 1-1 old 1
XCFGSET @:producers IDMP-DURATION 600 IDMP-MAXSIZE 7
XIDMPRECORD @:producers p expired 1-1
XCFGSET @:producers IDMP-EXPIRE 1
XADD @:producers {FAR}-0 first 1
XADD @:producers IDMP p kept * f 1
XADD @:producers IDMP p kept * f 1
XADD @:producers IDMPAUTO q * f 2
XADD @:producers IDMP p forgotten * f 3
XCFGSET @:producers IDMP-FORGET p forgotten
XADD @:groups 1-1 f 1
XADD @:groups 2-1 f 2
XADD @:groups 3-1 f 3
XADD @:groups 4-1 f 4
XADD @:groups 5-1 f 5
XGROUP CREATE @:groups g 0
XREADGROUP GROUP g reader STREAMS @:groups >
XACK @:groups g 2-1
XTRIM @:groups MAXLEN 2 ACKED
XNACK @:groups g FAIL IDS 1 4-1
XNACK @:groups g FATAL IDS 1 3-1
XREADGROUP GROUP g reader STREAMS @:groups 0
SADDEX @:members PXAT {FAR} MEMBERS 3 a b c
SPEXPIREAT @:members {FAR + 1} MEMBERS 1 b
SPERSIST @:members MEMBERS 1 c
BLESS SET @:members NO-EVICT
BLESS SET @:amount NO-EVICT
BLESS CLEAR @:amount NO-EVICT
ACL SETUSER @-user on nopass ~* +@json +saddex +xnack +ft.aggregate +incrbydecimal db=0,2
ACL SETUSER @-teller on nopass ~* +@transaction -assert (~account:* +atomic)
ACL SETUSER @-shop on nopass ~wallet +@ledger -ledger.set
ACL SETUSER @-keeper on nopass ~wallet +ledger.drop +ledger.restore +ledger.volume +ledger.writeoff +ledger.reverse +ledger.find +ledger.entries
"""
LEDGER_WRITES = f"""
LEDGER.OPEN @:wallet bank EUR DECIMALS 3 OVERDRAFT UNLIMITED
LEDGER.OPEN @:wallet ann EUR
LEDGER.OPEN @:wallet bob EUR
LEDGER.SET @:wallet bob OVERDRAFT 5
LEDGER.TRANSFER @:wallet {UUID} bank ann 100 AND ann bob 0.125 MEMO deposit
EVAL redis.pcall('LEDGER.TRANSFER',KEYS[1],'order','ann','bob','500') 1 @:wallet
LEDGER.HOLD @:wallet {ULID} bank bob 4
LEDGER.TRANSFER @:wallet {HASH} bank bob 1 AGAINST {ULID_AS_UUID} REF {MIXED_CASE_REF}
LEDGER.CAPTURE @:wallet {ULID_AS_UUID}
LEDGER.REVERSE @:wallet returned-ulid {ULID_AS_UUID}
LEDGER.HOLD @:wallet hotel ann bob 20
LEDGER.CAPTURE @:wallet hotel 15
LEDGER.HOLD @:wallet returned ann bob 1
LEDGER.VOID @:wallet returned
LEDGER.HOLD @:wallet card ann bob 10 EX 2000000000
LEDGER.HOLD @:wallet brief ann bob 2 PX 1
LEDGER.HOLD @:wallet {HOLD_ID} ann bob 3E-1
LEDGER.VOID @:wallet unseen
LEDGER.OPEN @:wallet eve EUR
LEDGER.SET @:wallet eve CLOSED YES
LEDGER.TRANSFER @:wallet sale bank bob 9 AND bob bank 1 REF order-1 DATE 2026-12-31
LEDGER.REVERSE @:wallet refund sale AMOUNTS 2 4 0 FORCE
LEDGER.HOLD @:wallet parcels bank bob 8 REF order-1
LEDGER.TRANSFER @:wallet parcel bank bob 3 AGAINST parcels
LEDGER.HOLD @:wallet rest bank bob 2
LEDGER.TRANSFER @:wallet part bank bob 1 AGAINST rest
LEDGER.CAPTURE @:wallet rest 0
LEDGER.ALLOW @:wallet app ann b* FORCE
LEDGER.SEAL @:wallet 2025-12-31
LEDGER.HOLD @:wallet dated bank bob 1
LEDGER.CAPTURE @:wallet dated DATE 2026-01-01
"""
# Their replies contain times, so they are recorded from the leader.
NEWER_READS = f"""
JSON.GET @:doc
GET @:amount
HGET @:amounts f
SPEXPIRETIME @:members MEMBERS 3 a b c
BLESS GET @:members
BLESS GET @:amount
XRANGE @:changes - +
FT._LIST
FT.SEARCH @:index tex*|@new:{{true}} NOCONTENT
FT.SEARCH @:vectors *
XINFO STREAM @:producers FULL
XINFO STREAM @:groups FULL
ACL GETUSER @-user
ACL GETUSER @-teller
ACL GETUSER @-shop
ACL GETUSER @-keeper
XRANGE hf-ledger:{{@:wallet}}:journal - +
LEDGER.ACCOUNT @:wallet ann
LEDGER.ACCOUNT @:wallet bob
LEDGER.STATEMENT @:wallet ann
LEDGER.GET @:wallet {UUID}
LEDGER.GET @:wallet order
LEDGER.GET @:wallet hotel
LEDGER.GET @:wallet returned
LEDGER.GET @:wallet card
LEDGER.GET @:wallet brief
LEDGER.GET @:wallet {HOLD_ID.lower()}
LEDGER.GET @:wallet unseen
LEDGER.GET @:wallet sale
LEDGER.GET @:wallet refund
LEDGER.GET @:wallet parcels
LEDGER.GET @:wallet rest
LEDGER.ACCOUNT @:wallet eve
LEDGER.ROUTES @:wallet
LEDGER.HOLDS @:wallet bob
LEDGER.GET @:wallet dated
LEDGER.FIND @:wallet order-1
LEDGER.GET @:wallet {HASH}
LEDGER.GET @:wallet {ULID_AS_UUID}
LEDGER.FIND @:wallet {MIXED_CASE_REF.upper()}
"""
NEWER_CONTINUATION = [
    ("XTRIM @:changes MAXLEN 0", 5),
    ("INCR @:later", 1),
    ("XLEN @:changes", 1),
    ("XADD @:producers IDMP p kept * f 1", f"{FAR}-1"),
    ("XADD @:producers IDMPAUTO q * f 2", f"{FAR}-2"),
    ("XADD @:producers IDMP p forgotten * f 3", f"{FAR}-4"),
]
RESEND = "EVAL redis.call('LEDGER.TRANSFER',KEYS[1],unpack(ARGV)) 1 @:wallet"
LEDGER_CONTINUATION = [
    (f"{RESEND} {UUID} bank ann 100 AND ann bob 0.125 MEMO deposit", None),
    ("EVAL redis.call('LEDGER.CAPTURE',KEYS[1],'card','4') 1 @:wallet", None),
    (f"{RESEND} {HASH} bank bob 1 AGAINST {ULID} REF {MIXED_CASE_REF.lower()}", None),
    ("LEDGER.BALANCE @:wallet ann", "80.875"),
]
LARGE_VALUES = """
for number = 1, 300 do
    local text = number .. string.rep('x', 1000)
    redis.call('APPEND', 'large:string', text)
    redis.call('RPUSH', 'large:list', text)
    redis.call('SADD', 'large:set', text)
    redis.call('HSET', 'large:hash', number, text)
    redis.call('ZADD', 'large:zset', number % 7, text)
    redis.call('XADD', 'large:stream', number, 'field', text)
end
"""
LOCAL_FIELDS = ("seen-time", "radix-tree-keys", "radix-tree-nodes")
PREFIXES = ("saved", "logged")


def commands(lines: str, prefix: str) -> list[list[str]]:
    """The words of each line. A leading `@` of a word or of a hash tag stands for `prefix`."""
    return [re.sub(r"(?<=[ {])@", prefix, line).split() for line in lines.strip().splitlines()]


def replicated_part(reply: object, local: Container[str]) -> object:
    """A reply without the `local` fields, which may differ between nodes or versions."""
    if isinstance(reply, dict):
        return {name: replicated_part(value, local) for name, value in reply.items() if name not in local}
    return [replicated_part(item, local) for item in reply] if isinstance(reply, list) else reply


def write(cluster, server):
    """Writes through a follower, so that the log has receipts, before and after a snapshot."""
    cluster.transfer(1)
    follower = cluster.client(2)
    follower("HOLDFAST", "HISTORY", "PURGE")
    with socket.create_server(("127.0.0.1", 0)) as silent_primary:
        follower("REPLICAOF", *silent_primary.getsockname())
        follower("REPLICAOF", "NO", "ONE")
    follower("CONFIG", "SET", "maxmemory-policy", "volatile-ttl")
    follower("CONFIG", "SET", "holdfast-ledger-id-seconds", 2_000_000_000)
    follower("CONFIG", "SET", "holdfast-ledger-journal-bytes", "1kb")
    follower("SET", "in-snapshot", "one")
    follower("INCR", "in-both")
    for command in commands(NEWER_WRITES, "saved") + commands(LEDGER_WRITES, "saved"):
        follower(*command)
    # A new leader with this marker records a recovery in the change rules, as after `--force-new-cluster`.
    cluster.stop(3)
    (cluster.directory(3) / "rewound").touch()
    cluster.start(3, server)
    cluster.wait_until_current(3)
    for node in (3, 1):
        cluster.transfer(node)
        cluster.wait_until_current(node)
    assert cluster.client(1).info()["changes_recovered_at_ms"] != "0"
    follower("CONFIG", "SET", "holdfast-json-depth-max", "64")
    follower("SCRIPT", "FLUSH")
    # One upload ends after the snapshot. The failover drops the other.
    pieces, uploader = [], cluster.client(1)
    for member in "xyz":
        follower("SADD", "uploaded", member)
        pieces.append(follower("DUMP", "uploaded"))
        follower("DEL", "uploaded")
    for step, piece in zip(("BEGIN", "ADD"), pieces[:2], strict=True):
        follower("RESTORE", "uploaded", 0, piece, "PIECES", step, 1)
    uploader("RESTORE", "abandoned", 0, pieces[0], "PIECES", "BEGIN", 2)
    follower("SHARD", "INIT")
    follower("SHARD", "MODE", "STRICT")
    # The snapshots have a shared password, and the log removes it.
    admins = [cluster.client(node) for node in IDS]
    for admin in admins:
        admin("CONFIG", "SET", "requirepass", "shared")
    for admin in admins:
        admin("READONLY", "LINEARIZABLE")
        admin("EXISTS", "absent")
        admin("SAVE")
    for admin in admins:
        admin("CONFIG", "SET", "requirepass", "")
    follower("SHARD", "MODE", "OPEN")
    cluster.wait_until_current(2)
    follower("CONFIG", "SET", "set-max-intset-entries", "7")
    follower("CONFIG", "SET", "holdfast-maxmemory-users", "saved-user 80% logged-user 2gb")
    follower("RESTORE", "uploaded", 0, pieces[2], "PIECES", "ADD", 1)
    follower("RESTORE", "uploaded", 0, 3, "PIECES", "END", 1)
    follower("SCRIPT", "FLUSH")
    follower("RPUSH", "in-log", "a", "b")
    for command in commands(NEWER_WRITES, "logged") + commands(LEDGER_WRITES, "logged"):
        follower(*command)
    # Each second with a write has a consistency check. They must begin and end within values of each type.
    follower("EVAL", LARGE_VALUES, 0)
    for _ in range(20):
        follower("SET", "in-snapshot", "one")
        time.sleep(1)
    # Each ledger's oldest volume becomes a gap, and the leader or LEDGER.VOLUME takes it back.
    for ledger in ("saved:wallet", "logged:wallet"):
        member = follower("ZRANGE", f"hf-ledger:{{{ledger}}}:volumes", 0, 0)[0].encode("latin-1")
        volume = next(it for it in cluster.directory(1).glob("volumes/*.vol") if it.read_bytes()[8:56] == member)
        assert follower("LEDGER.WRITEOFF", ledger, volume.stem) == 1
        follower("LEDGER.VOLUME", ledger, volume.read_bytes().decode("latin-1"))
    # A failover with a command in flight makes the follower resolve its connection.
    follower.socket.sendall(b"BLPOP absent 0\r\n")
    cluster.kill(1)
    cluster.start(1, server)
    cluster.wait_until_current(2)
    cluster.client(2)("INCR", "in-both")
    for node in IDS:
        cluster.wait_until_current(node)


def pack(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    packed = subprocess.run(["zstd", "-19"], input=content, capture_output=True, check=True).stdout
    path.with_name(f"{path.name}.zst").write_bytes(packed)


def main():
    server, output = sys.argv[1], Path(sys.argv[2])
    output.mkdir()
    with tempfile.TemporaryDirectory() as scratch:
        with Cluster(Path(scratch) / "cluster") as cluster:
            cluster.start_all([server] * len(IDS))
            write(cluster, server)
            client = cluster.client(2)
            asked = [words for prefix in PREFIXES for words in commands(NEWER_READS, prefix)]
            reads = [(words, replicated_part(client(*words), LOCAL_FIELDS)) for words in asked]
            reads.append((["RAFT", "STATUS"], {"level": int(client.info()["raft_format_level_max"])}))
        segments = cluster.directory(1).glob("wal/*.seg")
        assert any(b"LEDGER.BOOK" in segment.read_bytes() for segment in segments)
        # The members have recorded their configurations before their snapshots.
        snapshots = [path.read_bytes() for path in cluster.directory(1).glob("**/*.rdb")]
        assert any(b"hf-configured" in snapshot for snapshot in snapshots)
        for node in IDS:
            for path, content in cluster.files(node).items():
                # That file names this machine.
                if path.name != "node-addresses":
                    pack(output / path.relative_to(cluster.folder), content)
    lines = NEWER_CONTINUATION + LEDGER_CONTINUATION
    writes = [(commands(line, prefix)[0], reply) for prefix in PREFIXES for line, reply in lines]
    for name, pairs in (("reads.jsonl", READS + reads), ("continuation.jsonl", CONTINUATION + writes)):
        pack(output / name, "".join(f"{json.dumps(pair)}\n" for pair in pairs).encode())


if __name__ == "__main__":
    main()
