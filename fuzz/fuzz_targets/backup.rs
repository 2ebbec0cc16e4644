//! Fuzzes the readers of snapshots and exports: every record that they accept survives a snapshot.
#![no_main]

use tidings_server::backup::consul;
use tidings_server::backup::file::{Reader, Writer};
use tidings_server::text;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    assert!(!text::read_from(data, 1 << 20).is_ok_and(|text| text.contains('\r')));
    // Most input ends with an error. The records before it count.
    let mut records: Vec<_> = Reader::new(data).into_iter().flatten().flatten().collect();
    let _ = consul::read(data, |entry| entry.record("kv", b"").map(|it| records.push(it)));
    let (mut file, mut writer) = (Vec::new(), Writer::default());
    records.iter().for_each(|record| writer.record(record, &mut file).unwrap());
    writer.finish(&mut file).unwrap();
    assert_eq!(Reader::new(&file[..]).unwrap().collect::<Result<Vec<_>, _>>(), Ok(records));
});
