//! What a process has used, by the counters of Linux.

use std::ops::{Add, Sub};
use std::{fs, io};

#[derive(Clone, Copy, Default)]
pub struct Usage {
    /// Bytes that it has passed to the kernel.
    pub written: f64,
    /// Bytes of the pages that it has made the kernel write.
    pub stored: f64,
    pub cpu_seconds: f64,
}

impl Usage {
    pub fn of(process: u32) -> io::Result<Usage> {
        let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
        let times = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
        let ticks: f64 = times.map(number).sum::<io::Result<_>>()?;
        let io = format!("/proc/{process}/io");
        let (written, stored) = (field(&io, "wchar:")?, field(&io, "write_bytes:")?);
        Ok(Usage { written, stored, cpu_seconds: ticks / 100.0 })
    }

    fn plus(self, other: Usage, sign: f64) -> Usage {
        Usage {
            written: self.written + sign * other.written,
            stored: self.stored + sign * other.stored,
            cpu_seconds: self.cpu_seconds + sign * other.cpu_seconds,
        }
    }
}

impl Add for Usage {
    type Output = Usage;

    fn add(self, other: Usage) -> Usage {
        self.plus(other, 1.0)
    }
}

impl Sub for Usage {
    type Output = Usage;

    fn sub(self, other: Usage) -> Usage {
        self.plus(other, -1.0)
    }
}

pub fn own_pss_megabytes() -> io::Result<f64> {
    Ok(field("/proc/self/smaps_rollup", "Pss:")? * 1024.0 / 1e6)
}

fn field(path: &str, name: &str) -> io::Result<f64> {
    let text = fs::read_to_string(path)?;
    number(text.split_whitespace().skip_while(|&word| word != name).nth(1).unwrap_or_default())
}

fn number(text: &str) -> io::Result<f64> {
    text.parse().map_err(|_| io::Error::other(format!("{text:?} in /proc: expected a number")))
}
