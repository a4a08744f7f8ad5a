//! The public Rust items of release 0.1.0 keep their paths. This file stops compiling if one is
//! removed.

#![allow(unused_imports, reason = "the imports are the check")]

use holdfast::REDIS_VERSION as _;
use holdfast::acl::{Denied as _, User as _, Users as _};
use holdfast::allocator::{
    Counting as _, peak_bytes as _, resident_bytes as _, start_purging as _, used_bytes as _,
};
use holdfast::blocked::BlockedKeys as _;
use holdfast::client_memory::ClientsBound as _;
use holdfast::clock::{LeaderClock as _, wall_ms as _};
use holdfast::cluster::check_payload as _;
use holdfast::commands::acl::COMMANDS as _;
use holdfast::commands::client::{COMMANDS as _, Pause as _};
use holdfast::commands::command::COMMANDS as _;
use holdfast::commands::config::COMMANDS as _;
use holdfast::commands::connection::COMMANDS as _;
use holdfast::commands::debug::{COMMANDS as _, DebugSwitches as _};
use holdfast::commands::functions::COMMANDS as _;
use holdfast::commands::holdfast::COMMANDS as _;
use holdfast::commands::info::COMMANDS as _;
use holdfast::commands::latency::COMMANDS as _;
use holdfast::commands::memory_commands::COMMANDS as _;
use holdfast::commands::migrate::COMMANDS as _;
use holdfast::commands::persistence::COMMANDS as _;
use holdfast::commands::pubsub::COMMANDS as _;
use holdfast::commands::raft::COMMANDS as _;
use holdfast::commands::replica::COMMANDS as _;
use holdfast::commands::scripting::COMMANDS as _;
use holdfast::commands::sentinel::COMMANDS as _;
use holdfast::commands::server::COMMANDS as _;
use holdfast::commands::slowlog::COMMANDS as _;
use holdfast::commands::transactions::COMMANDS as _;
use holdfast::commands::{FAMILIES as _, ServerHandler as _};
use holdfast::config::descriptors::{make_room as _, make_room_at_start as _};
use holdfast::config::file::{FileError as _, Line as _, read as _};
use holdfast::config::kind::{Kind as _, Origin as _, Reader as _, Value as _};
use holdfast::config::options::{
    Apply as _, Changes as _, Definition as _, Meaning as _, Settings as _, all as _, find as _,
};
use holdfast::config::rewrite::{Added as _, replace_file as _, rewrite as _};
use holdfast::config::start::{Start as _, StartError as _, start as _};
use holdfast::config::{
    AclOptions as _, Announced as _, Config as _, ForThisStart as _, Laggards as _,
    LogArchive as _, LogFiles as _, LogFormat as _, LogLevel as _, Logging as _, MinReplicas as _,
    Permission as _, SavePoint as _, ScriptLimits as _, SetError as _, TransactionLimits as _,
    TransferOptions as _,
};
use holdfast::connection::Connection as _;
use holdfast::core::{Compared as _, Core as _, Shared as _, Shutdown as _};
use holdfast::dispatch::{Flow as _, Refusal as _};
use holdfast::export::{ExportError as _, Exported as _, Losses as _, Target as _, Wish as _};
use holdfast::hand_over::{HandOver as _, Stage as _};
use holdfast::identity::{
    Identity as _, IdentityError as _, Owner as _, random_hex as _, random_u64 as _,
};
use holdfast::import::{
    Counts as _, ImportError as _, Imported as _, Item as _, Present as _, SourceError as _,
    Wish as _, is_unfinished as _,
};
use holdfast::latency::histogram::Histogram as _;
use holdfast::latency::{Event as _, History as _, LatencyMonitor as _, Sample as _, Summary as _};
use holdfast::loading::{Loading as _, Share as _};
use holdfast::logging::{LevelControl as _, flush as _, set_up as _};
use holdfast::migration::Migrations as _;
use holdfast::net::{Stream as _, TlsStream as _};
use holdfast::outgoing::Outgoing as _;
use holdfast::output_limits::{OutputLimit as _, OutputLimits as _};
use holdfast::pubsub::{ChannelKind as _, Message as _, PubSub as _, notification as _};
use holdfast::rates::{Rates as _, Traffic as _};
use holdfast::reaper::Reaper as _;
use holdfast::registry::{
    Calls as _, Found as _, NameHasher as _, Registered as _, Registry as _, Run as _,
};
use holdfast::replication::{
    BatchReadError as _, Change as _, Limits as _, Phase as _, Replication as _,
    ReplicationError as _,
};
use holdfast::scripting::{Kind as _, Scripts as _};
use holdfast::sensitive::{REDACTED as _, is_secret as _};
use holdfast::server::{ServerError as _, run as _};
use holdfast::session::{
    Blocked as _, Closing as _, Needs as _, OwnedCommand as _, Reads as _, ReplyMode as _,
    Session as _, SessionId as _, Subscriptions as _, Transaction as _, Watched as _,
};
use holdfast::sessions::{IdHasher as _, Sessions as _};
use holdfast::snapshot::files::{
    Generation as _, adopt as _, list as _, place_of as _, remove_temporaries as _,
    restore_first_name as _,
};
use holdfast::snapshot::place::{Place as _, Sum as _};
use holdfast::snapshot::reading::{LoadProgress as _, Occasion as _, load as _};
use holdfast::snapshot::reload::{Present as _, keep as _, open as _, round_trip as _};
use holdfast::snapshot::saving::{Purpose as _, SaveFacts as _, Snapshots as _};
use holdfast::snapshot::writing::{Published as _, SaveError as _};
use holdfast::snapshot::{InstallError as _, Snapshots as _, read as _, write as _};
use holdfast::stats::{Slowlog as _, SlowlogEntry as _, Stats as _};
use holdfast::tls::{Tls as _, TlsError as _};
use holdfast::transfers::{Errand as _, Transfers as _};
use holdfast::waiting::SyncWaits as _;
use holdfast::watch::Watches as _;
use holdfast_lua::{Entry as _, Host as _, Words as _, number_text as _, with_calls as _};

/// This method now takes a trait object, and the release's calls must still compile.
const _: fn(holdfast::output_limits::OutputLimits, Box<holdfast::session::Session>) -> bool =
    |limits, mut session| limits.is_exceeded(&mut session) || limits.is_exceeded(session.as_mut());

#[test]
fn a_program_written_for_the_release_gets_the_same_results() {
    use holdfast::config::start::{Start, start};
    use holdfast::registry::{Found, Registry, Run};

    let Ok(Start::Serve(config)) = start(["--maxmemory", "1mb"].map(Into::into)) else {
        panic!("the command line is valid");
    };
    assert_eq!(config.maxmemory, 1 << 20);

    let registry = Registry::new();
    let Found::Command(command) = registry.find(&[b"CONFIG", b"GET", b"port"]) else {
        panic!("the command exists");
    };
    assert_eq!(command.full_name, "config|get");
    assert!(matches!(command.run, Run::Server(_)));
}
