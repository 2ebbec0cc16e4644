//! Writes and reads the two messages of the gRPC health protocol.

/// A `HealthCheckRequest`, after the flag for compression and the length.
pub(super) fn request_message(service: &str) -> Vec<u8> {
    let mut fields = Vec::new();
    if !service.is_empty() {
        fields.push(10); // field 1, with a length
        let mut length = service.len();
        while length >= 0x80 {
            fields.push(length as u8 | 0x80);
            length >>= 7;
        }
        fields.push(length as u8);
        fields.extend_from_slice(service.as_bytes());
    }
    [&[0][..], &(fields.len() as u32).to_be_bytes(), &fields].concat()
}

/// Field 1 of a `HealthCheckResponse`. Other fields are skipped, as Protocol Buffers require.
pub fn serving_status(message: &[u8]) -> Option<u64> {
    let (length, mut fields) = message.strip_prefix(&[0])?.split_first_chunk()?;
    if u32::from_be_bytes(*length) as usize != fields.len() {
        return None;
    }
    let mut status = 0;
    while !fields.is_empty() {
        let key = varint(&mut fields)?;
        let skipped = match key & 7 {
            0 => {
                let value = varint(&mut fields)?;
                status = if key >> 3 == 1 { value } else { status };
                0
            }
            1 => 8,
            2 => usize::try_from(varint(&mut fields)?).ok()?,
            5 => 4,
            _ => return None,
        };
        fields = fields.get(skipped..)?;
    }
    Some(status)
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(10).position(|byte| byte & 0x80 == 0)?;
    let digits = bytes.split_off(..=last)?;
    Some(digits.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_fields_are_skipped_and_random_ones_cause_no_panic() {
        let message = |fields: &[u8]| [&[0, 0, 0, 0, fields.len() as u8], fields].concat();
        assert_eq!(serving_status(&message(&[18, 2, 8, 2, 8, 0x81, 0, 24, 2])), Some(1));
        assert_eq!(serving_status(&request_message(&"x".repeat(300))), Some(0));
        for seed in 0..5000_usize {
            let random = blake3::hash(&seed.to_be_bytes());
            let message = message(&random.as_bytes()[..seed % 32]);
            serving_status(&message);
            assert_eq!(serving_status(&message[..message.len() - 1]), None);
        }
    }
}
