//! Declares what each command needs from files, so that `node::files` can fetch it beforehand. An
//! input that is missing here is read on the command thread, which a test notices.

use holdfast_config::nodes::parse_primary;

use crate::client::registry::{Found, Registered};
use crate::migration::import::primary::{self, promotion, replica_data};
use crate::node::access::users::marker;
use crate::node::files::inputs::{Contents, Plan};
use crate::node::files::paths::Location;
use crate::node::settings::{self, change};
use crate::shards::plans;

/// Adds the inputs of a command line.
pub(crate) fn declare(plan: &mut Plan<'_>, command: &Registered, line: &[&[u8]]) {
    let core = plan.core;
    let arguments = line.get(command.name_words..).unwrap_or_default();
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let is_leading = core.group.is_leading();
    let mut locate = |name: &[u8]| {
        if let Ok(location) = Location::new(&core.config, name) {
            plan.add(location);
        }
    };
    match (command.full_name, arguments) {
        ("holdfast|export" | "holdfast|import", [name, ..]) => locate(name),
        ("config|set" | "config|set-local", _) => {
            let pairs = change::pairs(arguments).unwrap_or_default();
            settings::inputs::declare(plan, pairs);
            let sets_password = pairs.iter().any(|[name, _]| is(name, "requirepass"));
            if is_leading && sets_password && !core.config.cluster.is_empty() {
                marker::declare(plan);
            }
        }
        // The rest runs on the leader.
        _ if !is_leading => {}
        ("shard|backup" | "shard|import", [name, ..]) => locate(name),
        ("shard|peer", [verb, request @ ..]) if is(verb, "plan") => {
            plans::file_name(request).into_iter().for_each(locate);
        }
        ("shard|each", _) => {
            let mut inner = arguments.to_vec();
            let renames = &core.config.acl.renames;
            if (renames.is_empty() || renames.translate(&mut inner).is_some())
                && let Found::Command(found) = core.execution.registry().find(&inner)
                && found.full_name != command.full_name
            {
                declare(plan, found, &inner);
            }
        }
        ("acl|setuser", _) => marker::declare(plan),
        ("acl|load", _) if let Some(path) = &core.config.acl.file => {
            plan.add(Contents(path.clone()));
            marker::declare(plan);
        }
        ("replicaof" | "slaveof", [host, port]) => match parse_primary(host, port) {
            Ok(Some(address)) => primary::declare(plan, &address),
            Ok(None) => promotion::declare(plan),
            Err(_) => {}
        },
        ("replicaof", [_, _, option]) if is(option, "abort") => promotion::declare_markers(plan),
        ("psync", [_, _, option, ..])
            if is(option, "failover") && core.config.copy.accepts_failover =>
        {
            promotion::declare(plan);
        }
        ("sync", []) => replica_data::declare(plan, b"?"),
        ("psync", [id, ..]) => replica_data::declare(plan, id),
        ("debug", [name, options @ ..])
            if is(name, "reload") && options.iter().any(|it| is(it, "nosave")) =>
        {
            let config = plan.config.as_ref().unwrap_or(&core.config);
            plan.add(Contents(config.dir.join(&config.dump_file)));
        }
        _ => {}
    }
}
