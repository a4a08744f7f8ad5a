//! `rename-command`: the names by which clients and scripts know commands. All behind them (the log, ACL rules, statistics, other
//! nodes) uses the commands' own names, so a rename can be changed at any start.

/// Commands by their own names, each with the one that it was given: an empty one if it is switched off.
#[derive(Clone, Debug, Default)]
pub struct Renames(Vec<(&'static str, Box<[u8]>)>);

impl Renames {
    /// Whether no command is renamed.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the words of a line, which sees the names that those before it have left.
    pub(super) fn add(
        &mut self,
        words: &[&[u8]],
        commands: &[&'static str],
    ) -> Result<(), &'static str> {
        let &[old, new] = words else {
            return Err("wrong number of arguments");
        };
        let command = |name| {
            let name = self.own_name(name)?;
            commands
                .iter()
                .copied()
                .find(|command| name.eq_ignore_ascii_case(command.as_bytes()))
        };
        let own = command(old).ok_or("No such command in rename-command")?;
        if command(new).is_some_and(|other| other != own) {
            return Err("Target command name already exists");
        }
        self.0.retain(|(renamed, _)| *renamed != own);
        self.0.push((own, new.into()));
        Ok(())
    }

    /// Puts the command's own name in front of a line. `None` if the name that stood there was taken away.
    pub fn translate<'l, 'w>(&self, line: &'l mut [&'w [u8]]) -> Option<&'l [&'w [u8]]> {
        let name = line.first_mut()?;
        *name = self.own_name(name)?;
        Some(line)
    }

    /// The own name of the command that was given this one.
    pub fn given(&self, name: &[u8]) -> Option<&'static [u8]> {
        let found = self
            .0
            .iter()
            .find(|(_, given)| !given.is_empty() && name.eq_ignore_ascii_case(given));
        found.map(|(own, _)| own.as_bytes())
    }

    fn own_name<'w>(&self, name: &'w [u8]) -> Option<&'w [u8]> {
        let is_taken_away = self
            .0
            .iter()
            .any(|(own, _)| name.eq_ignore_ascii_case(own.as_bytes()));
        self.given(name).or((!is_taken_away).then_some(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_sees_the_names_that_those_before_have_left() {
        let mut renames = Renames::default();
        let commands = ["del", "flushall", "get", "ping", "set"];
        let mut add = |old: &str, new: &str| {
            renames
                .add(&[old.as_bytes(), new.as_bytes()], &commands)
                .is_ok()
        };
        assert!(add("FLUSHALL", "") && add("get", "x") && add("set", "GET") && add("X", "y"));
        assert!(!add("flushall", "a") && !add("", "a") && !add("del", "y") && !add("del", "ping"));
        for (name, own) in [
            ("Y", Some("get")),
            ("get", Some("set")),
            ("DEL", Some("DEL")),
            ("set", None),
            ("FlushAll", None),
            ("", Some("")),
        ] {
            assert_eq!(
                renames.own_name(name.as_bytes()),
                own.map(str::as_bytes),
                "{name}"
            );
        }
    }
}
