//! The handshake: two nodes prove that they know the cluster secret, and identify themselves.
//!
//! 1. Caller: HELLO (version, purpose, both ids, a nonce, and what it has [`Announced`]).
//! 2. Answerer: CHALLENGE (its nonce, a proof over HELLO and that nonce, and its announcement).
//! 3. Caller: PROOF (its [`NodeInfo`] and its own proof).
//! 4. Answerer: WELCOME (its [`NodeInfo`] and a proof), or REFUSED with a reason.
//!
//! A proof is an HMAC-SHA256 of the transcript so far, keyed with the secret. An unauthenticated
//! peer learns nothing about a node. Without a configured secret the key is empty, which proves
//! nothing; the server warns about that.
//!
//! During a rotation a node has two secrets. CHALLENGE then has a proof for each, and the caller
//! continues with the newest secret that both nodes have.
//!
//! The messages are JSON, so their field names and field order are part of the wire format.

use std::io;

use bytes::BufMut as _;
use hmac::{Hmac, KeyInit as _, Mac as _};
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use tokio::time::Instant;

use crate::storage::term_history::Run;
use crate::transport::announced::Announced;
use crate::transport::clocks::{self, LogTime};
use crate::transport::frame::{Frame, Link, malformed};
use crate::transport::guards::Place;
use crate::transport::membership_status::{Confirmed, MembershipAt};
use crate::transport::message::kind;
use crate::transport::secrets::Secrets;
use crate::transport::{PROTOCOL_VERSION, Purpose, starting};
use crate::{ClusterId, Presence};

type Proof = [u8; 32];
type Nonce = [u8; 16];

#[derive(Debug, Serialize, Deserialize)]
struct Hello {
    version: u32,
    purpose: Purpose,
    from: u64,
    to: u64,
    nonce: Nonce,
    #[serde(flatten)]
    announced: Announced,
}

/// The part of HELLO that every protocol version has.
#[derive(Debug, Deserialize)]
struct HelloVersion {
    version: u32,
    from: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Challenge {
    nonce: Nonce,
    /// During a rotation, the proof for the previous secret.
    proof: Proof,
    /// During a rotation, the proof for the new secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    new_proof: Option<Proof>,
    #[serde(flatten)]
    announced: Announced,
}

#[derive(Debug, Serialize, Deserialize)]
struct Introduction {
    #[serde(rename = "about")]
    info: NodeInfo,
    proof: Proof,
    /// This field and the next ones are not part of the proof.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    log_time: Option<LogTime>,
    presence: Presence,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    terms: Vec<Run>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    found_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expected_place: Option<Place>,
}

impl Introduction {
    fn new(mut info: NodeInfo, proof: Proof) -> Self {
        Self {
            proof,
            log_time: info.log_time,
            presence: std::mem::take(&mut info.presence),
            terms: std::mem::take(&mut info.terms),
            found_at: info.found_at.take(),
            expected_place: info.expected_place.take(),
            info,
        }
    }

    /// `asked` is when the message was sent that this one answers.
    fn into_info(self, asked: Instant) -> NodeInfo {
        NodeInfo {
            log_time: self
                .log_time
                .map(|it| clocks::received(it, asked.elapsed())),
            presence: self.presence,
            terms: self.terms,
            found_at: self.found_at,
            expected_place: self.expected_place,
            ..self.info
        }
    }
}

/// What a node tells an authenticated peer about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeInfo {
    /// Its data directory.
    pub(crate) dir_id: [u8; 16],
    /// The data directory that it expects the peer to have, if known.
    pub(crate) expected_dir_id: Option<[u8; 16]>,
    /// The last entry that the expected directory acknowledged while this node was the leader.
    pub(crate) confirmed: Option<Confirmed>,
    /// Its cluster, or `None` if it is uninitialized.
    pub(crate) cluster: Option<ClusterId>,
    /// The cluster that knows the node by another directory.
    pub(crate) former_cluster: Option<ClusterId>,
    /// Whether it was started with `--rejoin`. If so, its empty disk does not make it a new node.
    #[serde(default)]
    pub(crate) rejoins: bool,
    /// The position of its latest membership, if that includes its directory.
    pub(crate) named_at: Option<MembershipAt>,
    /// The checksum of the list of nodes that it was started with.
    pub(crate) list: u32,
    /// Where clients reach it.
    pub(crate) client_address: String,
    /// Where peers reach it.
    pub(crate) peer_address: String,
    /// The addresses at which it reaches the members, by data directory.
    pub(crate) members_at: Vec<([u8; 16], String)>,
    /// Its wall clock, in Unix milliseconds.
    pub(crate) wall_ms: i64,
    /// What it takes the log's time to be.
    #[serde(skip)]
    pub(crate) log_time: Option<LogTime>,
    /// Its process and its node list.
    #[serde(skip)]
    pub(crate) presence: Presence,
    /// From a node that may lead: the terms of its latest committed entries.
    #[serde(skip)]
    pub(crate) terms: Vec<Run>,
    /// Its address in its log, if it has found itself there and lists another.
    #[serde(skip)]
    pub(crate) found_at: Option<String>,
    /// Where its committed membership has the expected directory.
    #[serde(skip)]
    pub(crate) expected_place: Option<Place>,
}

/// An authenticated caller.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) id: u64,
    /// The id of the node that it wants to reach.
    pub(crate) to: u64,
    pub(crate) purpose: Purpose,
    pub(crate) info: NodeInfo,
}

/// A running HMAC of the handshake so far.
#[derive(Clone)]
struct Transcript(Hmac<Sha256>);

impl Transcript {
    fn new(secret: &[u8], parts: &[&[u8]]) -> Self {
        let mut transcript =
            Self(Hmac::new_from_slice(secret).expect("HMAC takes keys of any length"));
        for part in parts {
            transcript.add(part);
        }
        transcript
    }

    /// The transcript of `parts` under the first secret for which one of the proofs holds.
    fn proven(
        secrets: Secrets<'_>,
        parts: &[&[u8]],
        whose: &[u8],
        proofs: &[Proof],
    ) -> io::Result<Self> {
        let mut transcripts = secrets.accepted().map(|secret| Self::new(secret, parts));
        transcripts
            .find(|it| proofs.iter().any(|proof| it.check(whose, proof).is_ok()))
            .ok_or_else(another_secret)
    }

    fn add(&mut self, bytes: &[u8]) {
        self.0.update(&(bytes.len() as u64).to_le_bytes());
        self.0.update(bytes);
    }

    fn proof(&self, whose: &[u8]) -> Proof {
        let mut mac = self.clone();
        mac.add(whose);
        mac.0.finalize().into_bytes().into()
    }

    fn check(&self, whose: &[u8], proof: &Proof) -> io::Result<()> {
        let mut mac = self.clone();
        mac.add(whose);
        mac.0.verify_slice(proof).map_err(|_| another_secret())
    }
}

fn another_secret() -> io::Error {
    io::Error::new(
        io::ErrorKind::PermissionDenied,
        Refusal("the other node has another cluster secret".to_owned()),
    )
}

/// The error for a handshake that either side has refused.
pub(super) fn refusal(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionRefused, Refusal(reason))
}

/// Whether a running node has refused the handshake, or has another secret. A closed port or a
/// firewall gives the same kinds of error.
pub(super) fn is_refusal(error: &io::Error) -> bool {
    matches!(error.get_ref(), Some(cause) if cause.is::<Refusal>())
}

/// Why a peer does not accept this node.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refusal(String);

const OF_ANSWERER: &[u8] = b"answerer";
const OF_CALLER: &[u8] = b"caller";
const OF_WELCOME: &[u8] = b"welcome";

fn nonce() -> io::Result<Nonce> {
    let mut nonce = Nonce::default();
    crate::types::runtime::fill_random(&mut nonce)?;
    Ok(nonce)
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("numbers and strings always serialize")
}

async fn send(link: &mut Link, frame_kind: u8, text: &[u8]) -> io::Result<()> {
    link.push(frame_kind, 0, |out| out.put_slice(text))?;
    link.flush().await
}

async fn receive<T: for<'de> Deserialize<'de>>(
    link: &mut Link,
    expected: u8,
) -> io::Result<(T, Frame)> {
    let frame = link.next().await?;
    if frame.kind == kind::REFUSED {
        return Err(refusal(String::from_utf8_lossy(&frame.body).into_owned()));
    }
    if frame.kind != expected {
        return Err(malformed(format!(
            "got frame kind {} in the handshake, expected {expected}",
            frame.kind
        )));
    }
    Ok((parse(&frame)?, frame))
}

fn parse<T: for<'de> Deserialize<'de>>(frame: &Frame) -> io::Result<T> {
    serde_json::from_slice(&frame.body)
        .map_err(|error| malformed(format!("invalid handshake: {error}")))
}

/// Runs the caller's side of the handshake. Returns the answerer's information.
///
/// # Errors
/// As for [`greet`] and [`Greeting::prove`].
pub(crate) async fn call(
    link: &mut Link,
    secrets: Secrets<'_>,
    ids: (u64, u64),
    purpose: Purpose,
    (announced, info): (Announced, NodeInfo),
) -> io::Result<NodeInfo> {
    let greeting = greet(link, secrets, ids, purpose, announced).await?;
    greeting.prove(link, info).await
}

/// Runs the caller's side up to CHALLENGE, which changes nothing at the answerer. The link then has
/// the answerer's announcement.
///
/// # Errors
/// The peer's secret or version differs, or the connection breaks.
pub(super) async fn greet(
    link: &mut Link,
    secrets: Secrets<'_>,
    (from, to): (u64, u64),
    purpose: Purpose,
    announced: Announced,
) -> io::Result<Greeting> {
    let began = Instant::now();
    let hello = Hello {
        version: PROTOCOL_VERSION,
        purpose,
        from,
        to,
        nonce: nonce()?,
        announced: announced.for_purpose(purpose),
    };
    let text = to_json(&hello);
    send(link, kind::HELLO, &text).await?;

    let (challenge, _) = receive::<Challenge>(link, kind::CHALLENGE).await?;
    let proofs = [
        challenge.proof,
        challenge.new_proof.unwrap_or(challenge.proof),
    ];
    let parts: [&[u8]; 2] = [&text, &challenge.nonce];
    let transcript = Transcript::proven(secrets, &parts, OF_ANSWERER, &proofs)?;
    link.set_announced(challenge.announced);
    Ok(Greeting {
        hello,
        transcript,
        began,
    })
}

/// The caller's last step of the handshake. With it, the answerer may join the caller's cluster, and
/// raise its directory to the caller's format level.
pub(super) struct Greeting {
    hello: Hello,
    transcript: Transcript,
    began: Instant,
}

impl Greeting {
    /// Identifies the caller. Returns the answerer's information.
    ///
    /// # Errors
    /// Either side refuses with a reason, the peer is starting, or the connection breaks.
    pub(super) async fn prove(
        mut self,
        link: &mut Link,
        mut info: NodeInfo,
    ) -> io::Result<NodeInfo> {
        let (Hello { from, to, .. }, own) = (&self.hello, self.hello.announced);
        // A question changes nothing, and a copy must find its original whatever that runs.
        if !own.is_question {
            let peer = link.announced();
            let checked = peer.check_release(*to);
            if let Err(reason) = checked.and_then(|()| own.check_peer(*from, *to, &peer)) {
                return Err(self.refuse(link, reason).await);
            }
            if peer.starting {
                return Err(io::Error::new(starting::ERROR_KIND, starting::REASON));
            }
        }

        self.transcript.add(&to_json(&info));
        let proof = self.transcript.proof(OF_CALLER);
        info.log_time = info.log_time.map(|it| it.after(self.began.elapsed()));
        let asked = Instant::now();
        send(link, kind::PROOF, &to_json(&Introduction::new(info, proof))).await?;

        let (welcome, _) = receive::<Introduction>(link, kind::WELCOME).await?;
        self.transcript.add(&to_json(&welcome.info));
        self.transcript.check(OF_WELCOME, &welcome.proof)?;
        link.trust();
        Ok(welcome.into_info(asked))
    }

    /// Tells the answerer why the handshake ends here. Returns the caller's error.
    pub(super) async fn refuse(&self, link: &mut Link, reason: String) -> io::Error {
        match send(link, kind::REFUSED, reason.as_bytes()).await {
            Ok(()) => io::Error::new(io::ErrorKind::ConnectionRefused, reason),
            Err(error) => error,
        }
    }
}

/// Runs the answerer's side up to the caller's proof. [`Answer::welcome`] or [`Answer::refuse`]
/// completes it.
///
/// # Errors
/// The caller's secret, version or protocol differs, or the connection breaks.
pub(crate) async fn answer(
    link: &mut Link,
    secrets: Secrets<'_>,
    announced: Announced,
) -> io::Result<(Caller, Answer)> {
    let (hello, frame) = receive::<HelloVersion>(link, kind::HELLO).await?;
    if hello.version != PROTOCOL_VERSION {
        let age = if hello.version > PROTOCOL_VERSION {
            "newer"
        } else {
            "older"
        };
        let reason = format!(
            "this node uses peer protocol version {PROTOCOL_VERSION}, node {} version {}, which is {age}",
            hello.from, hello.version
        );
        send(link, kind::REFUSED, reason.as_bytes()).await?;
        return Err(malformed(reason));
    }
    let hello: Hello = parse(&frame)?;
    if !hello.announced.is_question
        && let Err(reason) = hello.announced.check_release(hello.from)
    {
        send(link, kind::REFUSED, reason.as_bytes()).await?;
        return Err(malformed(reason));
    }
    let nonce = nonce()?;
    let prove = |secret: &[u8]| Transcript::new(secret, &[&frame.body, &nonce]).proof(OF_ANSWERER);
    let challenge = Challenge {
        nonce,
        proof: prove(secrets.previous.unwrap_or(secrets.current)),
        new_proof: secrets.previous.map(|_| prove(secrets.current)),
        announced: announced.for_purpose(hello.purpose),
    };
    let asked = Instant::now();
    send(link, kind::CHALLENGE, &to_json(&challenge)).await?;

    let (introduction, _) = receive::<Introduction>(link, kind::PROOF).await?;
    let parts: [&[u8]; 3] = [&frame.body, &nonce, &to_json(&introduction.info)];
    let Ok(transcript) = Transcript::proven(secrets, &parts, OF_CALLER, &[introduction.proof])
    else {
        send(link, kind::REFUSED, b"another cluster secret").await?;
        return Err(another_secret());
    };
    link.set_announced(hello.announced);
    let caller = Caller {
        id: hello.from,
        to: hello.to,
        purpose: hello.purpose,
        info: introduction.into_info(asked),
    };
    Ok((caller, Answer { transcript }))
}

/// The answerer's last step of the handshake.
pub(crate) struct Answer {
    transcript: Transcript,
}

impl Answer {
    /// Accepts the caller.
    ///
    /// # Errors
    /// The connection breaks.
    pub(crate) async fn welcome(mut self, link: &mut Link, info: NodeInfo) -> io::Result<()> {
        self.transcript.add(&to_json(&info));
        let proof = self.transcript.proof(OF_WELCOME);
        send(
            link,
            kind::WELCOME,
            &to_json(&Introduction::new(info, proof)),
        )
        .await?;
        link.trust();
        Ok(())
    }

    /// Refuses the caller.
    ///
    /// # Errors
    /// The connection breaks.
    pub(crate) async fn refuse(self, link: &mut Link, reason: &str) -> io::Result<()> {
        send(link, kind::REFUSED, reason.as_bytes()).await
    }
}

#[cfg(test)]
mod tests;
