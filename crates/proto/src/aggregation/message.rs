//! The wire format of exchanges for aggregates. A frame has one component of one aggregate.

use crate::base::id::NodeId;
use crate::limits::AGGREGATE_NAME_BYTES_MAX;
use crate::wire::codec::{
    DecodeError, Decoded, Reader, put_bytes, put_f64, put_id, put_u32, put_varint,
};
use crate::wire::frame::put_frame;

use super::bucket::{BLOCK, blocks};

/// A group of numbers of an aggregate that is sent and averaged separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Component {
    /// Number of contributors, sum, and sum of squares.
    Scalars,
    /// A block of [`BLOCK`] buckets of the distribution.
    Block(i32),
}

/// The smallest or largest contribution, and the node that made it.
#[derive(Clone, Copy, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Extreme {
    /// The contribution.
    pub value: f64,
    /// The member that made it.
    pub who: NodeId,
}

/// A request with the sender's estimate, or an answer with the total flow to the receiver.
#[derive(Clone, Debug, PartialEq)]
pub struct AverageExchange {
    pub name: Box<str>,
    pub epoch: u64,
    pub number: u64,
    pub part: Component,
    /// Empty in an answer if the request belongs to an old epoch. `epoch` is then the present one.
    pub values: Vec<f64>,
    pub low: Option<Extreme>,
    pub high: Option<Extreme>,
}

impl Component {
    pub fn width(self) -> usize {
        match self {
            Component::Scalars => 3,
            Component::Block(_) => BLOCK as usize,
        }
    }

    /// A number as the wire format stores it.
    pub fn rounded(self, value: f64) -> f64 {
        match self {
            Component::Scalars => value,
            Component::Block(_) => f64::from(value as f32),
        }
    }
}

impl AverageExchange {
    pub fn put(&self, kind: u8, out: &mut Vec<u8>) {
        put_frame(out, kind, |out| {
            put_bytes(out, self.name.as_bytes());
            put_varint(out, self.epoch);
            put_varint(out, self.number);
            match self.part {
                Component::Scalars => put_varint(out, 0),
                Component::Block(block) => put_varint(out, (block - blocks().start() + 1) as u64),
            }
            for extreme in [&self.low, &self.high] {
                out.push(u8::from(extreme.is_some()));
                if let Some(Extreme { value, who }) = extreme {
                    put_f64(out, *value);
                    put_id(out, *who);
                }
            }
            put_values(out, self.part, &self.values);
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<AverageExchange> {
        let mut r = Reader::new(body);
        let name: Box<str> = r.text(AGGREGATE_NAME_BYTES_MAX, "aggregate name")?.into();
        if name.is_empty() {
            return Err(DecodeError::Invalid("aggregate name"));
        }
        let epoch = r.seq("epoch")?;
        let number = r.seq("exchange")?;
        let part = match r.varint("part")? {
            0 => Component::Scalars,
            n => {
                let block = i32::try_from(n).ok().map(|n| n - 1 + blocks().start());
                let block = block.filter(|block| blocks().contains(block));
                Component::Block(block.ok_or(DecodeError::Invalid("part"))?)
            }
        };
        let low = read_extreme(&mut r)?;
        let high = read_extreme(&mut r)?;
        let values = read_values(&mut r, part)?;
        Ok(AverageExchange { name, epoch, number, part, values, low, high })
    }
}

/// Encodes runs of non-zero numbers: the number of zeros before the run, its length, and the
/// numbers.
fn put_values(out: &mut Vec<u8>, part: Component, values: &[f64]) {
    let mut at = 0;
    while let Some(zeros) = values[at..].iter().position(|v| *v != 0.0) {
        let start = at + zeros;
        let run = values[start..].iter().take_while(|v| **v != 0.0).count();
        put_varint(out, zeros as u64);
        put_varint(out, run as u64);
        for value in &values[start..start + run] {
            match part {
                Component::Scalars => put_f64(out, *value),
                Component::Block(_) => put_u32(out, (*value as f32).to_bits()),
            }
        }
        at = start + run;
    }
    // If all numbers are zero, one empty run follows.
    if at == 0 && !values.is_empty() {
        put_varint(out, values.len() as u64);
        put_varint(out, 0);
    }
}

fn read_values(r: &mut Reader<'_>, part: Component) -> Decoded<Vec<f64>> {
    if r.is_empty() {
        return Ok(Vec::new());
    }
    let mut values = vec![0.0; part.width()];
    let mut at = 0usize;
    while !r.is_empty() {
        let zeros = r.count(part.width(), 0, "zeros")?;
        let run = r.count(part.width(), 4, "run")?;
        let start = at + zeros;
        let places = values.get_mut(start..start + run).ok_or(DecodeError::TooLong("values"))?;
        for place in places {
            *place = match part {
                Component::Scalars => f64::from_bits(r.u64("number")?),
                Component::Block(_) => f64::from(f32::from_bits(r.u32("number")?)),
            };
            if !place.is_finite() {
                return Err(DecodeError::Invalid("number"));
            }
        }
        at = start + run;
    }
    Ok(values)
}

fn read_extreme(r: &mut Reader<'_>) -> Decoded<Option<Extreme>> {
    match r.u8("extreme")? {
        0 => Ok(None),
        1 => {
            let value = f64::from_bits(r.u64("extreme")?);
            let who = r.id("extreme")?;
            let finite = value.is_finite().then_some(Some(Extreme { value, who }));
            finite.ok_or(DecodeError::Invalid("extreme"))
        }
        _ => Err(DecodeError::Invalid("extreme")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Rng;
    use crate::wire::frame::Frames;

    fn read(bytes: &[u8]) -> Decoded<AverageExchange> {
        AverageExchange::decode(Frames::new(bytes).next().unwrap()?.1)
    }

    #[test]
    fn exchanges_round_trip_and_noise_is_refused() {
        let mut rng = Rng::from_u64(1);
        for part in [Component::Scalars, Component::Block(0), Component::Block(*blocks().start())] {
            for full in [0.0, 0.1, 1.0] {
                let mut number = || if rng.chance(full) { part.rounded(rng.unit()) } else { 0.0 };
                let values: Vec<f64> = (0..part.width()).map(|_| number()).collect();
                let low = Some(Extreme { value: -1.5, who: NodeId::from_u128(9) });
                let (name, epoch, number, high) = ("load".into(), 7, 300, None);
                let sent = AverageExchange { name, epoch, number, part, values, low, high };
                let mut bytes = Vec::new();
                sent.put(60, &mut bytes);
                assert_eq!(read(&bytes).as_ref(), Ok(&sent));
                for _ in 0..200 {
                    let mut noise = bytes.clone();
                    let at = rng.index(noise.len());
                    noise[at] ^= 1 << rng.below(8);
                    if let Some(Ok((_, body))) = Frames::new(&noise).next() {
                        let _ = AverageExchange::decode(body); // must not panic
                    }
                }
            }
        }
        let (name, low, high) = ("x".into(), None, None);
        let (epoch, number, part) = (1, 1, Component::Scalars);
        let wrong =
            AverageExchange { name, epoch, number, part, values: vec![f64::NAN; 3], low, high };
        let mut bytes = Vec::new();
        wrong.put(60, &mut bytes);
        assert_eq!(read(&bytes), Err(DecodeError::Invalid("number")));
    }
}
