//! Takes CPU time from all members while their services keep changing, and gives it back. Retries
//! must not outlast the shortage that has caused them.

use std::time::Duration;

use crate::services::{Deployment, Services};
use crate::statistics::percentile;
use crate::world::World;

/// The time that each member takes for an input.
#[derive(Clone, Copy, Debug)]
pub struct Shortage {
    pub usual: Duration,
    pub meanwhile: Duration,
}

/// Four periods of [`PERIOD`], one after the other.
#[derive(Debug)]
pub struct Course {
    pub calm: Period,
    pub shortage: Period,
    pub recovery: Period,
    pub afterwards: Period,
}

#[derive(Debug, Default)]
pub struct Period {
    /// What a member has sent on average, in each second.
    pub bytes: Vec<f64>,
    /// The seconds until all members had a change, for those that were made in this period.
    pub delays: Vec<f64>,
}

pub const PERIOD: Duration = Duration::from_secs(3);

impl Shortage {
    /// Changes twenty instances a second, at random members.
    pub fn run(self, world: &mut World, services: &mut Services) -> Course {
        let mut run = ShortageRun { world, services, periods: Vec::new(), under_way: Vec::new() };

        // In the first period, the links learn their round trips.
        for service_time in [self.usual, self.usual, self.meanwhile, self.usual, self.usual] {
            run.go_through_period(service_time);
        }
        run.await_changes();

        let [_, calm, shortage, recovery, afterwards] =
            run.periods.try_into().expect("there were five periods");
        Course { calm, shortage, recovery, afterwards }
    }
}

impl Course {
    /// Says what is not normal again after the period of recovery.
    pub fn lasting_harm(&self) -> Option<String> {
        let (usual, found) = (self.calm.bytes_per_second(), self.afterwards.bytes_per_second());
        if found > usual * 1.5 {
            return Some(format!("a member still sends {found:.0} B/s instead of {usual:.0}"));
        }

        let (usual, found) = (self.calm.median_delay(), self.afterwards.median_delay());
        (found > usual * 1.5 + STEP.as_secs_f64())
            .then(|| format!("a change still takes {found:.2} s instead of {usual:.2}"))
    }
}

impl Period {
    pub fn bytes_per_second(&self) -> f64 {
        self.bytes.iter().sum::<f64>() / self.bytes.len() as f64
    }

    pub fn median_delay(&self) -> f64 {
        let mut delays = self.delays.clone();
        delays.sort_by(f64::total_cmp);
        percentile(&delays, 0.5)
    }
}

struct ShortageRun<'a> {
    world: &'a mut World,
    services: &'a mut Services,
    periods: Vec<Period>,
    /// Each with the number of its period.
    under_way: Vec<(usize, Deployment)>,
}

impl ShortageRun<'_> {
    fn go_through_period(&mut self, service_time: Duration) {
        let members = Vec::from_iter(self.world.members());
        members.iter().for_each(|&host| self.world.set_service_time(host, service_time));
        let period = self.periods.len();
        self.periods.push(Period::default());

        for _ in 0..PERIOD.as_secs() {
            let before = self.bytes_sent();
            for _ in 0..STEPS_PER_SECOND {
                let change = self.services.deploy(self.world, |_| true, 1);
                self.under_way.push((period, change.expect("some member offers services")));
                self.step();
            }

            let sent = self.bytes_sent() - before;
            self.periods[period].bytes.push(sent as f64 / members.len() as f64);
        }
    }

    fn await_changes(&mut self) {
        let until = self.world.now() + PERIOD;
        while !self.under_way.is_empty() && self.world.now() < until {
            self.step();
        }

        for (period, _) in self.under_way.drain(..) {
            self.periods[period].delays.push(f64::INFINITY);
        }
    }

    fn step(&mut self) {
        self.world.run_for(STEP);

        let world = &*self.world;
        let has_arrived = |(_, change): &mut (usize, Deployment)| {
            world.members().all(|host| change.instance.is_shown(&world.view(host)))
        };
        for (period, change) in self.under_way.extract_if(.., has_arrived) {
            self.periods[period].delays.push(world.now().since(change.at).as_secs_f64());
        }
    }

    fn bytes_sent(&self) -> u64 {
        let traffic = self.world.members().map(|host| self.world.traffic(host));
        traffic.map(|traffic| traffic.bytes_sent + traffic.stream_bytes_sent).sum()
    }
}

const STEPS_PER_SECOND: u64 = 20;
const STEP: Duration = Duration::from_millis(1000 / STEPS_PER_SECOND);
