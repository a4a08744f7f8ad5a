//! The INFO section on change streams. CHANGES LIST has the figures of each stream.

use holdfast_engine::changes::Backlog;

use crate::client::info_text::Text;
use crate::client::session::Session;
use crate::node::core::Core;

pub(super) fn changes(core: &Core, _: &Session, text: &mut Text) {
    let keyspace = core.group.keyspace();
    let backlog = Backlog::of_all(keyspace);
    text.line("changes_rules", keyspace.change_rules.iter().len());
    text.line("changes_entries", backlog.length);
    text.line("changes_oldest_age_ms", backlog.oldest_age_ms);
    let recovered_at_ms = keyspace.change_rules.recovered_at_ms();
    text.line("changes_recovered_at_ms", recovered_at_ms.unwrap_or(0));
}
