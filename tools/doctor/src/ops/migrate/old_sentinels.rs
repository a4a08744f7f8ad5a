//! Finds the Sentinels that could make a second primary. One that is stopped shows nowhere, but fails over
//! when it starts again. So the note has all that a run has seen.

use super::Migration;
use super::facts::Sentinels;
use super::peer::Peer;
use super::sentinels::{Watchers, masters_at, sentinel_at};

impl Migration<'_> {
    pub(super) fn note_sentinels(&mut self) -> Result<(), String> {
        self.add_sentinels()?;
        self.group.write_note()
    }

    /// The findings about those that neither have been told to forget the primary, nor are going to be.
    pub(super) fn of_old_sentinels(&mut self) -> Result<Vec<String>, String> {
        self.add_sentinels()?;
        let (note, saved) = (&self.group.note, self.saved_sentinels());
        let mut findings = Vec::new();
        for (address, name) in &note.watchers {
            let mut sentinel = sentinel_at(self.sentinel_login(), address)?;
            if self.options.ignores(address) || saved.is_some_and(|it| it.has(&sentinel)) {
                continue;
            }
            let text = match masters_at(&mut sentinel) {
                Err(error) => format!(
                    "cannot read a Sentinel, which could come back and promote an old node ({error}); start it"
                ),
                // The cut-over tells the connected ones, or does not begin.
                Ok(_) if self.source.sentinels() != Sentinels::None => continue,
                Ok(masters) if masters.iter().any(|it| it.text("name") == name) => format!(
                    "the Sentinel {address} still watches {name}, and could promote an old node; send it SENTINEL REMOVE"
                ),
                Ok(_) => continue,
            };
            findings.extend(self.options.finding(address, &text));
        }
        let (count, known_count) = (note.watchers_count, note.watchers.len());
        if count > known_count && self.source.sentinels() != Sentinels::Unknown {
            let text = format!(
                "{count} Sentinel(s) have watched the source, but only {known_count} are known, and the others could \
                 come back and promote an old node; start them and give the URL of one"
            );
            findings.extend(self.options.finding("sentinels", &text));
        }
        Ok(findings)
    }

    /// The findings about Holdfast's nodes, for as long as Sentinels watch the source or are going to.
    pub(super) fn of_priorities(&mut self) -> Vec<String> {
        let is_watched =
            self.source.sentinels() != Sentinels::None || self.saved_sentinels().is_some();
        let members = self.group.members.iter_mut().filter(|_| is_watched);
        let finding = |node: &mut Peer| {
            of_priority(node).unwrap_or_else(|error| {
                let text =
                    format!("{error}; start it, so that its replica-priority can be checked");
                self.options.finding(&node.name(), &text)
            })
        };
        members.filter_map(finding).collect()
    }

    /// Adds those that show now to this reading of the note.
    fn add_sentinels(&mut self) -> Result<(), String> {
        let listed = self.source.watchers_mut().map(Watchers::sentinels);
        let name = self.source.watchers().map_or("", |it| &it.name);
        for address in listed.transpose()?.unwrap_or_default() {
            let sentinel = sentinel_at(self.sentinel_login(), &address)?;
            if !sentinel.is_among(self.group.note.watchers.keys()) {
                self.group.note.watchers.insert(address, name.to_owned());
            }
        }
        let note = &mut self.group.note;
        note.watchers_count = note.watchers_count.max(self.source.sentinels_count);
        Ok(())
    }
}

/// The finding, if a Sentinel could promote this node of Holdfast.
pub(super) fn of_priority(node: &mut Peer) -> Result<Option<String>, String> {
    node.read_options()?;
    Ok((node.options.text("replica-priority") != "0").then(|| {
        format!(
            "a Sentinel could promote {}; give it `replica-priority 0`, also in its configuration",
            node.name()
        )
    }))
}
