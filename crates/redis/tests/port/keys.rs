//! Pipelines, scans and large replies, at an agent that passes them on to three owners.

use std::collections::BTreeSet;

use crate::support::cluster;

#[test]
fn pipelines_keep_the_order_of_each_key() {
    let [_a, _b, _c, outsider] = cluster();
    let client = &mut outsider.connect();
    let steps = (0..30).flat_map(|n| {
        [
            (format!("SET key{} {n}", n % 7), "+OK".to_owned()),
            ("INCR n".to_owned(), format!(":{}", n + 1)),
            (format!("GET key{}", n % 7), n.to_string()),
        ]
    });
    let steps: Vec<_> = steps.collect();
    client.expect(&steps.iter().map(|(a, b)| (a.as_str(), b.as_str())).collect::<Vec<_>>());
    client.expect(&[
        ("MSET x 1 y 2 x 3", "+OK"),
        ("SADD s b a", ":2"),
        ("MGET x s y", "*[3 $-1 2]"),
        ("GETEX s EX 100", "-WRONGTYPE"),
        ("TTL s", ":-1"),
        ("DEL x y x", ":2"),
        ("HMSET h a 1 b 2", "+OK"),
        ("HEXISTS h a", ":1"),
        ("HEXISTS h c", ":0"),
        ("HLEN s", "-WRONGTYPE"),
        ("EXPIREAT h 4102444800", ":1"),
        ("HLEN h", ":2"),
        ("PEXPIREAT h 4102444800", ":1"),
        ("HLEN h", ":0"),
    ]);
}

#[test]
fn a_scan_finds_each_key_once() {
    let [_a, _b, _c, outsider] = cluster();
    let client = &mut outsider.connect();
    // One slot holds more keys than a page.
    let keys: BTreeSet<_> =
        (0..20).flat_map(|n| [format!("s:{n}"), format!("s:{{t}}{n}")]).collect();
    let pairs: String = keys.iter().map(|key| format!(" {key} v")).collect();
    assert_eq!(client.ask(&format!("MSET{pairs}")), "+OK");
    let (mut found, mut cursor, mut calls) = (Vec::new(), "0".to_owned(), 0);
    while calls == 0 || cursor != "0" {
        let reply =
            client.ask(&format!("SCAN {cursor} MATCH s:* COUNT 8")).replace(['*', '[', ']'], "");
        let mut words = reply.split_whitespace().map(str::to_owned);
        cursor = words.next().unwrap();
        found.extend(words);
        calls += 1;
        assert!(calls < 12, "{reply}");
    }
    found.sort();
    assert_eq!(found, Vec::from_iter(keys));
}

#[test]
fn large_replies_wait_for_their_reader() {
    let [_a, _b, _c, outsider] = cluster();
    let client = &mut outsider.connect();
    let value = "v".repeat(512 * 1024);
    assert_eq!(client.ask(&format!("HSET big f {}", &value[..500_000])), ":1");
    let refusal = client.ask(&format!("HMGET big{}", " f".repeat(40)));
    assert!(refusal.starts_with("-ERR the values have more than"), "{refusal}");
    assert_eq!(client.ask(&format!("SET big {value}")), "+OK");
    client.send("GET big\r\n".repeat(3));
    assert!((0..3).all(|_| client.reply() == value));
}
