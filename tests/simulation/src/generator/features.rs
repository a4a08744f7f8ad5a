//! What a random plan can contain. A template is lines of a plan, in which the generator fills these in:
//!
//! | text | becomes |
//! |---|---|
//! | `[a\|b]`, `[1..9]` | one of the choices; a number |
//! | `NODE`, `TIME`, `SHORT` | a role; a duration up to seconds; one up to a second |
//! | `FOUNDER` | one of the first three nodes, or the single one |
//! | `SLOTS` | a range of slots that has keys |
//! | `DISTANCE`, `RESUMED` | round trips of up to 150 ms between the nodes; a wait for the write that the rule `progress` demands |
//! | `SAVING`, `STOPPING` | the command of a `save` or `stop`, or none |
//! | `BRIEF` | writes a key and a field that soon expire |
//! | `WHOLE` | mostly a wait for the repair, because few plans should lose their majority |
//!
//! A step without a delay gets a random one. Several steps make up an operator's procedure, or faults that
//! chance would seldom bring close enough together.

use super::trials::TRIALS;

/// Something that each plan turns on or off, independently of all else.
pub(super) struct Feature {
    pub(super) name: &'static str,
    pub(super) part: Part,
    /// Each use takes one.
    pub(super) templates: &'static [&'static str],
}

/// Where in a plan a feature appears.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// Once among the settings, in this percentage of all plans.
    Setting(u64),
    /// Written plans of `trials`, before the workloads.
    Trial,
    /// Before `set-up`.
    Bootstrap,
    /// Before the workloads, whose clients do not log in.
    Closed,
    /// Likewise, but written by `edits`.
    Edits,
    /// Before the first fault, while clients may notice nothing.
    Planned,
    /// The only fault so far, so the group must recover while it lasts.
    Lasting,
    /// After all other steps that expect a whole cluster, because it leaves one node.
    Forced,
    /// Before the other faults, so that it meets all of them.
    Skew,
    Step,
    /// A step that this percentage of all plans has exactly once, among the others.
    Once(u64),
    /// A step that tends to waive rules or to end a run, so fewer plans have it.
    Drastic,
    /// A step of all plans with shards.
    Resharding,
}

const fn feature(name: &'static str, part: Part, templates: &'static [&'static str]) -> Feature {
    Feature {
        name,
        part,
        templates,
    }
}

const fn step(name: &'static str, templates: &'static [&'static str]) -> Feature {
    feature(name, Part::Step, templates)
}

const fn setting(name: &'static str, percent: u64, templates: &'static [&'static str]) -> Feature {
    feature(name, Part::Setting(percent), templates)
}

/// The options in which nodes may differ.
const OPTIONS: &[&str] = &[
    "option [all|n1|n2|n3] hash-max-listpack-entries [0|512]",
    "option [all|n1|n2|n3] hll-sparse-max-bytes [0|3000]",
    "option [all|n1|n2|n3] holdfast-compatibility [7|8]",
    "option [all|n1|n2|n3] holdfast-json-depth-max [1|127]",
    "option [all|n1|n2|n3] list-max-listpack-size [1|-2]",
    "option [all|n1|n2|n3] set-max-intset-entries [0|512]",
    "option [all|n1|n2|n3] stream-idmp-maxsize [1|100]",
    "option [all|n1|n2|n3] stream-node-max-entries [1|100]",
    "option [all|n1|n2|n3] zset-max-listpack-entries [0|128]",
    "option all tracking-table-max-keys [2|8]",
    "option [all|n1|n2|n3] holdfast-batch-bytes-target 1kb",
    "option [all|n1|n2|n3] holdfast-batches-in-flight-max [1|16]",
    "option [all|n1|n2|n3] holdfast-held-bytes-max 1kb",
    "option [all|n1|n2|n3] holdfast-receipt-bytes-max [0|100]",
    "option [all|n1|n2|n3] holdfast-election-timeout-ms [400|800]",
];

/// The options that set times, and those of the background work.
const TIMERS: &[&str] = &[
    "option all holdfast-leader-wait-ms [2000|4500]",
    "option all holdfast-leader-sync-max [500|1000]",
    "option all holdfast-heartbeat-interval-ms [30|60]",
    "option all sentinel-probe-period-ms [200|500]",
    "option all holdfast-shutdown-drain-ms [100..700]",
    "option [all|n1|n2|n3] hz [5|50]",
    "option [all|n1|n2|n3] save [1 1|2 50]",
    "option [all|n1|n2|n3] holdfast-snapshot-log-bytes [64|256]kb",
    "option [all|n1|n2|n3] holdfast-history-seconds [0|2]",
    "option all holdfast-move-freeze-max-ms [200|2000]",
];

/// What an operator reads. No log predicts the replies, but each must come, whatever the state of the node.
const INSPECTIONS: &[&str] = &[
    "tell [NODE|group] RAFT STATUS ; RAFT COUNTS ; RAFT LEADER ; SENTINEL MASTERS ; SENTINEL REPLICAS mymaster ; WAITAOF 1 1 50",
    "tell [NODE|group] CLUSTER SHARDS ; CLUSTER INFO ; CLUSTERSCAN 0 ; CHANGES LIST ; FUNCTION STATS",
    "tell [NODE|group] CLIENT INFO ; CLIENT GETREDIR ; CLIENT TRACKINGINFO ; PUBSUB CHANNELS ; PUBSUB NUMPAT ; CONFIG RESETSTAT",
    "tell [NODE|group] ACL LIST ; ACL USERS ; ACL GETUSER guest ; ACL DRYRUN guest GET far-key ; ACL LOG",
];

/// Without some kinds of request, the others meet more often.
const REQUESTS: &str = "requests [lists|] [hashes|] [groups|] [ttls|] [failing|] [publish|] blocking pipelines \
    [multi|multi|] watch [atomic|] once [scripts|]";

pub(super) const FEATURES: &[Feature] = &[
    setting("five-nodes", 8, &["nodes [4|5|5]"]),
    setting("single-node", 14, &["nodes 1"]),
    setting("shards", 15, &["shards 2", "shards 2\nspare-shards [0|1]"]),
    setting("old-level", 10, &["level 9"]),
    setting("import", 8, &["option [n1|all] import"]),
    setting(
        "read-leases",
        35,
        &["option all holdfast-read-leases yes\nworkload readers [40|150|400]"],
    ),
    setting(
        "self-repair",
        45,
        &["option all holdfast-self-repair yes\n[|option all holdfast-self-repairs-per-day 1]"],
    ),
    setting(
        "short-log",
        50,
        &[
            "option all holdfast-lagging-log-bytes-max [16|256]kb\noption all holdfast-snapshot-generations [1|2]",
        ],
    ),
    setting(
        "frequent-snapshots",
        25,
        &["option all holdfast-snapshot-log-seconds [1|2]"],
    ),
    setting(
        "commands",
        70,
        &["workload commands [10..120]\n[|option all databases 4|option all databases 4]"],
    ),
    setting(
        "databases",
        15,
        &["option all databases 8\noption [n2|n3|n4] databases [1|4|16]"],
    ),
    setting("option", 40, OPTIONS),
    setting("second-option", 40, OPTIONS),
    feature("trials", Part::Trial, TRIALS),
    setting("timer", 60, TIMERS),
    setting("second-timer", 60, TIMERS),
    setting(
        "small-buffers",
        50,
        &["log-cache [4096|65536]\nevent-queue [4096|65536]"],
    ),
    setting("busy", 50, &["busy [1..40]"]),
    setting("overlap", 25, &["overlap"]),
    setting("canaries", 100, &["workload canaries [100|300|600]"]),
    setting("keys", 90, &["workload keys [100|400|900|900|1500]"]),
    setting("fewer-requests", 40, &[REQUESTS]),
    setting(
        "notifications",
        30,
        &["option all notify-keyspace-events KA"],
    ),
    setting("slow-scripts", 20, &["workload slow-scripts [500..3000]"]),
    setting("changes", 15, &["workload changes [300..900]"]),
    setting("sessions", 25, &["workload sessions [330|730|1530]"]),
    setting("locks", 20, &["workload locks [500..1700]"]),
    setting("logins", 20, &["workload logins [400..1200]"]),
    setting("tails", 40, &["workload tails [100..500]"]),
    setting("resenders", 20, &["workload resenders [150..500]"]),
    setting("watchers", 20, &["workload watchers [400..1200]"]),
    setting("caches", 20, &["workload caches [300..900]"]),
    setting("subscribers", 25, &["workload subscribers [100..700]"]),
    setting("counters", 15, &["workload counters [10..200]"]),
    setting("sentinel", 15, &["workload sentinel 3000"]),
    setting(
        "ledger",
        20,
        &[
            "workload ledger [20..120]",
            "workload ledger [20..120]\noption all holdfast-ledger-id-seconds 1",
            "workload ledger [20..120]\noption all holdfast-ledger-id-seconds [1..5]",
        ],
    ),
    setting(
        "volumes",
        12,
        &[
            "workload ledger [10..60]\noption all holdfast-ledger-journal-bytes 4kb\n[|option all holdfast-ledger-id-seconds [1..3]]",
        ],
    ),
    feature(
        "bootstrap",
        Part::Bootstrap,
        &[
            "+0 tear FOUNDER [1..14]",
            "+[0..1400] [kill|power-cut|pause] [FOUNDER|FOUNDER|FOUNDER|all] for SHORT",
            "+0 when elected n1\n+[0..40] [kill|power-cut] [n1|FOUNDER|all] for SHORT",
        ],
    ),
    feature("edits", Part::Edits, &[""]),
    feature("lent-password", Part::Closed, &[LENT_PASSWORD]),
    feature("old-machine", Part::Closed, &[OLD_MACHINE]),
    feature("old-majority", Part::Forced, &[OLD_MAJORITY]),
    feature("rewind", Part::Forced, &[REWIND]),
    feature(
        "loading-successor",
        Part::Lasting,
        &[
            "+0 await ready group\n+0 start follower\n+0 lag it for [300..1500]\n+[100..600] transfer it\n\
            +0 check not state loading-node-leads for 1000\n+0 heal",
        ],
    ),
    feature(
        "slow-link",
        Part::Lasting,
        &[
            // Under load, a log that keeps little for the follower can outrun each snapshot.
            "+0 delay follower all [60..140] 150\n+0 kill it for SHORT\n+0 when ready group for 5000\n\
            +0 quiet for 2500\n+2500 await ready group\n+0 heal",
        ],
    ),
    feature(
        "slow-restart",
        Part::Lasting,
        &[
            "[DISTANCE|]\n+0 slow-handshake group [0..2] [0|[1..100]|[100..400]]\n\
            +0 [kill|power-cut] [group|group|leader|followers] for SHORT\n+1000 RESUMED\n+0 heal",
        ],
    ),
    feature(
        "short-stall",
        Part::Lasting,
        &["+0 stall-disk [group|followers|leader,follower] for [700..2500]\n+[1500..2600] heal"],
    ),
    feature(
        "skew",
        Part::Skew,
        &[
            "+0 clock-rate group 1190\n+0 clock-rate [leader|leader,follower] 850",
            "+0 clock-rate followers 850",
        ],
    ),
    feature(
        "planned",
        Part::Planned,
        &[
            "+[320..500] lead [follower|other]",
            "+[320..500] lead [follower|other]",
            "+[320..500] stop [leader|follower] for 1\n+0 await ready it",
        ],
    ),
    feature(
        "paused-leader",
        Part::Lasting,
        &["+[320..500] pause leader for [1300..2000]\n+2100 heal"],
    ),
    feature(
        "outage",
        Part::Once(25),
        &[
            "heal\n[cut NODE all|cut leader,follower all|cut leader all\n+0 cut follower other|kill followers|pause followers]\n+6500 heal",
            "heal\n[block followers leader|block leader all|stall-disk [group|followers]|fill-disk [group|followers]]\n+11500 heal",
        ],
    ),
    feature(
        "quiet-restart",
        Part::Once(35),
        &["heal\nBRIEF\n+0 quiet for 6000\n[|+0 save group SAVING]\n\
            +[0..300] [[kill|power-cut|stop] [group|group|leader] for SHORT|kill leader for 5500|transfer follower]\n+6000 heal"],
    ),
    feature(
        "quiet-move",
        Part::Once(70),
        &[
            "heal\nBRIEF\n+0 quiet for 6000\n+0 tell leader/0 SHARD [MOVE SLOTS 2|MOVE 0 16383 2|REBALANCE]\n\
            [|+[0..200] kill leader for SHORT]\n+6000 heal",
        ],
    ),
    feature(
        "stuck-move",
        Part::Once(35),
        &[
            "heal\n+0 tell leader/0 SHARD MOVE SLOTS 2\n+0 when stage leader/0 [copy|check|give|finish] for 500\n\
            +0 [kill group/1|cut group/1 all]\n+11500 heal",
        ],
    ),
    feature(
        "damaged-snapshot",
        Part::Once(20),
        &[
            "[save group|]\nsave NODE SAVING\n+[100..400] damage it snapshot for SHORT\n+0 when ready it\nWHOLE",
        ],
    ),
    feature(
        "damaged-log",
        Part::Once(12),
        &[
            "[save group|]\ndamage NODE [segment|segment|block] for SHORT\n+0 when ready it for 1500\nREPLACE\nWHOLE",
        ],
    ),
    feature(
        "priorities",
        Part::Once(15),
        &[
            "option [leader|leader,follower|follower|group] replica-priority 0\n+0 stop it for 1\n[|+1500 transfer it]",
        ],
    ),
    step("quiet", &["quiet for TIME"]),
    step(
        "partition",
        &[
            "cut NODE [group|all] for TIME",
            "cut leader,[follower|learner] all for TIME",
            "cut leader all for [560..680]",
            "add spare\n+300 cut leader,learner all for TIME",
        ],
    ),
    step(
        "one-way",
        &[
            "block NODE all for TIME",
            "block followers leader for TIME",
            "block leader,other follower for TIME",
        ],
    ),
    step(
        "pair-cut",
        &[
            "cut NODE NODE for TIME",
            "cut leader follower for 3000\n+[900..1700] cut other leader for [800..1500]\n+0 kill it for [1..60]",
        ],
    ),
    step("loss", &["lose NODE all [2..40] for TIME"]),
    step("delay", &["delay NODE all [1..40] [40..200] for TIME"]),
    step(
        "distance",
        &[
            "DISTANCE\n[|+0 slow-handshake group [1|2] [0..30]]\n[kill|power-cut|pause] NODE\n+0 RESUMED\n+0 heal",
            "delay NODE all [75..150] 150 for TIME",
        ],
    ),
    step(
        "slow-handshake",
        &[
            "slow-handshake [NODE|group] [0..2] [0..400] for [1000..5000]\n+0 [reset NODE all|kill NODE for SHORT]",
        ],
    ),
    step(
        "starvation",
        &["starve [NODE|group] [[10..70]|[70..700]] for TIME"],
    ),
    step(
        "name-server",
        &["no-names [NODE|group] for [1000..5000]\n[kill|stop|move] NODE for SHORT"],
    ),
    step(
        "resumption",
        &[
            "+0 RESUMED",
            "[[kill|power-cut|pause] NODE|[cut|block] NODE [all|NODE]|block followers leader]\n+0 RESUMED\n+0 heal",
        ],
    ),
    step(
        "reset",
        &["reset NODE [all|leader|clients]", "half-reset NODE leader"],
    ),
    step(
        "silence",
        &[
            "mute NODE [leader|all] [requests|replies|both]",
            "no-dial NODE for TIME\n+0 reset it leader",
        ],
    ),
    step(
        "slow-trunk",
        &[
            "slow [follower|followers|learner] leader [requests|replies] [1..400] for TIME",
            "slow [follower|other|learner] leader replies [20..400] for SHORT\n+0 lag it for SHORT",
        ],
    ),
    step("lag", &["lag [NODE|leader,follower] for TIME"]),
    step("pause", &["pause NODE for TIME"]),
    step("kill", &["kill NODE for TIME"]),
    step("power-cut", &["[power-cut|hard-cut] NODE for TIME"]),
    step(
        "blackout",
        &["[power-cut|hard-cut] [all|group|followers] for SHORT"],
    ),
    step("shutdown", &["stop NODE STOPPING for TIME"]),
    step(
        "tear",
        &[
            "tear NODE [1..6]\n+0 [save it SAVING|save it SAVING|start it]",
            "tear NODE [1..12]",
        ],
    ),
    step(
        "higher-term",
        &[
            "campaign followers",
            "cut follower all for [1350..1500]\n+1340 campaign it\n+[1..300] campaign it",
        ],
    ),
    step(
        "transfer",
        &[
            "transfer [follower|other]",
            "[cut other leader|lag other|pause other] for TIME\n+[0..50] transfer follower",
            "transfer follower\n+0 when candidate it for 200\n+[0..6] cut leader all for TIME\n+0 reset it follower",
        ],
    ),
    step(
        "slow-disk",
        &[
            "slow-disk [NODE|group] [20..100] for TIME",
            "slow-disk NODE [100..2500] for TIME\n[|+[30..900] power-cut it for [1..60]]",
        ],
    ),
    step(
        "disk-stall",
        &[
            "stall-disk [NODE|followers|leader,follower|group] for TIME\n[||+[600..2000] [cut leader all|kill NODE] for TIME]",
        ],
    ),
    step("disk-error", &["fail-sync NODE"]),
    step(
        "full-disk",
        &["fill-disk [NODE|followers|group] for [500..4000]"],
    ),
    step(
        "snapshot",
        &[
            "save [NODE|group|group] SAVING\n[||+[0..30] save it SAVING|+[0..10] tell it BGSAVE CANCEL]",
            "[kill follower|pause follower|cut leader all] for [600..2000]\n+[200..1000] save group SAVING\n+200 save group SAVING",
        ],
    ),
    step("large-write", &["write NODE [20|40|300|1100]"]),
    step("drift", &["clock-rate NODE [850|1190|[850..1190]]"]),
    step(
        "clock-step",
        &["clock [NODE|NODE|group] [0|7000|-7000|900000|-900000|28800000|-28800000]"],
    ),
    step(
        "eviction",
        &[
            "tell NODE SET {c}far-cached 1 PX 60000\nlimit-memory NODE [0|[1..8]|[8..30]] [volatile-ttl|volatile-lru|volatile-random|noeviction]",
        ],
    ),
    step(
        "client-kill",
        &["tell NODE CLIENT KILL [TYPE normal|TYPE pubsub|USER guest]"],
    ),
    step(
        "client-pause",
        &["tell NODE CLIENT PAUSE [1..600] [WRITE|ALL]\n[||tell NODE CLIENT UNPAUSE]"],
    ),
    step(
        "users",
        &[
            "tell NODE [ACL DELUSER guest ;|] ACL SETUSER guest on >secret >spare[1..9] ~* &* +@all",
            "option NODE user guest on >secret >spare[1..9] ~* &* +@all\n+0 start it",
        ],
    ),
    step(
        "settings",
        &[
            "tell NODE CONFIG SET [holdfast-read-leases [yes|no]|lfu-log-factor [1..99]]",
            "tell NODE CONFIG [SET-LOCAL lfu-log-factor [1..99]|UNSET lfu-log-factor]",
        ],
    ),
    step("inspection", INSPECTIONS),
    step("edited-options", OPTIONS),
    step("upgrade", &["tell NODE RAFT UPGRADE"]),
    step(
        "grow",
        &[
            "add spare\n[promote it|promote it|]",
            "start spare rejoin\nadd it\npromote it",
            "promote learner",
        ],
    ),
    step("shrink", &["remove [NODE|learner]"]),
    step("address-change", &["move [NODE|NODE|group] for SHORT"]),
    step(
        "lost-disk",
        &[
            "[wipe NODE|damage NODE [log|block|segment|snapshot]] for SHORT\n+0 when state repair-begun for [0|7000]\nREPLACE\nWHOLE",
            "[wipe NODE|damage NODE log] for SHORT\n+0 when [state repair-begun|member it|behind it] for 6500\n+[0..30] [wipe it|kill leader|power-cut it|save group\n+0 pause followers] for SHORT\nWHOLE",
            "start NODE rejoin\n[+0 slow-disk it 50 for 2000|]\n+0 replace it\n+0 when behind it for 2000\n+[0|[0..60]] [power-cut it|cut it all|kill leader] for TIME\nWHOLE",
        ],
    ),
    step(
        "lost-volume",
        &["[save NODE|save NODE\nsave it]\ndamage it [volume|volume-file] for SHORT"],
    ),
    step(
        "leftover-flag",
        &[
            "option NODE rejoin\n+0 start it\nreplace it\nWHOLE\nstart it",
            "option NODE accept-data-loss\n+0 start it",
        ],
    ),
    feature(
        "damage",
        Part::Drastic,
        &[
            "save NODE\nsave it\ndamage it snapshot for SHORT",
            "damage NODE identity for SHORT\nREPLACE\nWHOLE",
            "[save group|]\ndamage NODE [segment|block|log]\n+0 start it accept-data-loss",
        ],
    ),
    feature(
        "rollback",
        Part::Drastic,
        &[
            "keep NODE\n+[100..1500] restore it for [200..900]\n+1200 when whole for 0\n[REPLACE|]\nWHOLE",
        ],
    ),
    feature(
        "force",
        Part::Drastic,
        &[
            "wipe leader,other for SHORT\nFORCE\n+0 when serves it\nadd spare\npromote it",
            "kill leader,other\n[|damage follower segment|]\nFORCE\n+0 when serves it\nstart spare rejoin\nadd it\npromote it",
            "[save group|]\nwipe leader,other for SHORT\n+0 damage follower segment\n+0 start it force-new-cluster accept-data-loss",
            "start NODE force-new-cluster",
        ],
    ),
    feature(
        "copies",
        Part::Drastic,
        &[
            "clone [all|NODE]",
            "clone [all|NODE]\n+[50..300] kill NODE for [TIME|7000]\n[|start copies]",
            "clone [all|leader,follower]\n+[50..1500] stop follower for SHORT\nstop other for SHORT\nstop leader for SHORT",
            "clone [all|NODE]\n+0 kill copies\n+0 kill NODE for TIME\n+0 start copies",
            "clone all\n+[50..2000] wipe copies for SHORT",
        ],
    ),
    feature(
        "twin",
        Part::Drastic,
        &["twin NODE\n+0 when state repair-begun for [0|6000]"],
    ),
    feature(
        "slot-moves",
        Part::Resharding,
        &[
            "tell NODE SHARD MOVE SLOTS [1|2|2]",
            "tell NODE SHARD MOVE SLOTS [1|2|2]\n+0 when stage leader [offer|expect|copy|receive|check|give|finish|take] for 300\n+0 STRIKE",
            "tell NODE SHARD [REBALANCE WEIGHT [1|2] [0..3]|REBALANCE|CANCEL|REMOVE 2]",
            "repeat-offer [leader/0 leader/1|leader/1 leader/0]",
            "tell leader/0 SHARD MOVE SLOTS 2\n+0 when stage leader/0 [copy|check|give|finish] for 300\n+0 STRIKE",
            "[add-shard n21|cut group all for TIME]",
        ],
    ),
];

/// Words that stand for a template.
pub(super) const MACROS: [(&str, &str); 12] = [
    ("SAVING", "[|SAVE|SAVE|BGSAVE|BGREWRITEAOF]"),
    (
        "STOPPING",
        "[|SHUTDOWN|SHUTDOWN NOW|SHUTDOWN NOSAVE|SHUTDOWN SAVE]",
    ),
    (
        "BRIEF",
        "tell leader SET {c}far-brief 1 PX [300..2000] ; HSET {c}far-fields a 1 b 2 ; HPEXPIRE {c}far-fields [300..2000] FIELDS 1 a",
    ),
    (
        "DISTANCE",
        "+0 delay leader all [50..75] 75\n+0 delay follower all [1..75] 75\n+0 delay other all [1..75] 75",
    ),
    ("RESUMED", "when resumed for 40000"),
    ("REPLACE", "start it rejoin\nreplace it"),
    (
        "FORCE",
        "[start follower force-new-cluster [|accept-data-loss]|option follower force-new-cluster\n+0 start it]",
    ),
    ("WHOLE", "+0 when whole for [0|1500|1500|1500]"),
    (
        "STRIKE",
        "[[kill leader|power-cut leader|cut leader group for 1500\n+0 reset it group\n+0 when not serves it|slow-disk group 300] for TIME|cut group all for [1000..6000]]",
    ),
    ("NODE", "[leader|leader|leader|follower|follower|other]"),
    (
        "TIME",
        "[[1..300]|[1..300]|[300..1200]|[300..1200]|[1200..2500]|[1200..5000]]",
    ),
    ("SHORT", "[[1..60]|[60..1000]]"),
];

/// How a single node, which may have much data, becomes a cluster of three.
pub(super) const GROWTH: &str =
    "[write n1 [20|300]|]\ngrow n1\nadd n2\npromote n2\nadd n3\npromote n3";

/// For a while only n1 has a password. No fault may open n3 meanwhile.
const LENT_PASSWORD: &str = "+0 await ready group
    [fill-disk n3|cut n2 n3|]
    option n1 requirepass word
    start n1
    +0 await reply group GET far-key => NOAUTH
    heal
    +1500 [kill|power-cut|pause] [n1|n2|n1,n2]
    [stop|kill|hard-cut] n3 for 1
    +0 check not reply n3 CONFIG GET cluster-secret => simulated for 1500
    heal
    unset n1 requirepass
    start n1
    +0 await reply n1 AUTH word ; CONFIG SET requirepass \"\" => OK
    +0 await reply group GET far-key => nil
    set-up";

/// A node has moved by a copy of its directory, and the machine that it has left boots again.
const OLD_MACHINE: &str = "+0 await ready group
    relocate n3 for SHORT
    +0 when replaced n3 for 8000
    [|kill n2|kill n2\n+[300..800] kill n1,n3|kill n3]
    boot-old n3
    [|start n3]
    +[0..2000] start n2
    +[500..2500] heal";

/// The nodes that a forced start has given up boot again, far from the forced one.
const OLD_MAJORITY: &str = "+0 await ready group
    +0 lead n1
    +300 kill followers
    +0 start n1 force-new-cluster
    +0 await ready n1
    +0 delay n1 all [50..75] 75
    +0 slow-handshake n1 [1|2] [0..200]
    start n2,n3
    +0 await says n2,n3 node 1 was forced
    +0 heal";

const REWIND: &str = include_str!("../../plans/forced-start-rewinds-change-stream.plan");

/// A planned event while another shard takes no messages, for less than the link timeout.
pub(super) const PAUSED_SHARD: &str = "+[320..500] when reply leader/1 CLIENT PAUSE [300..1000] WRITE => OK for 50\n\
    +[100..300] [lead follower|stop leader for 1]\n+600 await ready it";
