//! What INFO says about the threads that serve client sockets.

use crate::client::info_text::Text;
use crate::client::io_threads::ThreadStats;
use crate::client::session::Session;
use crate::node::core::Core;

/// `# Threads`. Thread 0 is the command thread.
pub(super) fn threads(core: &Core, _: &Session, text: &mut Text) {
    let (io_threads, traffic) = (core.clients.io_threads(), core.stats.traffic);
    let threaded_count = io_threads.total().clients_count;
    let own = ThreadStats {
        clients_count: core.clients.sessions().len().saturating_sub(threaded_count),
        reads_count: traffic.reads_count,
        writes_count: traffic.writes_count,
    };
    for (number, it) in std::iter::once(own).chain(io_threads.stats()).enumerate() {
        let (clients, reads, writes) = (it.clients_count, it.reads_count, it.writes_count);
        let counts = format!("clients={clients},reads={reads},writes={writes}");
        text.line(&format!("io_thread_{number}"), counts);
    }
}

/// The reads and writes of all threads, for `# Stats`.
pub(super) fn socket_calls(core: &Core, text: &mut Text) {
    let own = core.stats.traffic;
    let threaded = core.clients.io_threads().total();
    let (reads, writes) = (threaded.reads_count, threaded.writes_count);
    text.line("total_reads_processed", own.reads_count + reads);
    text.line("total_writes_processed", own.writes_count + writes);
    text.line("io_threaded_reads_processed", reads);
    text.line("io_threaded_writes_processed", writes);
}
