//! The sizes that are fixed in a real server. A plan's `option` lines set them by their former names.

use holdfast::server::simulation::Tuning;

type Set = fn(&mut Tuning, usize);

const SIZES: [(&str, Set); 4] = [
    ("holdfast-batch-bytes-target", |tuning, bytes| {
        tuning.batch_bytes_target = bytes;
    }),
    ("holdfast-batches-in-flight-max", |tuning, count| {
        tuning.batches_in_flight_max = (count > 0).then_some(count);
    }),
    ("holdfast-held-bytes-max", |tuning, bytes| {
        tuning.held_bytes_max = bytes;
    }),
    ("holdfast-receipt-bytes-max", |tuning, bytes| {
        tuning.receipt_bytes_max = bytes;
    }),
];

/// Sets the size with this name. Returns false if the name is that of an option or a flag.
pub(crate) fn tune(tuning: &mut Tuning, name: &str, value: &str) -> Result<bool, String> {
    let Some((_, set)) = SIZES.iter().find(|it| it.0 == name) else {
        return Ok(false);
    };
    let (digits, scale) = value.strip_suffix("kb").map_or((value, 1), |it| (it, 1024));
    let number: u32 = digits
        .parse()
        .map_err(|_| format!("{name} takes a number, as in 100 or 1kb"))?;
    set(tuning, number as usize * scale);
    Ok(true)
}
