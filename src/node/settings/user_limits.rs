//! Warns about entries of `holdfast-maxmemory-users` that limit nobody. They cannot be refused,
//! because the user or `maxmemory` may be set later.

use tracing::warn;

use crate::node::core::Core;

/// On the leader, warns whenever the list of such entries has changed. Called on each cron tick.
pub(super) fn report(core: &mut Core) {
    if !core.group.is_leading() {
        return;
    }
    let (limits, users) = (&core.config.user_limits, core.clients.users());
    let is_idle = |name: &&[u8]| {
        users.named(name).is_none() || limits.bytes_max(name, core.config.maxmemory).is_none()
    };
    let shown = |name: &[u8]| name.escape_ascii().to_string();
    let idle = Vec::from_iter(limits.users().filter(is_idle).map(shown)).join(" ");
    let reported = &mut core.settings.idle_user_limits;
    if idle != *reported && !idle.is_empty() {
        warn!(
            users = idle,
            "holdfast-maxmemory-users does not limit these users: they do not exist, or have a percentage while maxmemory is 0"
        );
    }
    *reported = idle;
}
