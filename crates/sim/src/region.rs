//! Adds the delay of distance. Each host is in a named place, and the delay between two places is
//! given directly or computed from their coordinates.

use std::time::Duration;

use crate::network::Latency;

/// The speed of light in fibre, about two thirds of that in a vacuum.
const KM_PER_MS: f64 = 200.0;
const EARTH_RADIUS_KM: f64 = 6371.0;

/// The places, and which hosts are in them.
#[derive(Clone, Debug)]
pub struct Regions {
    /// The place of each host. Hosts beyond the list are in place 0.
    of: Vec<u16>,
    /// The one-way delay between places, one row per sender.
    delays: Vec<Latency>,
    places: usize,
}

impl Regions {
    /// `delay_between` returns the delay between two different places. Within a place there is
    /// none.
    pub fn new(
        places: usize,
        of: Vec<u16>,
        delay_between: impl Fn(usize, usize) -> Latency,
    ) -> Regions {
        assert!(of.iter().all(|&p| usize::from(p) < places), "every host is in a place");
        let here = Latency::Constant(Duration::ZERO);
        let delays = (0..places * places)
            .map(|i| (i / places, i % places))
            .map(|(a, b)| if a == b { here } else { delay_between(a, b) })
            .collect();
        Regions { of, delays, places }
    }

    pub(crate) fn delay_between(&self, from: usize, to: usize) -> Latency {
        self.delays[self.place(from) * self.places + self.place(to)]
    }

    pub fn place(&self, host: usize) -> usize {
        self.of.get(host).copied().map_or(0, usize::from)
    }
}

/// The one-way delay between two points, given as (latitude, longitude) in degrees: the
/// great-circle distance at the speed of light in fibre, times `stretch` for the detours of real
/// routes. Rounded to 10 microseconds, so that all systems compute the same value.
pub fn fibre_delay(a: (f64, f64), b: (f64, f64), stretch: f64) -> Duration {
    let km = great_circle_km(a, b);
    let hundredths = (km * stretch / KM_PER_MS * 100.0).round();
    Duration::from_micros(hundredths as u64 * 10)
}

/// The haversine formula on a sphere.
fn great_circle_km(a: (f64, f64), b: (f64, f64)) -> f64 {
    let half = |x: f64, y: f64| ((y - x).to_radians() / 2.0).sin().powi(2);
    let h = half(a.0, b.0) + a.0.to_radians().cos() * b.0.to_radians().cos() * half(a.1, b.1);
    2.0 * EARTH_RADIUS_KM * h.sqrt().min(1.0).asin()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frankfurt_to_virginia_is_33_ms_of_light_and_real_routes_are_longer() {
        let (frankfurt, ashburn) = ((50.11, 8.68), (39.04, -77.49));
        let light = fibre_delay(frankfurt, ashburn, 1.0).as_secs_f64() * 1e3;
        assert!((light - 32.8).abs() < 0.5, "{light} ms");
        let real = fibre_delay(ashburn, frankfurt, 1.4).as_secs_f64() * 1e3;
        assert!((real / light - 1.4).abs() < 0.01);
        assert_eq!(fibre_delay(frankfurt, frankfurt, 2.0), Duration::ZERO);
    }

    #[test]
    fn no_latency_is_added_within_a_region() {
        let far = Latency::Constant(Duration::from_millis(40));
        let regions = Regions::new(2, vec![0, 0, 1], |_, _| far);
        assert_eq!(regions.delay_between(0, 1), Latency::Constant(Duration::ZERO));
        assert_eq!(regions.delay_between(0, 2), far);
        assert_eq!(regions.delay_between(2, 7), far);
    }
}
