//! A read of a whole large value is one state.

use std::time::Duration;

use crate::support::{Instant, cluster};

const FIELDS: usize = 300;
/// With names so long, the hash takes several pages.
const NAME_BYTES: usize = 4000;

fn field(number: usize) -> String {
    format!("{:0NAME_BYTES$}", number % FIELDS)
}

#[test]
fn transfers_between_fields_never_show_in_part_and_go_on() {
    let [a, _b, _c, outsider] = &cluster();
    let (mover, reader) = (&mut a.connect(), &mut outsider.connect());
    (0..FIELDS).for_each(|number| mover.check(&format!("HSET h {} 100 -> :1", field(number))));
    a.network().set_delay(Duration::from_millis(1)..=Duration::from_millis(3));

    let mut transfers = 0;
    for _ in 0..3 {
        reader.send("HVALS h\r\n");
        let mut longest = Duration::ZERO;
        for _ in 0..60 {
            transfers += 1;
            let (from, to, began) =
                (field(7 * transfers), field(13 * transfers + 1), Instant::now());
            mover.send(format!(
                "MULTI\nHINCRBY h {from} -{transfers}\nHINCRBY h {to} {transfers}\nEXEC\n"
            ));
            assert!([(); 4].map(|()| mover.reply())[3].starts_with("*[:"));
            longest = longest.max(began.elapsed());
        }
        assert!(longest < Duration::from_millis(300), "{longest:?}");

        // The read has not waited for the last transfer.
        let began = Instant::now();
        let reply = reader.reply();
        assert_eq!(began.elapsed(), Duration::ZERO);
        let values = reply.trim_matches(['*', '[', ']']).split(' ');
        let sum: i64 = values.map(|value| value.parse::<i64>().unwrap()).sum();
        assert_eq!(sum, 100 * FIELDS as i64);
    }
}
