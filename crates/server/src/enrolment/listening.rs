//! Learns from gossip when a host has to ask its issuers, so that an idle fleet sends them nothing.

use std::time::Duration;

use tidings::{Node, Status, Stopped};
use tidings_proto::View;
use tokio::time::{Instant, sleep};

use super::following::Occasion;
use super::groups::{Edition, TAG};

#[derive(Default)]
pub(super) struct Listener(Option<Attempt>);

/// The next one for an occasion that lasts.
struct Attempt {
    occasion: Occasion,
    at: Instant,
    pause: Duration,
}

impl Listener {
    /// Waits for an occasion, or for `limit` at most.
    pub(super) async fn next(
        &mut self,
        node: &Node,
        held: Edition,
        limit: Duration,
    ) -> Result<Option<Occasion>, Stopped> {
        let end = Instant::now() + limit;
        while Instant::now() < end {
            sleep(LOOK_PAUSE.min(limit)).await;
            let Some((occasion, members)) = node.query(move |view, _| look(view, held)).await?
            else {
                self.0 = None;
                continue;
            };

            let spread = SPREAD_PER_MEMBER.mul_f64(members as f64 * fastrand::f64());
            let now = Instant::now();
            match self.0.as_mut().filter(|attempt| attempt.occasion == occasion) {
                Some(attempt) if now < attempt.at => {}
                Some(attempt) => {
                    attempt.pause = (attempt.pause * 2).min(RETRY_PAUSE_MAX);
                    attempt.at = now + attempt.pause + spread;
                    return Ok(Some(occasion));
                }
                // Until the next look, gossip also tells the other members of a new issuer.
                None => self.0 = Some(Attempt { occasion, at: now + spread, pause: LOOK_PAUSE }),
            }
        }
        Ok(None)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.0.is_some()
    }
}

/// Whether this member has its certificate from an issuer.
pub fn is_enrolled(view: &View<'_>, name: &str) -> bool {
    let facts = view.member(name).and_then(|member| view.facts(member.id));
    let signer = facts.and_then(|facts| Some(facts.proof.as_ref()?.certificate.authority));
    signer.zip(view.verifier()).is_some_and(|(id, verifier)| verifier.issuer(id).is_ok())
}

/// Also counts the members.
fn look(view: &View<'_>, held: Edition) -> Option<(Occasion, usize)> {
    let editions = view.tag(TAG).filter_map(|(name, status, tag)| {
        // Otherwise one hacked host of a group could keep all the others asking.
        Edition::of_tag(tag?).filter(|_| status == Status::Alive && !is_enrolled(view, name))
    });

    let occasion = match editions.max() {
        Some(announced) if announced <= held => return None,
        Some(announced) => Occasion::News(announced),
        None => Occasion::Silence,
    };
    Some((occasion, view.tag(TAG).count()))
}

const LOOK_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);
/// So about 200 hosts ask in a second, however large the fleet is.
const SPREAD_PER_MEMBER: Duration = Duration::from_millis(5);
