//! `tls-auth-clients-user`: logs a connection in as the user that its certificate names. That happens
//! before its first command, and by the same check as AUTH.

use std::rc::Rc;

use super::check::{self, Need, Outcome};
use super::{Stop, logged_rules};
use crate::client::acl::DEFAULT_USER;
use crate::client::refusal::Refusal;
use crate::client::session::Session;
use crate::client::session::login::Certificate;
use crate::node::access::users;
use crate::node::core::Core;

/// Makes a new connection's first command look at its certificate.
pub(crate) fn expect(core: &Core, session: &mut Session) {
    if core.config.certificate_user.is_some() && session.stream.is_tls() {
        session.login.certificate = Certificate::Untried(0);
        session.login.unconfirmed = Some(logged_rules(core, DEFAULT_USER));
    }
}

/// Whether the certificate has a name that has yet to be tried. The first command is parsed before
/// that, and may be larger than a stranger's.
#[cold]
pub(crate) fn may_log_in(core: &Core, session: &Session) -> bool {
    matches!(session.login.certificate, Certificate::Untried(_)) && !names(core, session).is_empty()
}

/// Logs the session in by the first name of an enabled user. Without one, it keeps the default user.
///
/// # Errors
/// This node does not have the current rules of such a user yet.
pub(super) fn log_in(core: &mut Core, session: &mut Session) -> Result<(), Stop> {
    let Certificate::Untried(first) = session.login.certificate else {
        return Ok(());
    };
    let (names, mut verdict) = (names(core, session), Certificate::Unused);
    for (at, name) in names.iter().map(String::as_bytes).enumerate().skip(first) {
        session.login.certificate = Certificate::Untried(at);
        match check::advance(core, session, Need::Login(name)) {
            Outcome::Current => {}
            Outcome::Unknown => verdict = Certificate::Doubtful,
            Outcome::Pending => return Err(Stop::Wait),
            Outcome::Outdated => {
                // The refused command may be MULTI or SELECT, without which no later one may run.
                session.close_after_replies();
                return Err(Stop::Refuse(Refusal::Loading));
            }
        }
        let user = core.clients.users().named(name);
        if let Some(user) = user.filter(|it| it.permissions().is_enabled).map(Rc::clone) {
            super::accept(core, session, user, None);
            return Ok(());
        }
    }
    session.login.certificate = verdict;
    if let Some(name) = names.last() {
        users::log_certificate_failure(core, session, name.as_bytes());
    }
    Ok(())
}

fn names(core: &Core, session: &Session) -> Vec<String> {
    let field = core.config.certificate_user;
    field.map_or_else(Vec::new, |field| session.stream.peer_names(field))
}
