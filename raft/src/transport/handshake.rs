//! The greeting: two nodes prove to each other that they know the cluster's secret, then say who they are.
//!
//! Caller: HELLO (version, purpose, both ids, a nonce). Answerer: CHALLENGE (its nonce, and a proof over both). Caller: PROOF
//! (who it is, and its own proof). Answerer: WELCOME (who it is, and a proof), or REFUSED with the reason in words. Proofs are
//! HMAC-SHA256 under the secret over all that was said before; nothing about a node is told to a stranger. With no secret set
//! the same happens under an empty one, which proves nothing: the server warns of that.

use std::io;

use bytes::BufMut as _;
use hmac::{Hmac, Mac as _};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use crate::ClusterId;
use crate::transport::frame::{Frame, Link, malformed};
use crate::transport::membership_status::{Confirmed, MembershipAt};
use crate::transport::message::kind;
use crate::transport::{PROTOCOL_VERSION, Purpose};

type Proof = [u8; 32];
type Nonce = [u8; 16];

#[derive(Debug, Serialize, Deserialize)]
struct Hello {
    version: u32,
    purpose: Purpose,
    from: u64,
    to: u64,
    nonce: Nonce,
}

#[derive(Debug, Serialize, Deserialize)]
struct Challenge {
    nonce: Nonce,
    proof: Proof,
}

#[derive(Debug, Serialize, Deserialize)]
struct Introduction {
    about: About,
    proof: Proof,
}

/// What a node says of itself once the other has proved that it knows the secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct About {
    /// Its data directory.
    pub(crate) dir_id: [u8; 16],
    /// The directory that it wants to speak to, if it knows.
    pub(crate) expected_dir_id: Option<[u8; 16]>,
    /// What that directory has confirmed to this node while it led.
    pub(crate) confirmed: Option<Confirmed>,
    /// Its cluster; a pristine node has none.
    pub(crate) cluster: Option<ClusterId>,
    /// The cluster that knows the node by another directory.
    pub(crate) former_cluster: Option<ClusterId>,
    /// Whether it was started to rejoin a cluster: then it is not as pristine as its disk, either.
    #[serde(default)]
    pub(crate) rejoins: bool,
    /// The newest membership that it has in its log, if that names its directory.
    pub(crate) named_at: Option<MembershipAt>,
    /// The checksum of the list of nodes that it was started with.
    pub(crate) list: u32,
    /// Where clients reach it.
    pub(crate) client_address: String,
    /// Where peers reach it.
    pub(crate) peer_address: String,
    /// Where it reaches the members of the cluster, by their directories.
    pub(crate) members_at: Vec<([u8; 16], String)>,
    /// What its wall clock says, in milliseconds since 1970.
    pub(crate) wall_ms: i64,
}

/// A caller that has proved itself.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) id: u64,
    /// Whom it wants to reach.
    pub(crate) to: u64,
    pub(crate) purpose: Purpose,
    pub(crate) about: About,
}

/// Everything that both sides have said so far, under the secret.
#[derive(Clone)]
struct Transcript(Hmac<Sha256>);

impl Transcript {
    fn new(secret: &[u8]) -> Self {
        Self(Hmac::new_from_slice(secret).expect("HMAC takes keys of any length"))
    }

    fn add(&mut self, said: &[u8]) {
        self.0.update(&(said.len() as u64).to_le_bytes());
        self.0.update(said);
    }

    fn proof(&self, whose: &[u8]) -> Proof {
        let mut mac = self.clone();
        mac.add(whose);
        mac.0.finalize().into_bytes().into()
    }

    fn check(&self, whose: &[u8], proof: &Proof) -> io::Result<()> {
        let mut mac = self.clone();
        mac.add(whose);
        mac.0.verify_slice(proof).map_err(|_| {
            io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the other node has another cluster secret",
            )
        })
    }
}

const OF_ANSWERER: &[u8] = b"answerer";
const OF_CALLER: &[u8] = b"caller";
const OF_WELCOME: &[u8] = b"welcome";

fn nonce() -> io::Result<Nonce> {
    let mut nonce = Nonce::default();
    getrandom::fill(&mut nonce).map_err(io::Error::other)?;
    Ok(nonce)
}

fn text_of(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("numbers and strings always have a text")
}

async fn say(link: &mut Link, said_kind: u8, text: &[u8]) -> io::Result<()> {
    link.push(said_kind, 0, |out| out.put_slice(text))?;
    link.flush().await
}

async fn hear<T: for<'de> Deserialize<'de>>(
    link: &mut Link,
    expected: u8,
) -> io::Result<(T, Frame)> {
    let frame = link.next().await?;
    if frame.kind == kind::REFUSED {
        let reason = String::from_utf8_lossy(&frame.body).into_owned();
        return Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason));
    }
    if frame.kind != expected {
        return Err(malformed(format!(
            "kind {} in a greeting, where {expected} is due",
            frame.kind
        )));
    }
    let value = serde_json::from_slice(&frame.body)
        .map_err(|error| malformed(format!("a greeting: {error}")))?;
    Ok((value, frame))
}

/// Greets as the caller. Returns what the answerer says of itself.
///
/// # Errors
/// The other end refuses, by name; has another secret or version; or the connection breaks.
pub(crate) async fn call(
    link: &mut Link,
    secret: &[u8],
    (from, to): (u64, u64),
    purpose: Purpose,
    about: About,
) -> io::Result<About> {
    let hello = text_of(&Hello {
        version: PROTOCOL_VERSION,
        purpose,
        from,
        to,
        nonce: nonce()?,
    });
    let mut transcript = Transcript::new(secret);
    transcript.add(&hello);
    say(link, kind::HELLO, &hello).await?;

    let (challenge, _) = hear::<Challenge>(link, kind::CHALLENGE).await?;
    transcript.add(&challenge.nonce);
    transcript.check(OF_ANSWERER, &challenge.proof)?;

    transcript.add(&text_of(&about));
    let proof = transcript.proof(OF_CALLER);
    say(link, kind::PROOF, &text_of(&Introduction { about, proof })).await?;

    let (welcome, _) = hear::<Introduction>(link, kind::WELCOME).await?;
    transcript.add(&text_of(&welcome.about));
    transcript.check(OF_WELCOME, &welcome.proof)?;
    link.trust();
    Ok(welcome.about)
}

/// Greets as the answerer, up to the caller's proof; [`Answer::welcome`] or [`Answer::refuse`] ends it.
///
/// # Errors
/// The caller has another secret or version, or speaks something else, or the connection breaks.
pub(crate) async fn answer(link: &mut Link, secret: &[u8]) -> io::Result<(Caller, Answer)> {
    let (hello, frame) = hear::<Hello>(link, kind::HELLO).await?;
    if hello.version != PROTOCOL_VERSION {
        let reason = format!(
            "this node speaks version {PROTOCOL_VERSION} of the peers' protocol, node {} version {}",
            hello.from, hello.version
        );
        say(link, kind::REFUSED, reason.as_bytes()).await?;
        return Err(malformed(reason));
    }
    let mut transcript = Transcript::new(secret);
    transcript.add(&frame.body);
    let nonce = nonce()?;
    transcript.add(&nonce);
    let proof = transcript.proof(OF_ANSWERER);
    say(link, kind::CHALLENGE, &text_of(&Challenge { nonce, proof })).await?;

    let (introduction, _) = hear::<Introduction>(link, kind::PROOF).await?;
    transcript.add(&text_of(&introduction.about));
    if let Err(error) = transcript.check(OF_CALLER, &introduction.proof) {
        say(link, kind::REFUSED, b"another cluster secret").await?;
        return Err(error);
    }
    let caller = Caller {
        id: hello.from,
        to: hello.to,
        purpose: hello.purpose,
        about: introduction.about,
    };
    Ok((caller, Answer { transcript }))
}

/// How an answerer ends the greeting.
pub(crate) struct Answer {
    transcript: Transcript,
}

impl Answer {
    /// The caller may stay.
    ///
    /// # Errors
    /// The connection breaks.
    pub(crate) async fn welcome(mut self, link: &mut Link, about: About) -> io::Result<()> {
        self.transcript.add(&text_of(&about));
        let proof = self.transcript.proof(OF_WELCOME);
        say(
            link,
            kind::WELCOME,
            &text_of(&Introduction { about, proof }),
        )
        .await?;
        link.trust();
        Ok(())
    }

    /// The caller must go.
    ///
    /// # Errors
    /// The connection breaks.
    pub(crate) async fn refuse(self, link: &mut Link, reason: &str) -> io::Result<()> {
        say(link, kind::REFUSED, reason.as_bytes()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn about(dir: u8) -> About {
        About {
            dir_id: [dir; 16],
            expected_dir_id: None,
            confirmed: None,
            cluster: None,
            former_cluster: None,
            rejoins: false,
            named_at: None,
            list: 0,
            client_address: String::new(),
            peer_address: String::new(),
            members_at: Vec::new(),
            wall_ms: 0,
        }
    }

    async fn greet(
        caller: &'static [u8],
        answerer: &'static [u8],
    ) -> (io::Result<About>, io::Result<Caller>) {
        let (one, other) = tokio::io::duplex(1 << 16);
        let calling = tokio::spawn(async move {
            let mut link = Link::new(Box::new(one));
            call(&mut link, caller, (1, 2), Purpose::Append, about(1)).await
        });
        let mut link = Link::new(Box::new(other));
        let answered = match answer(&mut link, answerer).await {
            Ok((caller, answer)) => answer.welcome(&mut link, about(2)).await.map(|()| caller),
            Err(error) => Err(error),
        };
        drop(link);
        (calling.await.expect("no panic"), answered)
    }

    #[tokio::test]
    async fn those_who_share_a_secret_learn_of_each_other() {
        let (called, answered) = greet(b"secret", b"secret").await;
        assert_eq!(called.expect("welcome"), about(2));
        let caller = answered.expect("a caller");
        assert_eq!((caller.id, caller.to, caller.about), (1, 2, about(1)));
    }

    #[tokio::test]
    async fn another_secret_learns_nothing() {
        let (called, answered) = greet(b"secret", b"other").await;
        let refused = called.expect_err("another secret");
        assert!(
            refused.to_string().contains("another cluster secret"),
            "{refused}"
        );
        assert!(answered.is_err());
    }

    #[tokio::test]
    async fn another_version_is_refused_by_name() {
        let (one, other) = tokio::io::duplex(1 << 16);
        let mut calling = Link::new(Box::new(one));
        let hello = Hello {
            version: 999,
            purpose: Purpose::Append,
            from: 1,
            to: 2,
            nonce: nonce().expect("randomness"),
        };
        say(&mut calling, kind::HELLO, &text_of(&hello))
            .await
            .expect("room");
        assert!(answer(&mut Link::new(Box::new(other)), b"").await.is_err());
        let refused = hear::<Challenge>(&mut calling, kind::CHALLENGE).await;
        let words = refused.map(drop).expect_err("another version").to_string();
        assert!(words.contains("node 1 version 999"), "{words}");
    }

    #[tokio::test]
    async fn strangers_are_refused_whatever_they_send() {
        for said in [
            &b"*1\r\n$4\r\nPING\r\n"[..],
            b"GET / HTTP/1.1\r\n\r\n",
            &[0; 64],
            &[0xff; 64],
        ] {
            let (mut raw, other) = tokio::io::duplex(1 << 16);
            tokio::io::AsyncWriteExt::write_all(&mut raw, said)
                .await
                .expect("room");
            drop(raw);
            assert!(answer(&mut Link::new(Box::new(other)), b"").await.is_err());
        }
    }
}
