//! The INFO sections `commandstats`, `errorstats`, `latencystats` and `keyspace`.

use holdfast_config::Config;
use holdfast_engine::keyspace::DatabaseIndex;

use crate::client::info_text::Text;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;

/// `# Commandstats`: one line per command that has been called.
pub(super) fn commands(core: &Core, _: &Session, text: &mut Text) {
    for command in core.execution.registry().iter() {
        write_calls(&core.config, command, text);
        for subcommand in &command.subcommands {
            write_calls(&core.config, subcommand, text);
        }
    }
}

fn write_calls(config: &Config, command: &Registered, text: &mut Text) {
    let calls = &command.calls;
    let (count, micros) = (calls.count.get(), calls.micros.get());
    let (rejected, failed) = (calls.rejected.get(), calls.failed.get());
    if count + rejected + failed == 0 {
        return;
    }
    let mean = micros as f64 / count.max(1) as f64;
    // A Redis 7.0 program may expect the line to end with `failed_calls`.
    let slow = match &command.slow_calls {
        slow if slow.count() == 0 || !config.engine.compatibility.is_eight() => String::new(),
        slow => format!(
            ",slowlog_count={},slowlog_time_ms_sum={:.2},slowlog_time_ms_max={:.2}",
            slow.count(),
            slow.sum_ms(),
            slow.max_ms()
        ),
    };
    text.line(
        &format!("cmdstat_{}", command.full_name),
        format_args!(
            "calls={count},usec={micros},usec_per_call={mean:.2},rejected_calls={rejected},failed_calls={failed}{slow}"
        ),
    );
}

/// `# Latencystats`: latency percentiles of each command that has been called.
pub(super) fn latencies(core: &Core, _: &Session, text: &mut Text) {
    for command in core.execution.registry().iter() {
        write_percentiles(&core.config, command, text);
        for subcommand in &command.subcommands {
            write_percentiles(&core.config, subcommand, text);
        }
    }
}

fn write_percentiles(config: &Config, command: &Registered, text: &mut Text) {
    let durations = &command.calls.durations;
    let percentiles = &config.latency_percentiles;
    if durations.count() == 0 || percentiles.is_empty() {
        return;
    }
    let shown: Vec<_> = percentiles
        .iter()
        .map(|&percent| format!("p{percent}={:.3}", durations.percentile_micros(percent)))
        .collect();
    let name = format!("latency_percentiles_usec_{}", command.full_name);
    text.line(&name, shown.join(","));
}

/// `# Errorstats`: error replies by error code.
pub(super) fn errors(core: &Core, _: &Session, text: &mut Text) {
    let mut errors: Vec<_> = core.stats.errors.iter().collect();
    errors.sort_unstable();
    for (code, count) in errors {
        text.line(&format!("errorstat_{code}"), format_args!("count={count}"));
    }
}

/// `# Keyspace`: the non-empty databases. The section is empty while the node is stepping down,
/// because its last writes may never commit.
pub(super) fn keyspace(core: &Core, _: &Session, text: &mut Text) {
    let keyspace = core.group.keyspace();
    if core.group.is_stepping_down() {
        return;
    }
    for number in 0..keyspace.served_databases_count() {
        let index = DatabaseIndex(number);
        let keys = keyspace.len(index);
        if keys > 0 {
            let expires = keyspace.volatile_len(index);
            let mean_ms = keyspace.mean_ttl_ms(index);
            // Valkey's name for it, `keys_with_volatile_items`, is not added: redis_exporter drops
            // a line with more than four parts.
            let hashes = keyspace.expiring_hashes_len(index);
            text.line(
                &format!("db{number}"),
                format_args!("keys={keys},expires={expires},avg_ttl={mean_ms},subexpiry={hashes}"),
            );
        }
    }
}
