//! [`Login`]: how a session came by its user, and whether the Raft log has confirmed that.
//! `node::logins` decides.

use std::sync::Arc;
use std::time::Instant;

use crate::client::acl::User;
use crate::client::acl::rule::PasswordHash;
use crate::client::forwarding::questions::{Answer, Ticket};

/// A user's rules in this node's copy of the log, or `None` if that does not define the user.
pub(crate) type LoggedRules = Option<Arc<[u8]>>;

/// The login of a session. Those that the server opens itself are confirmed.
#[derive(Debug, Default)]
pub(crate) struct Login {
    /// The password that the client has given.
    pub(crate) password: Option<PasswordHash>,
    pub(crate) certificate: Certificate,
    /// Set while it is unknown whether these rules, which accepted the login, were current.
    pub(crate) unconfirmed: Option<LoggedRules>,
    /// The latest attempt to find that out.
    pub(crate) check: Option<Box<Check>>,
}

/// What the client's certificate has to do with its login.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Certificate {
    #[default]
    Unused,
    /// Its names from this position on have yet to be tried.
    Untried(usize),
    /// It names no user that this node had, but no leader could confirm that.
    Doubtful,
    /// It names the user, and stands for a password.
    Accepted,
}

/// An attempt to find out whether this node has the committed rules of a user.
#[derive(Debug)]
pub(crate) struct Check {
    pub(crate) user: Box<[u8]>,
    pub(crate) began: Instant,
    /// The question to the leader, with the rules that this node had then.
    pub(crate) asked: Option<(Ticket, LoggedRules)>,
    /// Whether the question had the digest of the rules. The answer counts even if that leader is gone.
    pub(crate) has_sent_digest: bool,
}

impl Login {
    /// Whether the session's commands may reach the log and other nodes.
    #[inline]
    pub(crate) const fn is_confirmed(&self) -> bool {
        self.unconfirmed.is_none()
    }

    /// Whether the leader has been asked, and has yet to answer.
    pub(crate) fn awaits_answer(&self) -> bool {
        let asked = self.check.as_ref().and_then(|it| it.asked.as_ref());
        asked.is_some_and(|(ticket, _)| ticket.answer().is_none())
    }

    /// Whether the leader has said that the rules which accepted the login were current.
    pub(crate) fn was_current(&self, user: &User) -> bool {
        let check = self.check.as_ref().filter(|it| it.user == user.name);
        let asked = check.and_then(|it| it.asked.as_ref());
        asked.is_some_and(|(ticket, rules)| {
            ticket.answer() == Some(&Answer::Same) && self.unconfirmed.as_ref() == Some(rules)
        })
    }

    /// Whether the client has logged in with a password or a certificate.
    pub(crate) fn has_credentials(&self) -> bool {
        self.password.is_some() || self.certificate == Certificate::Accepted
    }

    /// Whether `user` would accept the same login now.
    pub(crate) fn is_valid_for(&self, user: &User) -> bool {
        match self.password {
            Some(password) => user.permissions().accepts_hash(password),
            None if self.certificate == Certificate::Accepted => user.permissions().is_enabled,
            None => user.is_passwordless(),
        }
    }
}
