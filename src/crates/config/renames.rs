//! `rename-command`: maps the names that clients and scripts use to the original command names. The Raft log, ACL rules,
//! statistics and peers use only the original names, so renames may change at any restart.

/// The original and the new name of each renamed command. An empty new name disables the command.
#[derive(Clone, Debug, Default)]
pub struct Renames(Vec<(&'static str, Box<[u8]>)>);

impl Renames {
    /// Whether no command is renamed.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Applies one `rename-command` line. Its names are resolved through the earlier lines.
    pub(super) fn add(
        &mut self,
        words: &[&[u8]],
        commands: &[&'static str],
    ) -> Result<(), &'static str> {
        let &[old, new] = words else {
            return Err("wrong number of arguments");
        };
        let command = |name| {
            let name = self.original_name(name)?;
            commands
                .iter()
                .copied()
                .find(|command| name.eq_ignore_ascii_case(command.as_bytes()))
        };
        let original = command(old).ok_or("No such command in rename-command")?;
        if command(new).is_some_and(|other| other != original) {
            return Err("Target command name already exists");
        }
        self.0.retain(|(renamed, _)| *renamed != original);
        self.0.push((original, new.into()));
        Ok(())
    }

    /// Replaces the first argument with the original command name. Returns `None` if that name was renamed away.
    pub fn translate<'l, 'w>(&self, line: &'l mut [&'w [u8]]) -> Option<&'l [&'w [u8]]> {
        let name = line.first_mut()?;
        *name = self.original_name(name)?;
        Some(line)
    }

    /// The original name of the command that was renamed to `name`.
    pub fn given(&self, name: &[u8]) -> Option<&'static [u8]> {
        let found = self
            .0
            .iter()
            .find(|(_, given)| !given.is_empty() && name.eq_ignore_ascii_case(given));
        found.map(|(original, _)| original.as_bytes())
    }

    fn original_name<'w>(&self, name: &'w [u8]) -> Option<&'w [u8]> {
        let is_renamed = self
            .0
            .iter()
            .any(|(original, _)| name.eq_ignore_ascii_case(original.as_bytes()));
        self.given(name).or((!is_renamed).then_some(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renames_apply_in_order() {
        let mut renames = Renames::default();
        let commands = ["del", "flushall", "get", "ping", "set"];
        let mut add = |old: &str, new: &str| {
            renames
                .add(&[old.as_bytes(), new.as_bytes()], &commands)
                .is_ok()
        };
        assert!(add("FLUSHALL", "") && add("get", "x") && add("set", "GET") && add("X", "y"));
        assert!(!add("flushall", "a") && !add("", "a") && !add("del", "y") && !add("del", "ping"));
        for (name, original) in [
            ("Y", Some("get")),
            ("get", Some("set")),
            ("DEL", Some("DEL")),
            ("set", None),
            ("FlushAll", None),
            ("", Some("")),
        ] {
            assert_eq!(
                renames.original_name(name.as_bytes()),
                original.map(str::as_bytes),
                "{name}"
            );
        }
    }
}
