//! The text of the identity file: one field in each line, and a checksum of them in the last.
//!
//! The server accepts only an intact file, through [`IdentityText::parse`]. The doctor also works on
//! damaged directories, so it reads single fields, whatever the other lines hold.

use holdfast_engine::level::{FormatLevel, IDENTITY_MAGIC};

/// The name of the identity file in a data directory.
pub const IDENTITY_FILE: &str = "identity";

const NODE_ID: &str = "node-id";
const LOG_ID: &str = "log-id";
const HASH_SEED: &str = "hash-seed";
const CLUSTER_ID: &str = "cluster-id";
const FORMER_CLUSTER_ID: &str = "former-cluster-id";

/// The contents of an identity file, which may be damaged.
#[derive(Debug)]
pub struct IdentityText(pub String);

/// The fields of an intact identity file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdentityFields {
    /// The format level of the data directory.
    pub level: FormatLevel,
    /// The node's id in its cluster.
    pub node_id: u64,
    /// The id that every segment of the log carries.
    pub log_id: [u8; 16],
    /// The seed of the keyspace's hash.
    pub hash_seed: u64,
    /// The node's cluster, once it has joined one.
    pub cluster_id: Option<[u8; 16]>,
    /// The node's cluster before `--force-new-cluster`.
    pub former_cluster_id: Option<[u8; 16]>,
}

/// The line at which an identity file was found to be damaged.
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidLine {
    /// The line number, starting at 1.
    pub number: usize,
    /// What the line should contain.
    pub expected: &'static str,
    /// What the line contains.
    pub found: String,
}

impl IdentityText {
    /// Parses the whole file.
    ///
    /// # Errors
    /// The text is not exactly what [`IdentityFields::to_text`] writes.
    pub fn parse(&self) -> Result<IdentityFields, InvalidLine> {
        let line = |number: usize| self.0.lines().nth(number - 1).unwrap_or_default();
        let value = |number, name| value_in(line(number), name);
        let invalid = |number, expected| InvalidLine {
            number,
            expected,
            found: line(number).to_owned(),
        };
        let level = value(1, IDENTITY_MAGIC).and_then(|text| FormatLevel::parse(text.as_bytes()));
        let node_id = value(2, NODE_ID).and_then(|text| text.parse().ok());
        let log_id = value(3, LOG_ID).and_then(parse_id);
        let hash_seed = value(4, HASH_SEED).and_then(parse_seed);
        let former = value(5, FORMER_CLUSTER_ID).or_else(|| value(6, FORMER_CLUSTER_ID));
        let fields = IdentityFields {
            level: level.ok_or_else(|| invalid(1, "the header with the format level"))?,
            node_id: node_id.ok_or_else(|| invalid(2, "the node's id"))?,
            log_id: log_id.ok_or_else(|| invalid(3, "the log's id"))?,
            hash_seed: hash_seed.ok_or_else(|| invalid(4, "the hash seed"))?,
            cluster_id: value(5, CLUSTER_ID).and_then(parse_id),
            former_cluster_id: former.and_then(parse_id),
        };
        if fields.to_text() != self.0 {
            return Err(invalid(5, "the checksum of the lines above"));
        }
        Ok(fields)
    }

    /// Whether the last line is the checksum of the lines before it.
    #[must_use]
    pub fn has_valid_checksum(&self) -> bool {
        let lines = self.0.trim_end().rsplit_once('\n');
        lines.is_some_and(|(body, last)| last == checksum_line(&format!("{body}\n")))
    }

    /// The id of the log.
    #[must_use]
    pub fn log_id(&self) -> Option<[u8; 16]> {
        let id = u128::from_str_radix(self.field(LOG_ID)?, 16).ok()?;
        Some(id.to_be_bytes())
    }

    /// The seed of the keyspace's hash.
    #[must_use]
    pub fn hash_seed(&self) -> Option<u64> {
        parse_seed(self.field(HASH_SEED)?)
    }

    /// The id of the node's cluster, in hexadecimal.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        self.field(CLUSTER_ID)
    }

    /// The id of the node's cluster before `--force-new-cluster`, in hexadecimal.
    #[must_use]
    pub fn former_cluster_id(&self) -> Option<&str> {
        self.field(FORMER_CLUSTER_ID)
    }

    /// Whether any line has this hexadecimal id, even one whose name is damaged.
    #[must_use]
    pub fn has_id(&self, id: &str) -> bool {
        self.0.split_whitespace().any(|word| word == id)
    }

    fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| value_in(line, name))
    }
}

impl IdentityFields {
    /// The contents of the file.
    #[must_use]
    pub fn to_text(&self) -> String {
        let (level, node_id, log_id) = (self.level, self.node_id, hex::encode(self.log_id));
        let mut body = format!(
            "{IDENTITY_MAGIC} {level}\n{NODE_ID} {node_id}\n{LOG_ID} {log_id}\n{HASH_SEED} {:016x}\n",
            self.hash_seed
        );
        if let Some(id) = self.cluster_id {
            body.push_str(&format!("{CLUSTER_ID} {}\n", hex::encode(id)));
        }
        if let Some(id) = self.former_cluster_id {
            body.push_str(&format!("{FORMER_CLUSTER_ID} {}\n", hex::encode(id)));
        }
        format!("{body}{}\n", checksum_line(&body))
    }
}

/// Parses the id of a log or a cluster: 32 hexadecimal digits.
#[must_use]
pub fn parse_id(text: &str) -> Option<[u8; 16]> {
    hex::FromHex::from_hex(text).ok()
}

pub(crate) fn parse_seed(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

fn value_in<'l>(line: &'l str, name: &str) -> Option<&'l str> {
    line.strip_prefix(name)?.strip_prefix(' ')
}

fn checksum_line(body: &str) -> String {
    format!("crc32 {:08x}", crc32fast::hash(body.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIELDS: IdentityFields = IdentityFields {
        level: FormatLevel::ONE,
        node_id: 1,
        log_id: [0xa1; 16],
        hash_seed: 7,
        cluster_id: Some([0xb2; 16]),
        former_cluster_id: Some([0xc3; 16]),
    };

    #[test]
    fn each_cluster_id_is_optional() {
        for cluster_id in [None, FIELDS.cluster_id] {
            for former_cluster_id in [None, FIELDS.former_cluster_id] {
                let fields = IdentityFields {
                    cluster_id,
                    former_cluster_id,
                    ..FIELDS
                };
                let text = IdentityText(fields.to_text());
                assert_eq!(text.parse(), Ok(fields));
                assert!(text.has_valid_checksum(), "{text:?}");
                assert_eq!(text.cluster_id().and_then(parse_id), cluster_id);
            }
        }
    }

    #[test]
    fn a_damaged_file_is_refused_but_its_other_fields_can_be_read() {
        let text = IdentityText(FIELDS.to_text().replace("node-id 1\n", ""));
        assert_eq!(text.parse().map_err(|line| line.number), Err(2));
        assert!(!text.has_valid_checksum());
        assert_eq!(text.log_id(), Some(FIELDS.log_id));
        assert_eq!(text.hash_seed(), Some(FIELDS.hash_seed));
        assert_eq!(text.former_cluster_id(), Some("c3".repeat(16).as_str()));
    }
}
