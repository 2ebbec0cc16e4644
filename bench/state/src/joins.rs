//! Measures a join with compression, without it, and with chitchat.

use chitchat::ProtocolVersion::V1;
use tidings_bench_report::{Bar, Row, Sample, cpu};
use tidings_proto::base::rng::Rng;

use crate::ours::{Link, Pairs};
use crate::{cluster_state, scuttlebutt};

#[derive(Default)]
pub struct Joins {
    compressed: Cost,
    plain: Cost,
    chitchat: Cost,
}

/// The totals of both nodes.
#[derive(Default)]
struct Cost {
    bytes: Sample,
    cpu: Sample,
    /// The CPU time and the time that the bytes take at 1 Gbit/s. Neither overlaps the other.
    time: Sample,
}

pub fn measure(instances: usize, repeats: usize, give: &mut dyn FnMut(Row)) {
    let rng = &mut Rng::from_u64(8);
    let mut state = cluster_state::settings(rng, instances * 1000);
    state.extend(cluster_state::instances(rng, instances));

    let name = format!("joining {} MB of JSON and {instances} instances", instances / 1000);
    let joins = Joins::measure(&state, repeats);
    joins.beside_chitchat(&format!("{name}, beside chitchat"), give);
    let name = format!("{name}, beside no compression");
    joins.beside_plain(&name, Bar::Ratio(1.0 / 3.0), Bar::Shown, give);
    let times = [&joins.compressed.time, &joins.plain.time];
    give(row(format!("{name}: time at 1 Gbit/s"), "ns", times, Bar::Ratio(1.0)));

    for bytes in [100, 1000] {
        let pair = |key| (format!("key-{key}"), cluster_state::random_text(rng, bytes));
        let joins = Joins::measure(&(0..instances).map(pair).collect(), repeats);
        let name = format!("joining random values of {bytes} bytes, beside no compression");
        joins.beside_plain(&name, Bar::Ratio(1.02), Bar::Ratio(1.1), give);
    }
}

impl Joins {
    /// The three take turns, so that other work on the machine disturbs them alike.
    pub fn measure(state: &Pairs, repeats: usize) -> Joins {
        let mut joins = Joins::default();
        for _ in 0..repeats {
            for (cost, compression) in [(&mut joins.compressed, true), (&mut joins.plain, false)] {
                let mut link = Link::apart(state, compression);
                cost.add(|| {
                    link.take_in(state.len());
                    link.bytes
                });
            }

            let mut joiner = scuttlebutt::node(0, Vec::new(), V1);
            let mut founder = scuttlebutt::node(1, state.clone(), V1);
            joins.chitchat.add(|| {
                let mut bytes = 0;
                while scuttlebutt::held(&joiner, 2).1 < state.len() {
                    bytes += scuttlebutt::exchange(&mut joiner, &mut founder, V1);
                }
                bytes
            });
        }
        joins
    }

    pub fn beside_chitchat(&self, name: &str, give: &mut dyn FnMut(Row)) {
        let Joins { compressed, chitchat, .. } = self;
        give(row(format!("{name}: CPU"), "ns", [&compressed.cpu, &chitchat.cpu], Bar::Ratio(1.0)));
        give(row(format!("{name}: bytes"), "B", [&compressed.bytes, &chitchat.bytes], Bar::Shown));
    }

    fn beside_plain(&self, name: &str, bytes: Bar, cpu: Bar, give: &mut dyn FnMut(Row)) {
        let Joins { compressed, plain, .. } = self;
        give(row(format!("{name}: CPU"), "ns", [&compressed.cpu, &plain.cpu], cpu));
        give(row(format!("{name}: bytes"), "B", [&compressed.bytes, &plain.bytes], bytes));
    }
}

impl Cost {
    /// Runs a join, which returns its bytes.
    fn add(&mut self, join: impl FnOnce() -> usize) {
        let before = cpu();
        let bytes = join();
        let nanoseconds = (cpu() - before) as f64;

        self.bytes = Sample::count(bytes);
        self.cpu.push(nanoseconds);
        self.time.push(nanoseconds + bytes as f64 * 8.0);
    }
}

fn row(name: String, unit: &'static str, [ours, peer]: [&Sample; 2], bar: Bar) -> Row {
    Row { name, unit, ours: ours.clone(), peer: Some(peer.clone()), bar }
}
