//! Turns notices into the channels and payloads that subscribers get, in Redis's order.

use super::{Notice, NotifyClasses, SUBKEY};

/// Calls `send` with the channel and payload of each message that `classes` enables.
pub fn publish(notices: &[Notice], classes: NotifyClasses, mut send: impl FnMut(&[u8], &[u8])) {
    for group in notices.chunk_by(|_, next| next.event == SUBKEY) {
        let [notice, subkeys @ ..] = group else {
            continue;
        };
        let (key, event) = (&*notice.key, notice.event.as_bytes());
        let mut message = |class, family: &str, name: &[&[u8]], payload: &[&[u8]]| {
            if classes.has(class) {
                let prefix = format!("__{family}@{}__:", notice.database.0);
                let channel = [&[prefix.as_bytes()], name].concat().concat();
                send(&channel, &payload.concat());
            }
        };
        message(NotifyClasses::KEYSPACE, "keyspace", &[key], &[event]);
        message(NotifyClasses::KEYEVENT, "keyevent", &[event], &[key]);
        if subkeys.is_empty() {
            continue;
        }
        let list: Vec<_> = subkeys.iter().map(|it| with_length(&it.key)).collect();
        let list = list.join(&b',');
        let (class, payload) = (NotifyClasses::SUBKEYSPACE, [event, b"|", &list]);
        message(class, "subkeyspace", &[key], &payload);
        let (class, counted_key) = (NotifyClasses::SUBKEYEVENT, with_length(key));
        message(class, "subkeyevent", &[event], &[&counted_key, b"|", &list]);
        // A line feed separates the key from the subkey, so the key may not have one.
        if !key.contains(&b'\n') {
            for subkey in subkeys {
                let (class, name) = (NotifyClasses::SUBKEYSPACE_ITEM, [key, b"\n", &subkey.key]);
                message(class, "subkeyspaceitem", &name, &[event]);
            }
        }
        let class = NotifyClasses::SUBKEYSPACE_EVENT;
        message(class, "subkeyspaceevent", &[event, b"|", key], &[&list]);
    }
}

/// `<length>:<bytes>`
fn with_length(bytes: &[u8]) -> Vec<u8> {
    [format!("{}:", bytes.len()).as_bytes(), bytes].concat()
}

#[cfg(test)]
mod tests;
