"""Templates of the commands and options that came after Redis 7.0, with odd and wrong arguments.

`grammar.py` explains the notation. Caller: `__main__.py`.
"""

from collections.abc import Container

import grammar
import peers

_EXPIRY = "EX <ttl>|PX <ttlms>|EXAT <at>|PXAT <atms>"
_FIELDS = "FIELDS (1 <m>|2 <m> <m>|<num> <m> [<m>])"
_PAIRS = "FIELDS (1 <m> <v>|2 <m> <v> <m> <v>|<num> <m> <v>)"
_IDS = "IDS (1 <xid>|2 <xid> <xid>|3 <xid> <xid> <xid>|<num> <xid>)"
_REFERENCES = "(KEEPREF|DELREF|ACKED)"
_MSETEX = f"MSETEX (1 <x> <w>|2 <x> <w> <x> <w>|<num> <x> <w>) [(NX|XX)] [({_EXPIRY}|KEEPTTL)] [(NX|KEEPTTL|EX <ttl>)]"

_CONDITIONS = f"""
SET <x> <w>|SET <x> <w> (IFEQ <w>|IFNE <w>|IFDEQ <hex>|IFDNE <hex>) [GET] [({_EXPIRY}|KEEPTTL)]
SET <x> <w> [(NX|XX|IFEQ <w>|IFDNE <digest>)] (IFEQ <w>|IFNE <w>|IFDEQ <digest>) [(NX|XX)]
DELEX <x> [(IFEQ <w>|IFNE <w>|IFDEQ <digest>|IFDNE <digest>|NOSUCH <w>)]|DIGEST <x>|GET <x>|PTTL <x>|RPUSH <x> a|DEL <x>
{_MSETEX}|SET <x> <n>|SET <x> <f>|INCREX <x>
INCREX <x> [BYINT <n>] [LBOUND <n>] [UBOUND <n>] [SATURATE] [({_EXPIRY}|PERSIST)] [ENX]
INCREX <x> [UBOUND <f>] BYFLOAT <f> [SATURATE] [LBOUND <f>] [({_EXPIRY}|PERSIST)]
INCREX <x> [ENX] [(BYINT <n>|BYFLOAT <f>|PERSIST|SATURATE|LBOUND <n>)] [(BYINT <n>|EX <ttl>|SATURATE|LBOUND <n>)]
BITOP (DIFF|DIFF1|ANDOR|ONE) <x> <x>+|BITCOUNT <x> <i> <i> [(BIT|NIBBLE)]|BITPOS <x> (0|1) <i> [<i> [NIBBLE]]
"""

_FIELD_TTLS = f"""
HSET <x> <m> <v> <m> <v>|HSET <x> <m> <n>|HDEL <x> <m>|HGETALL <x>|HLEN <x>|OBJECT ENCODING <x>|HINCRBY <x> <m> 1
(HEXPIRE <x> <ttl>|HPEXPIRE <x> <ttlms>) [(NX|XX)] {_FIELDS} [(NX|XX)]
(HEXPIREAT <x> <at>|HPEXPIREAT <x> <atms>) [(NX|XX)] {_FIELDS} [(NX|XX)]
(HTTL|HPTTL|HEXPIRETIME|HPEXPIRETIME|HPERSIST|HGETDEL) <x> {_FIELDS}
HGETEX <x> [({_EXPIRY}|PERSIST)] {_FIELDS} [({_EXPIRY}|PERSIST)]
HSETEX <x> [(FNX|FXX)] [({_EXPIRY}|KEEPTTL)] {_PAIRS} [({_EXPIRY}|KEEPTTL|FNX)]|COPY <x> <x> REPLACE|HSCAN <x> -1
"""

_STREAMS = f"""
XADD <x> <next> f <v>|XADD <x> <next> f <v>|XGROUP CREATE <x> <g> 0 MKSTREAM|XREADGROUP GROUP <g> <c> STREAMS <x> >
XADD <x> [{_REFERENCES}] (MAXLEN [(=|~)] <i>|MINID <xid>) [{_REFERENCES}] <next> f <v>
XTRIM <x> [{_REFERENCES}] (MAXLEN [(=|~)] <i>|MINID [(=|~)] <xid>) [LIMIT <i>] [{_REFERENCES}]
XDELEX <x> [{_REFERENCES}] {_IDS} [{_REFERENCES}]|XACKDEL <x> <g> [{_REFERENCES}] {_IDS} [{_REFERENCES}]
XNACK <x> <g> (SILENT|FAIL|FATAL|FAIL|NOSUCH) [FORCE] {_IDS} [RETRYCOUNT <i>] [FORCE]
XREADGROUP GROUP <g> <c> [COUNT <i>] CLAIM (0|0|<ttlms>) [NOACK] STREAMS <x> (>|>|0)|XREAD CLAIM 0 STREAMS <x> 0
XCFGSET <x> [IDMP-DURATION <ttl>] [IDMP-MAXSIZE <i>]|XIDMPRECORD <x> <g> <m> (0-0|0-99|abc|*)
XADD <x> (IDMP <g> <m>|IDMPAUTO <g>) [IDMPAUTO p] <xid> f v|XDEL <x> <xid>|XACK <x> <g> <xid>
XPENDING <x> <g>|XPENDING <x> <g> - + 10 [<c>]|XCLAIM <x> <g> <c> 0 <xid>+ [JUSTID]|XAUTOCLAIM <x> <g> <c> 0 0 [COUNT 2]
XINFO STREAM <x> [FULL]|XINFO GROUPS <x>|XINFO CONSUMERS <x> <g>|XGROUP DELCONSUMER <x> <g> <c>|XREAD STREAMS <x> +
XGROUP SETID <x> <g> (<xid>|$) [ENTRIESREAD <i>]|XREADGROUP GROUP <g> <c> STREAMS <x> 0|COPY <x> <x> REPLACE
"""

_OTHERS = """
ZADD <x> <s> <m> <s> <m>|SADD <x> <m>+|ZRANK <x> <m> WITHSCORE|ZREVRANK <x> <m> (WITHSCORE|NOSUCH)|OBJECT ENCODING <x>
(ZUNION|ZINTER) 2 <x> <x> [WEIGHTS <f> <f>] AGGREGATE COUNT WITHSCORES|RPUSH <x> <v>+|LPOP <x> 2|SET <x> <v>
(ZUNIONSTORE|ZINTERSTORE) <x> 2 <x> <x> [WEIGHTS <f> <f>] AGGREGATE COUNT|LPOS <x> a RANK <n>|SCAN -1|DEL <x>
RENAME <x> <x>|COPY <x> <x> REPLACE|SUNIONSTORE <x> <x>+|SORT <x> ALPHA STORE <x>|SET <x> <v> EXAT 1|DBSIZE
HOTKEYS START METRICS (0|3|1 NOSUCH|2 CPU CPU|abc)|HOTKEYS START METRICS 1 CPU (COUNT 0|COUNT 65|DURATION -1|SAMPLE 0)
HOTKEYS (STOP|RESET|NOSUCH|GET)|CONFIG SET notify-keyspace-events <classes>|CONFIG GET notify-keyspace-events
CLIENT KILL MAXAGE (0|-1|abc|99999)|CLIENT SETINFO (LIB-NAME|LIB-VER|NOSUCH) <g>|WAITAOF (abc 0|0 abc) <waitms>
"""

_OF_VALKEY = """
SET <x> <w>|SET <x> <w> IFEQ <w> [GET] [(EX <ttl>|KEEPTTL)]|DELIFEQ <x> <w>|GET <x>|RPUSH <x> a|DEL <x>
HSETEX <x> [(NX|XX)] [(FNX|FXX)] [(EX 100|KEEPTTL)] FIELDS 1 <m> <v>|HSETEX <x> NX XX FIELDS 1 a b|BITCOUNT <x> <i>
GEOADD <x> <lon> <lat> <place> <lon> <lat> <place>|ZSCAN <x> 0 COUNT 1000 NOSCORES|SSCAN <x> 0 NOSCORES
GEOSEARCH <x> [FROMLONLAT 1 1] BYPOLYGON (3|3|3|<count>) <lon> <lat> <lon> <lat> <lon> <lat> [BYRADIUS 1 km] ASC
GEOSEARCHSTORE <x> <x> BYPOLYGON 4 0 0 40 0 40 40 0 40 [COUNT <count>]|SCRIPT SHOW <m>|BGSAVE (CANCEL|NOSUCH) NOSUCH
COMMANDLOG (GET <i> nosuch|GET abc slow|GET -2 slow|LEN nosuch|RESET nosuch|NOSUCH)|CLIENT IMPORT-SOURCE (ON|OFF|1)
CLIENT (LIST|KILL) (ID|NOT-ID|IDLE|MAXAGE|DB|NOT-DB|FLAGS|NOT-FLAGS|CAPA|TYPE|NOT-TYPE|SKIPME|NOT-USER) ? ID 999999
ACL SETUSER limited (db=|db=x|db=-1|db=1,|db=1,,2|db=99999999999|db=1|alldbs|resetdbs)
"""

_MEMBERS = "MEMBERS (1 <m>|2 <m> <m>|<num> <m> [<m>])"
_OF_REDIS_8_12 = f"""
SADD <x> <m>+|SMEMBERS <x>|SCARD <x>|SMOVE <x> <x> <m>|SUNIONSTORE <x> <x>+|COPY <x> <x> REPLACE|RENAME <x> <x>|DEL <x>
SADDEX <x> [(MNX|MXX)] [({_EXPIRY}|KEEPTTL)] {_MEMBERS} [({_EXPIRY}|KEEPTTL|MNX)]
(SEXPIRE <x> <ttl>|SPEXPIRE <x> <ttlms>|SEXPIREAT <x> <at>|SPEXPIREAT <x> <atms>) [(NX|XX)] {_MEMBERS} [(NX|XX)]
(STTL|SPTTL|SEXPIRETIME|SPEXPIRETIME|SPERSIST) <x> {_MEMBERS}|(SUNIONCARD|SDIFFCARD) (2|2|<num>) <x> <x> [LIMIT <i>]
BLESS (SET|CLEAR) <x> (NO-EVICT|NO-EVICT|NOSUCH)|BLESS GET <x>|SET <x> <v>
"""
_MOVES_OF_REDIS_8_12 = f"""
RPUSH <x> <v>+|LMOVEM <x> <x> (LEFT|RIGHT) (LEFT|RIGHT) [(COUNT|EXACTLY) <i> (OBO|BULK|NOSUCH)]|DEL <x>
ZADD <x> <s> <m> <s> <m>|ZMOVE <x> <x> (MIN|MAX|BYSCORE <s> <s>) [COUNT <i>]|ZMOVEMEMBER <x> <x> [(NX|XX)] {_MEMBERS}
XADD <x> <next> f <v>|XGROUP CREATE <x> <g> 0|XREAD [COUNT <i>] MAXCOUNT <i> STREAMS <x> <x> 0 0
XREADGROUP GROUP <g> <c> [MAXCOUNT <i>] [MAXSIZE <n>] STREAMS <x> (>|0)
"""
_OF_VALKEY_9_2 = """
SADD <x> <m>|SISMEMBER <x> <m> [XX]|ZADD <x> <s> <m>|(ZRANGE|ZREVRANGE) <x> <i> <i> [WITHSCORES] [XX]|DEL <x>
(ZRANGEBYSCORE|ZREVRANGEBYSCORE) <x> <s> <s> [XX]|ZRANGEBYLEX <x> - + [XX]|MOVE <x> (0|1) [REPLACE]
"""

# For a peer of a later release than the usual one, by a command that shows this.
_LATER_GROUPS = {"saddex": (_OF_REDIS_8_12, _MOVES_OF_REDIS_8_12), "phset": (_OF_VALKEY_9_2,)}
_GROUPS = {"redis-8": (_CONDITIONS, _FIELD_TTLS, _STREAMS, _STREAMS, _OTHERS), "valkey-9": (_OF_VALKEY,)}
# The digests of "a" and "17", the first in capitals too, and one of no value.
_DIGESTS = ("e6c632b61e964e1f", "E6C632B61E964E1F", "a24b1d542cede2db", "0123456789abcdef")
_NO_DIGESTS = ("abc", "", "g" * 16)


class NewerGrammar(grammar.Grammar):
    """The templates of one family, so that a round meets the values that it has made."""

    def __init__(self, seed: str, commands: Container[str]) -> None:
        super().__init__([], seed)
        later = [group for name, groups in _LATER_GROUPS.items() if name in commands for group in groups]
        lines = self.random.choice([*_GROUPS[peers.current.name], *later]).strip().splitlines()
        self.templates = [template for line in lines for template in grammar._split(line)]
        self.last_id = 0

    def _draw(self, kind: str) -> str:
        if kind == "w":
            return self.random.choice(("a", "a", "17", "", "z" * 300))
        if kind in ("hex", "digest"):
            # SET with GET takes <hex>: for a malformed digest Redis sends two replies.
            return self.random.choice(_DIGESTS + _NO_DIGESTS if kind == "digest" else _DIGESTS)
        if kind == "classes":
            # No wrong class: Redis undoes a refused change from the value that it shows, which loses n, o and c.
            return "KE" + "".join(self.random.sample("Ag$hztnmocaSTIV", 4))
        if kind == "next":
            # In step with the ids that `<xid>` draws.
            self.last_id += 1
            return f"{1 + self.last_id // 6}-*"
        return super()._draw(kind)
