//! The part of a connection in which nodes that sign show their certificates.
//!
//! ```text
//! client                          server
//!                             ←  challenge       says that the server signs
//! credentials                 →                  with the key of the group
//!                             ←  credentials     or a refusal
//! request, or a refusal       →                  with the key of this connection
//!                             ←  response
//! ```

use std::net::SocketAddr;
use std::sync::Arc;

use tidings_proto::io::RequestError;
use tidings_proto::trust::{Flaw, is_bound};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::stream::{Fault, Link, MESSAGE_BYTES_MAX, Proof, Unanswered};
use crate::transport::secure::credentials::{self, CREDENTIALS_BYTES_MAX};
use crate::transport::secure::gate::{Certified, Examined, Gate, Notice};
use crate::transport::secure::handshake::{Agreed, Content, Message};
use crate::transport::secure::keyring::Key;
use crate::transport::secure::packet::Dropped;

/// Why certificates have kept a request from being sent or served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Distrust {
    /// This node does not accept the peer.
    Theirs(Flaw),
    /// The peer does not accept this node.
    Ours { by: SocketAddr, flaw: Flaw },
    /// The peer has a valid certificate, but not with the name that was asked for.
    OtherName,
}

impl From<Distrust> for Unanswered {
    fn from(distrust: Distrust) -> Unanswered {
        Unanswered { distrust: Some(distrust), ..RequestError::Broken.into() }
    }
}

/// The client's part. It replaces the key of `agreed` if the server signs too. Under `require`, the
/// server must have the name `wanted`.
pub(super) async fn introduce(
    link: &mut Link<'_>,
    gate: &Gate,
    agreed: &mut Agreed,
    wanted: Option<&str>,
) -> Result<(), Unanswered> {
    let (group, challenge) = (agreed.key.clone(), &agreed.challenge);
    if !challenge.signs() {
        gate.report(Notice::Uncertified { addr: link.addr, name: None, id: None, flaw: MISSING });
        if !gate.requires() {
            return Ok(());
        }
        // A node without signatures would report any other content as a forgery.
        let hint = (Content::Exchange, Message::Request, &credentials::refusal(MISSING)[..]);
        let _ = link.write(&group, challenge, hint).await; // only a hint
        return Err(Distrust::Theirs(MISSING).into());
    }
    let own = gate.own();
    let number =
        link.write(&group, challenge, (Content::Credentials, Message::Request, &own)).await?;
    let proof = link.read_proof(challenge, Message::Response(number), None).await?;
    let theirs = read_credentials(link, &proof).await?;
    let examined = examine(link, gate, &theirs)?;
    let secret = match admitted(gate, &examined) {
        Ok(secret) => secret,
        Err(flaw) => {
            let hint = (Content::Refusal, Message::Request, &credentials::refusal(flaw)[..]);
            let _ = link.write(&group, challenge, hint).await; // only a hint
            return Err(Distrust::Theirs(flaw).into());
        }
    };
    if gate.requires() && wanted.is_some_and(|name| examined.name.as_deref() != Some(name)) {
        return Err(Distrust::OtherName.into());
    }
    agreed.key = Arc::new(challenge.session_key(&group, secret, [&own, &theirs]));
    agreed.peer = examined.verdict.ok();
    Ok(())
}

/// The server's part, after the head of the client's first message. Returns the head of its
/// request, and replaces the key of `agreed` if the client signs too.
pub(super) async fn receive(
    link: &mut Link<'_>,
    gate: &Gate,
    agreed: &mut Agreed,
    first: Proof,
) -> Result<Proof, Fault> {
    if first.proven.content == Content::Exchange {
        let id = Some(first.proven.head.sender);
        gate.report(Notice::Uncertified { addr: link.addr, name: None, id, flaw: MISSING });
        if !gate.requires() {
            return Ok(first);
        }
        // A connection that is closed with unread bytes may lose what was written to it.
        let mut request = link.stream.take(first.proven.bytes.min(MESSAGE_BYTES_MAX) as u64);
        tokio::io::copy(&mut request, &mut tokio::io::sink()).await.map_err(|_| UNSIGNED)?;
        return Err(refuse(link, agreed, &first, MISSING).await);
    }
    let theirs = read_credentials(link, &first).await?;
    let examined = examine(link, gate, &theirs)?;
    let secret = match admitted(gate, &examined) {
        Ok(secret) => secret,
        Err(flaw) => return Err(refuse(link, agreed, &first, flaw).await),
    };
    let (own, response) = (gate.own(), Message::Response(first.proven.head.number));
    link.write(&agreed.key, &agreed.challenge, (Content::Credentials, response, &own)).await?;
    agreed.key = Arc::new(agreed.challenge.session_key(&agreed.key, secret, [&theirs, &own]));
    agreed.peer = examined.verdict.ok();
    let proof = match link.read_proof(&agreed.challenge, Message::Request, Some(&agreed.key)).await
    {
        // The client has a key, and may have found that it has reached another node than it wanted.
        Err(Fault::Io(_)) => return Err(UNSIGNED),
        proof => proof?,
    };
    expect_exchange(link, &proof, agreed.peer.as_ref()).await?;
    Ok(proof)
}

/// Fails unless a request or a response follows this head, from an identity of the certified peer.
pub(super) async fn expect_exchange(
    link: &mut Link<'_>,
    proof: &Proof,
    peer: Option<&Certified>,
) -> Result<(), Fault> {
    if proof.proven.content != Content::Exchange {
        read_credentials(link, proof).await?;
        return Err(Fault::Dropped(Dropped::Broken));
    }
    let name = peer.map(|peer| peer.certificate.name());
    let Some(name) = name.filter(|name| !is_bound(proof.proven.head.sender, name)) else {
        return Ok(());
    };
    let (addr, name) = (link.addr, Some(name.to_owned()));
    link.report(Notice::Uncertified { addr, name, id: None, flaw: Flaw::Forged });
    Err(UNSIGNED)
}

/// Reads credentials. A refusal in their place is reported.
async fn read_credentials(link: &mut Link<'_>, proof: &Proof) -> Result<Vec<u8>, Fault> {
    if proof.proven.bytes > CREDENTIALS_BYTES_MAX {
        return Err(Fault::Dropped(Dropped::Broken));
    }
    let bytes = proof.read(link.stream).await?;
    match (proof.proven.content, credentials::read_refusal(&bytes)) {
        (Content::Credentials, _) => Ok(bytes),
        (Content::Refusal, Some(flaw)) => {
            link.report(Notice::Refused { by: link.addr, flaw });
            Err(Fault::Refused { by: link.addr, flaw })
        }
        _ => Err(Fault::Dropped(Dropped::Broken)),
    }
}

/// Checks credentials, and reports their flaw.
fn examine(link: &Link<'_>, gate: &Gate, credentials: &[u8]) -> Result<Examined, Fault> {
    let examined =
        gate.examine(credentials, link.addr.ip(), link.host.wall_ms()).ok_or(UNSIGNED)?;
    if let Err(flaw) = examined.verdict {
        let (addr, name) = (link.addr, examined.name.clone());
        gate.report(Notice::Uncertified { addr, name, id: None, flaw });
    }
    Ok(examined)
}

/// The secret for a connection that may go on.
fn admitted<'a>(gate: &Gate, examined: &'a Examined) -> Result<&'a [u8; 32], Flaw> {
    match (&examined.verdict, &examined.secret) {
        (Ok(_), Some(secret)) => Ok(secret),
        (Err(_), Some(secret)) if !gate.requires() => Ok(secret),
        (verdict, _) => Err(verdict.as_ref().err().copied().unwrap_or(Flaw::Forged)),
    }
}

async fn refuse(link: &mut Link<'_>, agreed: &Agreed, to: &Proof, flaw: Flaw) -> Fault {
    let (group, response): (&Key, _) = (&agreed.key, Message::Response(to.proven.head.number));
    let refusal = (Content::Refusal, response, &credentials::refusal(flaw)[..]);
    // The peer is refused whether or not it learns why.
    if link.write(group, &agreed.challenge, refusal).await.is_ok() {
        let _ = link.stream.shutdown().await;
    }
    UNSIGNED
}

const MISSING: Flaw = Flaw::Missing;
const UNSIGNED: Fault = Fault::Dropped(Dropped::Unsigned);
