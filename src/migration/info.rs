//! The INFO fields that describe imports, exports and the copy of a primary.

use std::sync::atomic::Ordering;

use holdfast_engine::copies;
use holdfast_engine::copies::Skipping;

use crate::client::info_text::Text;
use crate::migration::state::queue::Jobs;
use crate::migration::state::source;
use crate::node::access::users;
use crate::node::core::Core;

/// The state of the copy of a primary.
pub(crate) fn copy(core: &Core, text: &mut Text) {
    let state = source::copy::state(core);
    text.line("holdfast_copy_state", state.stage.name());
    if state.stage != copies::Stage::None {
        text.line("holdfast_copy_source", &state.source);
        text.line("holdfast_copy_of_cluster", u8::from(state.is_of_cluster));
        let has_skipped = state.skipping == Skipping::Done;
        text.line("holdfast_copy_skipped", u8::from(has_skipped));
    }
    if !state.note.is_empty() {
        text.line("holdfast_copy_note", &state.note);
    }
    if core.features.migration.primary().has_last_copy() {
        text.line("holdfast_copy_is_last", 1);
    }
    if source::copy::is_in_doubt(core) {
        text.line("holdfast_copy_in_doubt", 1);
    }
    // A copy would outlast that password.
    if users::has_temporary_password(core) {
        text.line("holdfast_password_is_temporary", 1);
    }
    // A copy that was promoted before it had any data leaves no logged state.
    let remembered = &core.features.migration.primary().copy.missing_slots;
    if let Some(slots) = state.missing_slots.as_ref().or(remembered.as_ref()) {
        text.line("master_missing_slots", slots);
    }
}

/// The status of HOLDFAST EXPORT and HOLDFAST IMPORT.
pub(crate) fn transfers(jobs: &Jobs, text: &mut Text) {
    let underway = jobs.underway.as_ref();
    let path = underway.map_or_else(String::new, |(job, _)| job.path().display().to_string());
    let seconds = underway.map_or(-1, |(_, since)| i128::from(since.elapsed().as_secs()));
    text.line("transfer_in_progress", u8::from(underway.is_some()));
    text.line("transfer_path", path);
    text.line("transfer_time_sec", seconds);
    imported(jobs, text);
    match &jobs.last_export {
        None => text.line("export_last_status", "none"),
        Some(Err(error)) => {
            text.line("export_last_status", "err");
            text.line("export_last_error", error);
        }
        Some(Ok(done)) => {
            text.line("export_last_status", "ok");
            text.line("export_last_path", done.path.display());
            text.line("export_last_keys", done.keys_count);
            text.line("export_last_bytes", done.bytes);
            text.line("export_last_index", done.index);
            text.line("export_last_losses_count", done.losses.count());
            text.line("export_last_losses", done.losses.in_one_line());
        }
    }
}

/// The result of the last import.
fn imported(jobs: &Jobs, text: &mut Text) {
    text.line("import_items", jobs.items_count);
    match &jobs.last_import {
        None => text.line("import_last_status", "none"),
        Some(Err(error)) => {
            text.line("import_last_status", "err");
            text.line("import_last_error", error);
        }
        Some(Ok(done)) => {
            text.line("import_last_status", "ok");
            text.line("import_last_path", done.path.display());
            text.line("import_last_keys", done.counts.keys);
            text.line("import_last_commands", done.counts.commands);
            text.line("import_last_expired", done.counts.expired);
            text.line("import_last_skipped", done.counts.skipped);
            let foreign_count = jobs.foreign_count.load(Ordering::Relaxed);
            text.line("import_last_other_shards", foreign_count);
            if let Some(slots) = jobs.missing_slots.get() {
                text.line("import_last_missing_slots", slots);
            }
            text.line("import_last_digest", done.counts.digest);
        }
    }
}
