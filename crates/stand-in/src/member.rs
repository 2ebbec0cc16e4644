//! A played member: its keys, its record, and its services.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::SystemTime;

use tidings::services::{Health, Service};
use tidings::trials::{Endpoint, Secrets, encode_service};
use tidings_proto::base::clocks::Hlc;
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::policy::SERVICES;
use tidings_proto::membership::facts::Facts;
use tidings_proto::membership::record::{
    Accusers, Precedence, Standing, put_record, record_checksum,
};
use tidings_proto::signed::change::SignedChange;
use tidings_proto::signed::content::{Content, Edits, SignedItem};
use tidings_proto::signed::root::SignedRoot;
use tidings_proto::trust::certificate::Grant;
use tidings_proto::trust::verifier::Verifier;
use tokio::net::UdpSocket;

use crate::sockets::address_of;

pub(crate) const ZONES: usize = 3;
const INSTANCES_EACH: usize = 10;
const INSTANCES_OF_A_SERVICE: usize = 50;
const DAY_MS: u64 = 86_400_000;

pub(crate) struct Member {
    pub(crate) endpoint: Endpoint,
    pub(crate) socket: Arc<UdpSocket>,
    pub(crate) facts: Arc<Facts>,
    pub(crate) incarnation: u64,
    pub(crate) is_dead: bool,
    instances: Vec<Service>,
    content: Content,
    version: u64,
}

impl Member {
    /// It has been in the cluster for a day.
    pub(crate) fn new(
        secrets: &Secrets,
        cluster: &str,
        number: usize,
        members: usize,
    ) -> Result<Member, Box<dyn Error>> {
        let (name, addr) = (format!("host-{number:05}"), address_of(number));
        let issued_ms = wall_ms() - DAY_MS;
        let grant = Grant {
            name: name.clone(),
            issued_ms,
            expires_ms: issued_ms + 365 * DAY_MS,
            roles: Vec::new(),
            services: vec!["*".to_owned()],
        };
        let endpoint = secrets.admit(grant, addr)?;

        let tags = [endpoint.keys_tag(), ("zone".to_owned(), format!("zone-{}", number % ZONES))];
        let tags = BTreeMap::from(tags.map(|(tag, value)| (tag.into(), value.into())));
        let facts = Facts::new(endpoint.id, &name, addr, 1, Hlc::new(issued_ms, 0), None, &tags);

        let socket = std::net::UdpSocket::bind(addr)?;
        socket.set_nonblocking(true)?;
        let services = (members * INSTANCES_EACH / INSTANCES_OF_A_SERVICE).max(INSTANCES_EACH);
        let own = number * INSTANCES_EACH..(number + 1) * INSTANCES_EACH;
        Ok(Member {
            facts: signed(&facts.expect(FITS), &endpoint, cluster, 1),
            endpoint,
            socket: Arc::new(UdpSocket::from_std(socket)?),
            incarnation: 1,
            is_dead: false,
            instances: own.map(|it| instance(it % services, it / services)).collect(),
            content: Content::new(BTreeMap::new()),
            version: issued_ms,
        })
    }

    /// The frames with which it offers all its instances.
    pub(crate) fn offer(&mut self, verifier: &Verifier) -> Vec<Arc<[u8]>> {
        self.sign(0..INSTANCES_EACH, self.version + 1, verifier)
    }

    /// One of its checks fails, or passes again.
    pub(crate) fn change_health(&mut self, verifier: &Verifier) -> Vec<Arc<[u8]>> {
        let place = self.version as usize % INSTANCES_EACH;
        let health = &mut self.instances[place].checks[0].health;
        *health = if *health == Health::Passing { Health::Critical } else { Health::Passing };
        self.sign(place..place + 1, wall_ms().max(self.version + 1), verifier)
    }

    pub(crate) fn change_tag(&mut self, cluster: &str) -> Arc<[u8]> {
        let old = &self.facts;
        let mut tags = old.tags.clone();
        tags.insert("build".into(), self.incarnation.to_string().into());
        let facts = Facts::new(old.id, &old.name, old.addr, old.boot, old.accepted, None, &tags);
        self.announce(&facts.expect(FITS), cluster)
    }

    pub(crate) fn refute(&mut self, cluster: &str) -> Arc<[u8]> {
        self.announce(&Arc::clone(&self.facts), cluster)
    }

    fn announce(&mut self, facts: &Facts, cluster: &str) -> Arc<[u8]> {
        self.incarnation += 1;
        self.facts = signed(facts, &self.endpoint, cluster, self.incarnation);

        let (bytes, mut frame) = (&self.facts.bytes, Vec::new());
        let sum = record_checksum(&HashKey::for_cluster(cluster), self.incarnation, bytes);
        let precedence = Precedence::new(self.incarnation, Standing::Alive, sum);
        put_record(&mut frame, precedence, bytes, &Accusers::NONE);
        frame.into()
    }

    fn sign(
        &mut self,
        places: std::ops::Range<usize>,
        version: u64,
        verifier: &Verifier,
    ) -> Vec<Arc<[u8]>> {
        let created_index = self.facts.accepted.wall_ms() * 1000;
        let edit = |instance: &Service| {
            let key = [&self.facts.id.0, instance.id.as_bytes()].concat();
            let value = Some(encode_service(instance, created_index).into());
            (key.into(), Some(SignedItem { written_ms: version, value }))
        };
        let edits = Edits::from_iter(self.instances[places].iter().map(edit));
        let content = self.content.edited(&edits);

        let trust = &self.endpoint.trust;
        let root = SignedRoot::sign(trust, verifier, SERVICES, version, &content.hash);
        let frames = SignedChange::frames(&root.expect(FITS), &self.content, &edits, 4);
        (self.content, self.version) = (content, version);
        frames.expect(FITS)
    }
}

/// An instance has two tags, one key of metadata, and a TTL check.
fn instance(service: usize, number: usize) -> Service {
    let name = format!("service-{service}");
    let id = format!("{name}-{number}");
    let mut instance =
        Service::new(&name, 8000).id(&id).tag("http").tag("primary").check(format!("service:{id}"));
    instance.meta.insert("version".to_owned(), "1.2.3".to_owned());

    let check = &mut instance.checks[0];
    (check.name, check.kind) = (format!("Service '{name}' check"), "ttl".to_owned());
    check.health = Health::Passing;
    instance
}

fn signed(facts: &Facts, endpoint: &Endpoint, cluster: &str, incarnation: u64) -> Arc<Facts> {
    Arc::new(
        facts.signed(&endpoint.trust, cluster, incarnation, Standing::Alive as u8).expect(FITS),
    )
}

pub(crate) fn wall_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("the clock is after 1970").as_millis() as u64
}

const FITS: &str = "what a played member says is within all limits";
