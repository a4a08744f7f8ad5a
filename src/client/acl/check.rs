//! Checks a command's databases, name, keys and channels against one selector, and words the resulting
//! denials.

use holdfast_engine::command::{Channels, Reach};
use holdfast_engine::options::Compatibility;

use super::DatabaseScope;
use super::selector::{Access, Selector};
use crate::client::keys;
use crate::client::registry::Registered;

const INDEX_DENIED: &str =
    "NOPERM this user has no permissions to access all keys with the index's prefixes";

/// The reason for a denial. If several selectors deny a command, the greatest reason is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Denied {
    /// The database at this argument index is not allowed. 0 stands for one that is not named.
    Database(usize),
    /// The command is not allowed.
    Command,
    /// The command that the arguments imply is not allowed.
    Implied,
    /// The key at this argument index is not allowed.
    Key(usize),
    /// The channel at this argument index is not allowed.
    Channel(usize),
}

impl Denied {
    /// The error reply to a denied command.
    pub(crate) fn text(
        self,
        compatibility: Compatibility,
        user: &[u8],
        command: &Registered,
    ) -> String {
        if self.concerns_index(command) {
            return INDEX_DENIED.to_owned();
        }
        if compatibility.is_eight() {
            return format!("NOPERM {}", self.text_of_eight(user, command));
        }
        let what = match self {
            Self::Command | Self::Implied => {
                return format!(
                    "NOPERM this user has no permissions to run the '{}' command",
                    self.command_name(command)
                );
            }
            Self::Database(_) => return "NOPERM No permissions to access database".to_owned(),
            Self::Key(_) => "keys",
            Self::Channel(_) => "channels",
        };
        format!("NOPERM this user has no permissions to access one of the {what} used as arguments")
    }

    /// The reason given by EXEC for a command whose permission was revoked after it was queued.
    pub(crate) const fn text_at_exec(self) -> &'static str {
        match self {
            Self::Database(_) => "no permission to access the database",
            Self::Command => "no permission to execute the command or subcommand",
            Self::Implied => "no permission to execute a command that these arguments imply",
            Self::Key(_) => "no permission to touch the specified keys",
            Self::Channel(_) => "no permission to access one of the channels used as arguments",
        }
    }

    /// The error that `redis.call` raises.
    pub(crate) fn text_in_script(
        self,
        compatibility: Compatibility,
        user: &[u8],
        command: &Registered,
    ) -> String {
        if self.concerns_index(command) {
            return INDEX_DENIED.to_owned();
        }
        if compatibility.is_eight() || self == Self::Implied {
            return format!(
                "ERR ACL failure in script: {}",
                self.text_of_eight(user, command)
            );
        }
        let text = match self {
            Self::Database(_) => "ERR ACL failure in script: No permissions to access database",
            Self::Command | Self::Implied => {
                "ERR The user executing the script can't run this command or subcommand"
            }
            Self::Key(_) => {
                "ERR The user executing the script can't access at least one of the keys mentioned in the command arguments"
            }
            Self::Channel(_) => {
                "ERR The user executing the script can't publish to the channel mentioned in the command"
            }
        };
        text.to_owned()
    }

    /// The name of the command that is denied.
    fn command_name(self, command: &Registered) -> &'static str {
        match command.rules.implies {
            Some(implied) if self == Self::Implied => implied.name(),
            _ => command.full_name,
        }
    }

    fn concerns_index(self, command: &Registered) -> bool {
        matches!(self, Self::Key(_)) && command.rules.reach == Reach::Index
    }

    /// How Redis 8.8 words the reason.
    fn text_of_eight(self, user: &[u8], command: &Registered) -> String {
        match self {
            Self::Command | Self::Implied => format!(
                "User {} has no permissions to run the '{}' command",
                String::from_utf8_lossy(user),
                self.command_name(command)
            ),
            Self::Database(_) => "No permissions to access database".to_owned(),
            _ => format!("No permissions to access a {}", self.reason()),
        }
    }

    /// The reply of `ACL DRYRUN`.
    pub(crate) fn dry_run_text(
        self,
        compatibility: Compatibility,
        user: &[u8],
        command: &Registered,
        arguments: &[&[u8]],
    ) -> Vec<u8> {
        let object = self.object(command, arguments);
        let (doing, kind): (&[u8], &[u8]) = match self {
            Self::Database(at) => {
                let text = b" has no permissions to access database ";
                let word = arguments.get(at).copied().unwrap_or_default();
                return [b"User ", user, text, word].concat();
            }
            Self::Command | Self::Implied => (b"run", b"command"),
            Self::Key(_) => (b"access", b"key"),
            Self::Channel(_) => (b"access", b"channel"),
        };
        let subject = match compatibility {
            Compatibility::Seven => b"This user".to_vec(),
            Compatibility::Eight => [b"User ".as_slice(), user].concat(),
        };
        let parts: [&[u8]; 7] = [
            &subject,
            b" has no permissions to ",
            doing,
            b" the '",
            object,
            b"' ",
            kind,
        ];
        parts.concat()
    }

    /// The denied command name, key, channel or database.
    pub(crate) fn object<'a>(self, command: &Registered, arguments: &[&'a [u8]]) -> &'a [u8] {
        match self {
            Self::Command | Self::Implied | Self::Database(0) => {
                self.command_name(command).as_bytes()
            }
            Self::Key(at) | Self::Channel(at) | Self::Database(at) => {
                arguments.get(at).copied().unwrap_or_default()
            }
        }
    }

    /// The `reason` field of `ACL LOG`.
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::Database(_) => "database",
            Self::Command | Self::Implied => "command",
            Self::Key(_) => "key",
            Self::Channel(_) => "channel",
        }
    }
}

/// Checks that the selector allows the command and all of its keys, channels and databases.
pub(super) fn check(
    selector: &Selector,
    command: &Registered,
    arguments: &[&[u8]],
    scope: DatabaseScope,
) -> Result<(), Denied> {
    selector.databases.check(command, arguments, scope)?;
    if !selector.allows_command(command, arguments) {
        return Err(Denied::Command);
    }
    if !selector.all_keys {
        check_keys(selector, command, arguments)?;
    }
    if !selector.all_channels {
        check_channels(selector, command, arguments)?;
    }
    Ok(())
}

fn check_keys(
    selector: &Selector,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), Denied> {
    for (at, access) in keys::accesses(command, arguments) {
        let key = arguments.get(at).copied().unwrap_or_default();
        if !selector.allows_key(key, Access::of(access)) {
            return Err(Denied::Key(at));
        }
    }
    Ok(())
}

fn check_channels(
    selector: &Selector,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), Denied> {
    for at in command.rules.channel_positions(arguments.len()) {
        let channel = arguments[at];
        let is_allowed = if command.rules.has_channels(Channels::Pattern) {
            selector.allows_channel_pattern(channel)
        } else {
            selector.allows_channel(channel)
        };
        if !is_allowed {
            return Err(Denied::Channel(at));
        }
    }
    Ok(())
}
