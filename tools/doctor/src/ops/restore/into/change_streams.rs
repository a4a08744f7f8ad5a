//! `ChangeStreams`: the streams that the server has filled itself, which `--exact` leaves alone.

use std::collections::BTreeSet;

use holdfast_formats::parse_i64;

use crate::ops::live::nodes::{NodeId, Nodes, code_of};

/// Those of one node and database.
pub(super) struct ChangeStreams {
    node: NodeId,
    database: u64,
    rule_names: Vec<Vec<u8>>,
    keys: BTreeSet<Vec<u8>>,
}

impl ChangeStreams {
    /// If the node does not tell, it still refuses to delete the streams that its rules fill.
    pub(super) fn read(nodes: &mut Nodes<'_>, node: NodeId, database: u64) -> Self {
        let words = nodes
            .list(node, database, &[b"CHANGES", b"LIST"])
            .unwrap_or_default();
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let (mut rule_names, mut keys) = (Vec::new(), BTreeSet::new());
        let (mut last_name, mut last_key) = (None, None);
        for fields in words.windows(3) {
            match fields {
                [b"name", name, b"key"] => last_name = Some(name.to_vec()),
                [b"key", key, b"ops"] => last_key = Some(key.to_vec()),
                [b"db", number, b"maxlen"] if parse_i64(number) == database.try_into().ok() => {
                    rule_names.extend(last_name.take());
                    keys.extend(last_key.take());
                }
                _ => {}
            }
        }
        Self {
            node,
            database,
            rule_names,
            keys,
        }
    }

    /// Whether a rule fills this key now.
    pub(super) fn is_filled(&self, key: &[u8]) -> bool {
        self.keys.contains(key)
    }

    /// Whether a rule has filled this key on a shard that gave its slot away. If its entries cannot
    /// be read, its name decides.
    pub(super) fn was_filled(&self, nodes: &mut Nodes<'_>, key: &[u8]) -> bool {
        let mut suffixes = self
            .rule_names
            .iter()
            .filter_map(|name| key.strip_prefix(name.as_slice()));
        if !suffixes.any(|it| it.is_empty() || it.starts_with(b":{")) {
            return false;
        }
        let first: [&[u8]; 6] = [b"XRANGE", key, b"-", b"+", b"COUNT", b"1"];
        match nodes.list(self.node, self.database, &first).as_deref() {
            Ok([_id, field, rest @ ..]) => field == b"op" && rest.iter().any(|it| it == b"left"),
            Ok(_) => true,
            Err(error) => code_of(error) != "WRONGTYPE",
        }
    }
}
