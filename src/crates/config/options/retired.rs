//! Options that earlier releases of Holdfast had. None has an effect; they are known so that existing files load.

use super::{Definition, INT_MAX, LONG_MAX, integer, memory, yes_no};

const FIXED: &str = "It tuned an internal value of Holdfast that is now fixed.";

pub(super) const OPTIONS: &[Definition] = &[
    memory("holdfast-held-bytes-max", 1 << 10, LONG_MAX, "1048576").only_default(FIXED),
    memory("holdfast-batch-bytes-target", 1 << 10, 1 << 30, "262144")
        .at_start_unlike_redis()
        .only_default(FIXED),
    integer("holdfast-batches-in-flight-max", 0, 1024, "0")
        .at_start_unlike_redis()
        .only_default(FIXED),
    memory("holdfast-tight-disk-bytes", 16 << 20, LONG_MAX, "256mb").ignored(
        "A disk is tight with less room than `holdfast-command-output-max`, or than 256 MiB.",
    ),
    integer("holdfast-full-disk-wait-ms", 0, INT_MAX, "2000").only_default(FIXED),
    integer("holdfast-history-hold-seconds", 0, INT_MAX, "3600").only_default(FIXED),
    memory("holdfast-receipt-bytes-max", 0, 64 << 20, "65536").only_default(FIXED),
    integer("holdfast-shard-poll-period-ms", 10, 10_000, "200").only_default(FIXED),
    integer("holdfast-move-keys-target", 1, LONG_MAX, "4096").only_default(FIXED),
    memory("holdfast-move-bytes-target", 1, LONG_MAX, "33554432").only_default(FIXED),
    integer("holdfast-move-wait-max-ms", 1, INT_MAX, "1000")
        .ignored("Commands wait as long as `holdfast-move-freeze-max-ms` says."),
    integer("holdfast-move-aborts-max", 0, INT_MAX, "10").only_default(FIXED),
    yes_no("holdfast-strict-addresses", "yes")
        .at_start_unlike_redis()
        .only_default(
            "A node always refuses a peer whose `cluster` list names no address that it knows.",
        ),
];
