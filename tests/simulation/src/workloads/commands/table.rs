//! What the workload `commands` sends. `;` or a line break separates the commands, and the grammar fills these in:
//!
//! | text | becomes |
//! |---|---|
//! | `:`, `:0`, `:1`, `:name` | one of the family's two keys; the first or the second; another key |
//! | `%`, `#`, `^` | a new number; a digit up to 3; a database |
//! | `SECONDS`, `MS`, `AT`, `AT_MS` | a TTL of 30 days; a moment in the year 2100 |
//! | `WAIT`, `WAIT_MS` | a timeout of up to 0.3 s |
//! | `PAYLOAD`, `BODY`, `SHA` | a string's DUMP; a script to load, and its hash |
//! | `LIBRARY`, `LIBRARIES` | a new version of the library; its FUNCTION DUMP |

/// Commands that meet on the same keys or state.
#[derive(Debug)]
pub(super) struct Family {
    /// The name of its keys.
    pub(super) name: &'static str,
    /// Shards refuse these commands, or move no slots while they differ in this state.
    pub(super) needs_one_group: bool,
    /// What gives the others something to work on.
    pub(super) builders: &'static str,
    pub(super) others: &'static str,
}

const fn family(name: &'static str, builders: &'static str, others: &'static str) -> Family {
    Family {
        name,
        needs_one_group: false,
        builders,
        others,
    }
}

const fn unsharded(name: &'static str, builders: &'static str, others: &'static str) -> Family {
    Family {
        needs_one_group: true,
        ..family(name, builders, others)
    }
}

pub(super) const FAMILIES: &[Family] = &[
    family(
        "text",
        "SET : %; SET : # EX SECONDS",
        "GET :; MGET :0 :1; STRLEN :; GETRANGE : 0 2; SUBSTR : 0 2; LCS :0 :1; DIGEST :
        SETNX : %; SETEX : SECONDS %; PSETEX : MS %; GETSET : %; GETDEL :; GETEX : PX MS; GETEX : PERSIST
        SET : % IFEQ #; SET : % NX GET; DELEX : IFNE #; DELIFEQ : #; APPEND : #; SETRANGE : 1 #
        MSET :0 % :1 %; MSETNX :0 % :1 %; MSETEX 2 :0 % :1 % XX PX MS; RESTORE : 0 PAYLOAD; RESTORE-ASKING : MS PAYLOAD REPLACE
        INCR :; DECR :; INCRBY : #; DECRBY : #; INCRBYFLOAT : 0.5; INCRBYDECIMAL : 0.25; INCREX : BYINT 1 UBOUND 3",
    ),
    family(
        "bits",
        "SETBIT : 1# 1; SETBIT : # 1",
        "SETBIT : # 0; GETBIT : #; BITCOUNT :; BITPOS : 1; BITOP XOR :0 :0 :1; BITOP NOT :1 :0
        BITFIELD : INCRBY u4 0 #; BITFIELD : OVERFLOW FAIL INCRBY u2 0 #; BITFIELD_RO : GET u8 0",
    ),
    family(
        "counter",
        "PFADD : %; PFADD : #",
        "PFCOUNT :; PFCOUNT :0 :1; PFMERGE :0 :1",
    ),
    family(
        "hash",
        "HSET : f# %; HMSET : f# # f# #",
        "HGET : f#; HMGET : f0 f1; HGETALL :; HKEYS :; HVALS :; HLEN :; HEXISTS : f#; HSTRLEN : f#; HSCAN : 0; HRANDFIELD :
        HSETNX : f# %; HDEL : f#; HGETDEL : FIELDS 1 f#; HINCRBY : f# #; HINCRBYFLOAT : f# 0.5; HINCRBYDECIMAL : f# 0.25
        HEXPIRE : SECONDS FIELDS 1 f#; HPEXPIRE : MS NX FIELDS 1 f#; HEXPIREAT : AT NX FIELDS 1 f#; HPEXPIREAT : AT_MS NX FIELDS 1 f#
        HSETEX : PX MS FIELDS 1 f# %; HGETEX : PX MS FIELDS 1 f#; HPERSIST : FIELDS 1 f#
        HTTL : FIELDS 1 f#; HPTTL : FIELDS 1 f#; HEXPIRETIME : FIELDS 1 f#; HPEXPIRETIME : FIELDS 1 f#",
    ),
    family(
        "list",
        "RPUSH : % #; LPUSH : #",
        "LRANGE : 0 -1; LLEN :; LINDEX : #; LPOS : #; LPUSHX : %; RPUSHX : %; LSET : # %; LINSERT : BEFORE # %; LREM : 1 #; LTRIM : 0 #
        LPOP :; RPOP : 2; LMPOP 2 :0 :1 LEFT; LMOVE : : LEFT RIGHT; RPOPLPUSH : :; LMOVEM : : LEFT LEFT COUNT 2 BULK; BLMOVEM : : RIGHT LEFT WAIT COUNT 2 OBO
        BLPOP :0 :1 WAIT; BRPOP : WAIT; BLMPOP WAIT 2 :1 :0 RIGHT COUNT 9; BLMOVE : : RIGHT LEFT WAIT; BRPOPLPUSH : : WAIT",
    ),
    family(
        "sorted",
        "RPUSH : #; SET :weight# %; HSET :row# f %",
        "SORT : BY :weight* GET :row*->f; SORT_RO : BY :row*->f; SORT_RO : GET :weight*; SORT :0 BY :weight* LIMIT 0 3 STORE :1
        DEL :weight#; DEL :row#; LTRIM : -4 -1",
    ),
    family(
        "set",
        "SADD : # m#; SADDEX : MNX PX MS MEMBERS 2 # m#",
        "SMEMBERS :; SCARD :; SISMEMBER : #; SMISMEMBER : # m#; SSCAN : 0; SRANDMEMBER :; SPOP :; SREM : # m#; SMOVE : : #
        SINTER :0 :1; SUNION :0 :1; SDIFF :0 :1; SINTERCARD 2 :0 :1; SINTERSTORE : :0 :1; SUNIONSTORE : :0 :1; SDIFFSTORE : :0 :1
        SUNIONCARD 2 :0 :1; SDIFFCARD 2 :0 :1; SISMEMBER : # XX; SADDEX : MNX KEEPTTL MEMBERS 1 m#; SPERSIST : MEMBERS 1 m#
        SEXPIRE : SECONDS NX MEMBERS 1 #; SPEXPIRE : MS NX MEMBERS 1 m#; SEXPIREAT : AT NX MEMBERS 1 #; SPEXPIREAT : AT_MS NX MEMBERS 1 m#
        STTL : MEMBERS 1 #; SPTTL : MEMBERS 1 m#; SEXPIRETIME : MEMBERS 1 #; SPEXPIRETIME : MEMBERS 1 m#",
    ),
    family(
        "scores",
        "ZADD : % m#; ZADD : GT CH # m# # m#",
        "ZRANGE : 0 -1 WITHSCORES; ZREVRANGE : 0 1; ZRANGEBYSCORE : 1 +inf; ZREVRANGEBYSCORE : +inf 1; ZRANGEBYLEX : - +; ZREVRANGEBYLEX : + -
        ZCARD :; ZCOUNT : 0 2; ZLEXCOUNT : - +; ZSCORE : m#; ZMSCORE : m0 m1; ZRANK : m#; ZREVRANK : m#; ZSCAN : 0; ZRANDMEMBER :
        ZINCRBY : 1 m#; ZREM : m#; ZREMRANGEBYRANK : 0 0; ZREMRANGEBYSCORE : 0 #; ZREMRANGEBYLEX : - +; ZRANGESTORE : : 0 1
        ZPOPMIN :; ZPOPMAX : 2; ZMPOP 2 :0 :1 MIN; BZPOPMIN :0 :1 WAIT; BZPOPMAX : WAIT; BZMPOP WAIT 1 : MAX COUNT 9
        ZMOVE : : MIN COUNT 2; ZMOVE : : BYSCORE 0 #; BZMOVE : : MAX WAIT; ZMOVEMEMBER : : MEMBERS 1 m#; ZRANGE : 0 -1 XX
        ZUNION 2 :0 :1; ZINTER 2 :0 :1; ZDIFF 2 :0 :1; ZINTERCARD 2 :0 :1
        ZUNIONSTORE : 2 :0 :1 AGGREGATE MAX; ZINTERSTORE : 2 :0 :1 AGGREGATE MIN; ZDIFFSTORE : 2 :0 :1",
    ),
    family(
        "places",
        "GEOADD : 1# 5# p#",
        "GEOPOS : p#; GEOHASH : p#; GEODIST : p0 p#; GEOSEARCH : FROMLONLAT 11 51 BYRADIUS 200 km ASC
        GEORADIUS_RO : 11 51 200 km; GEORADIUSBYMEMBER_RO : p# 200 km; GEORADIUS :0 11 51 200 km STORE :1
        GEORADIUSBYMEMBER :0 p# 200 km STORE :1; GEOSEARCHSTORE :1 :0 FROMLONLAT 11 51 BYBOX 300 300 km",
    ),
    family(
        "stream",
        "XADD : 1-* f %; XADD : MAXLEN 4 1-* f %; XGROUP CREATE : g 0 MKSTREAM; XREADGROUP GROUP g c# COUNT 2 STREAMS : >",
        "XLEN :; XRANGE : - +; XREVRANGE : + - COUNT 1; XREAD STREAMS :0 :1 1-# 1-#; XREAD BLOCK WAIT_MS STREAMS : 1-#
        XINFO STREAM :; XINFO GROUPS :; XINFO CONSUMERS : g; XPENDING : g; XDEL : 1-#; XDELEX : ACKED IDS 1 1-#; XTRIM : MAXLEN #; XSETID : 1-9
        XGROUP SETID : g 0; XGROUP DESTROY : g; XGROUP CREATECONSUMER : g c#; XGROUP DELCONSUMER : g c#
        XREADGROUP GROUP g c# NOACK STREAMS : >; XREADGROUP GROUP g c# STREAMS : 0; XREAD MAXCOUNT 2 STREAMS :0 :1 0 0
        XACK : g 1-#; XACKDEL : g IDS 1 1-#; XNACK : g FAIL IDS 1 1-#; XCLAIM : g c# 0 1-#; XAUTOCLAIM : g c# 0 0 COUNT 2",
    ),
    family(
        "events",
        "XADD : * f %; XADD : IDMP producer % * f %",
        "XRANGE : - +; XTRIM : MAXLEN ~ 2; XTRIM : MAXLEN 3; XCFGSET : IDMP-MAXSIZE 1#; XIDMPRECORD : producer % 1-1",
    ),
    family(
        "filter",
        "BF.ADD : #; BF.MADD : % #",
        "BF.RESERVE : 0.01 4; BF.INSERT : CAPACITY 4 ITEMS % #; BF.EXISTS : #; BF.MEXISTS : 0 1; BF.CARD :; BF.INFO : ITEMS
        BF.DEBUG :; BF.SCANDUMP : 0; BF.LOADCHUNK : 17 12345678",
    ),
    family(
        "document",
        r#"JSON.SET : $ {"a":[%,#],"n":#,"s":"x","b":true}; JSON.SET : $.n %"#,
        r#"JSON.GET :; JSON.MGET :0 :1 $.n; JSON.TYPE : $.a; JSON.RESP :; JSON.OBJKEYS :; JSON.OBJLEN :; JSON.DEBUG MEMORY :
        JSON.MSET :0 $.n % :1 $.n %; JSON.MERGE : $ {"m":#}; JSON.DEL : $.m; JSON.FORGET : $.a[#]; JSON.CLEAR : $.a; JSON.TOGGLE : $.b
        JSON.NUMINCRBY : $.n #; JSON.NUMMULTBY : $.n #; JSON.NUMPOWBY : $.n 1; JSON.STRAPPEND : $.s "\"y\""; JSON.STRLEN : $.s
        JSON.ARRAPPEND : $.a [%]; JSON.ARRINSERT : $.a 0 #; JSON.ARRPOP : $.a; JSON.ARRTRIM : $.a 0 #; JSON.ARRLEN : $.a; JSON.ARRINDEX : $.a #"#,
    ),
    family(
        "series",
        "TS.ADD : #0 % ON_DUPLICATE LAST; TS.CREATE : DUPLICATE_POLICY SUM",
        "TS.GET :; TS.GET :1 LATEST; TS.RANGE : - +; TS.REVRANGE : - + COUNT 1; TS.INFO :; TS.MADD :0 #5 # :1 #5 #; TS.DEL : 0 #0
        TS.INCRBY : 1 TIMESTAMP 40; TS.DECRBY : 1 TIMESTAMP 40; TS.ALTER : DUPLICATE_POLICY MAX
        TS.CREATERULE :0 :1 AGGREGATION sum 20; TS.DELETERULE :0 :1",
    ),
    unsharded(
        "meter",
        "TS.ADD : #0 % ON_DUPLICATE LAST LABELS kind k#; TS.ALTER : LABELS kind k#",
        "TS.MGET FILTER kind=(k0,k1); TS.QUERYINDEX kind=k#; TS.MRANGE - + FILTER kind=(k1,k2); TS.MREVRANGE - + FILTER kind=(k2,k3)",
    ),
    unsharded(
        "product",
        "HSET : n % kind k#; HSET : n # kind k#; FT.CREATE index PREFIX 1 :product SCHEMA n NUMERIC kind TAG",
        r#"FT.SEARCH index *; FT.SEARCH index @kind:{k#} NOCONTENT; FT.SEARCH index "@n:[0 3]" LIMIT 0 0; FT.TAGVALS index kind
        FT.AGGREGATE index * GROUPBY 1 @kind REDUCE SUM 1 @n AS total; FT.INFO index; FT._LIST
        HDEL : kind; FT.ALTER index SCHEMA ADD f# TAG; FT.DROPINDEX index"#,
    ),
    CODE,
    DATABASES,
    CONNECTION,
];

/// Its bursts also call the stored scripts and functions more often.
pub(super) const CODE: Family = unsharded(
    "code",
    "FUNCTION LOAD REPLACE LIBRARY; SCRIPT LOAD BODY; INCR :; GET :",
    "FUNCTION LOAD LIBRARY; FUNCTION DELETE any; FUNCTION FLUSH; FUNCTION LIST WITHCODE; FUNCTION LIST WITHCODE; FUNCTION DUMP
    FUNCTION RESTORE LIBRARIES; FUNCTION RESTORE LIBRARIES REPLACE; SCRIPT FLUSH; SCRIPT EXISTS SHA; SCRIPT EXISTS SHA; SCRIPT SHOW SHA",
);

/// FLUSHDB spares database 0, which has the keys of the other workloads.
pub(super) const DATABASES: Family = unsharded(
    "thing",
    "SELECT ^; SET : %",
    "GET :; MOVE : ^; MOVE : ^ REPLACE; COPY :0 :1 DB ^ REPLACE; SWAPDB 2 3; FLUSHDB; RANDOMKEY",
);

/// Its commands also appear among those of the others, in transactions and scripts.
pub(super) const CONNECTION: Family = family(
    "score",
    "ZINCRBY : 1 m; ZSCORE : m",
    "HELLO 2; HELLO 3; HELLO; RESET; CLIENT SETNAME c%; CLIENT GETNAME; CLIENT REPLY ON; CLIENT NO-TOUCH ON; CLIENT NO-EVICT ON
    READONLY LINEARIZABLE; READWRITE; WATCH :; UNWATCH; PING; ECHO %",
);

/// These are sent only where they must be refused: under ONCE or ATOMIC, and in scripts.
pub(super) const MISPLACED: &str = "CLIENT REPLY OFF; CLIENT REPLY SKIP; CLIENT TRACKING ON; SUBSCRIBE any; PSUBSCRIBE any; UNSUBSCRIBE; PUNSUBSCRIBE";

/// For the keys of any family.
pub(super) const GENERIC: &str = "DEL :; DEL :; DEL :0 :1; UNLINK :; RENAME : :; RENAMENX : :; COPY : :; COPY :0 :1 REPLACE
    EXPIRE : SECONDS; PEXPIRE : MS NX; EXPIREAT : AT NX; PEXPIREAT : AT_MS NX; PERSIST :; TTL :; PTTL :; EXPIRETIME :; PEXPIRETIME :
    EXISTS :0 :1; TYPE :; TOUCH :; DUMP :; MEMORY USAGE :; OBJECT ENCODING :; OBJECT REFCOUNT :; OBJECT IDLETIME :; OBJECT FREQ :
    BLESS SET : NO-EVICT; BLESS CLEAR : NO-EVICT; BLESS GET :";

/// These see keys that they do not name.
pub(super) const SURVEYS: &str = "KEYS :*; SCAN 0 MATCH :* COUNT 9999; DBSIZE";

/// These go without a wrapper. A transaction cannot wait for an index, and the reference cannot take the others back,
/// or must run them in several ways.
pub(super) const LONERS: &str = "FT.; FUNCTION; SCRIPT; FLUSHDB; SWAPDB; DBSIZE
    RANDOMKEY; SPOP; SRANDMEMBER; HRANDFIELD; ZRANDMEMBER; XTRIM";

/// The items of a table.
pub(super) fn items_of(table: &str) -> impl Iterator<Item = &str> {
    table.split([';', '\n']).map(str::trim)
}
