//! Encryption: members with the keyring can communicate, and all others are rejected.

use std::collections::VecDeque;
use std::collections::hash_map::{Entry, HashMap};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tidings::errors::RekeyError;
use tidings::keyring::{KeyringFault, add_key};
use tidings::watch::{Alarm, What};
use tidings::{Builder, Event, Node, StartError, Status};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::task::JoinHandle;
use tokio::time::{interval, sleep, timeout};

use crate::support::{LIMIT, meet, next, node, started, until};

/// Creates a keyring file with this number of keys.
fn keyring(dir: &Path, name: &str, keys: usize) -> PathBuf {
    let path = dir.join(name);
    for _ in 0..keys {
        add_key(&path, "test").unwrap();
    }
    path
}

/// Copies the lines with these indexes to another file.
fn copy(from: &Path, to: &Path, lines: &[usize], before: &str) {
    let text = std::fs::read_to_string(from).unwrap();
    let all: Vec<&str> = text.lines().collect();
    let chosen: Vec<&str> = lines.iter().map(|&line| all[line]).collect();
    std::fs::copy(from, to).unwrap(); // with its mode
    std::fs::write(to, format!("{before}{}\n", chosen.join("\n"))).unwrap();
}

async fn in_use(node: &Node) -> String {
    let keys = node.keys().await.unwrap();
    keys.into_iter().find(|key| key.in_use).map(|key| key.key).unwrap()
}

async fn drops(node: &Node) -> [u64; 4] {
    let stats = node.stats().await.unwrap();
    [stats.drop_plain, stats.drop_unknown_key, stats.drop_broken, stats.drop_replayed]
}

async fn agree(a: &Node, b: &Node, key: &str) {
    let ours = a.keyspace("kv");
    until("a write is accepted", || async { ours.set(key, "value").await.is_ok() }).await;
    let theirs = b.keyspace("kv");
    until("the key arrives", || async { matches!(theirs.get(key).await, Ok(Some(_))) }).await;
}

async fn pair(builder: impl Fn(&str) -> Builder) -> (Node, Node) {
    let a = started(builder("a")).await;
    let b = started(builder("b").join([a.addr().to_string()])).await;
    meet(&a, "b").await;
    b.joined_within(LIMIT).await.unwrap();
    (a, b)
}

#[tokio::test]
async fn members_with_the_same_keyring_share_members_and_state() {
    let dir = tempfile::tempdir().unwrap();
    let file = keyring(dir.path(), "k", 1);
    let (a, b) = pair(|name| node(name).keyring(&file)).await;
    agree(&a, &b, "small").await;
    // Too large for a packet: it travels by stream.
    let value: Vec<u8> = (0..400_000u32).map(|i| ((i * 7919) >> 3) as u8).collect();
    b.keyspace("kv").set("large", &value).await.unwrap();
    let ours = a.keyspace("kv");
    until("the value arrives", || async { ours.get("large").await == Ok(Some(value.clone())) })
        .await;
    let keys = a.keys().await.unwrap();
    assert_eq!((keys.len(), keys[0].held_by, keys[0].in_use), (1, 2, true));
    assert_eq!((drops(&a).await, drops(&b).await), ([0; 4], [0; 4]));
    a.stop().await;
    b.stop().await;
}

/// A stranger with the right cluster name, and one with a key of its own.
#[tokio::test]
async fn a_stranger_gets_no_answer_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (file, other) = (keyring(dir.path(), "k", 1), keyring(dir.path(), "other", 1));
    let (a, b) = pair(|name| node(name).keyring(&file)).await;
    let plain = started(node("plain").join([a.addr().to_string()])).await;
    let keyed = started(node("keyed").keyring(&other).join([a.addr().to_string()])).await;
    for stranger in [&plain, &keyed] {
        let refused = stranger.join(vec![a.addr()]).await.unwrap_err().to_string();
        assert!(refused.contains("no key in common"), "{refused}");
    }
    let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    for first in [1, 2, 3, 255] {
        for len in [0, 1, 27, 28, 44, 52, 72, 1400] {
            let mut packet = vec![7; len];
            packet.iter_mut().take(1).for_each(|byte| *byte = first);
            udp.send_to(&packet, a.addr()).await.unwrap();
        }
    }
    until("they are counted", || async { drops(&a).await.iter().sum::<u64>() >= 32 }).await;
    let answer = timeout(Duration::from_millis(300), udp.recv_from(&mut [0; 2048])).await;
    assert!(answer.is_err(), "no answer to a stranger");
    assert_eq!(a.members().len(), 2);
    agree(&a, &b, "still working").await;
    for node in [a, b, plain, keyed] {
        node.stop().await;
    }
}

/// An attacker poses as a seed that cannot encrypt, and sends packets of every version.
#[tokio::test]
async fn no_version_makes_a_node_fall_back_to_plaintext() {
    let dir = tempfile::tempdir().unwrap();
    let file = keyring(dir.path(), "k", 1);
    let (a, b) = pair(|name| node(name).keyring(&file)).await;
    let before = (in_use(&a).await, a.members().protocol());

    let seed = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let offer_plaintext = async {
        loop {
            let (mut stream, _) = seed.accept().await.unwrap();
            assert_eq!(stream.read_u32().await.unwrap(), 0, "a plaintext request");
            stream.write_all(&[0x80; 17]).await.unwrap(); // a challenge without keys
        }
    };
    tokio::select! {
        joined = a.join([seed.local_addr().unwrap()]) => {
            assert!(joined.unwrap_err().to_string().contains("no key in common"));
        }
        () = offer_plaintext => {}
    }

    let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let dropped = async || drops(&a).await.iter().sum::<u64>();
    let earlier = dropped().await;
    for version in 0..=u8::MAX {
        udp.send_to(&[version; 72], a.addr()).await.unwrap();
        until("it is dropped", async || dropped().await > earlier + u64::from(version)).await;
    }
    assert_eq!((in_use(&a).await, a.members().protocol()), before);
    agree(&a, &b, "still encrypted").await;
    assert_eq!(drops(&b).await[0], 0);
    assert!(a.members().iter().all(|member| member.tags.is_empty()), "key ids are not shown");
}

/// A proxy in front of node `a` that forwards each datagram to it `copies` times.
struct Tap {
    task: JoinHandle<()>,
    plaintext: Arc<AtomicBool>,
}

impl Tap {
    /// Starts `a`, which others reach only through the tap.
    async fn start(keyring: &Path, copies: usize) -> (Node, Tap) {
        let socket = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
        let real = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let advertised = socket.local_addr().unwrap().to_string();
        let a = node("a").keyring(keyring).bind(real.to_string()).advertise(advertised);
        let plaintext = Arc::new(AtomicBool::new(false));
        let task = tokio::spawn(Tap::carry(socket, real, copies, plaintext.clone()));
        (started(a).await, Tap { task, plaintext })
    }

    /// Each peer has its own socket, so that replies can be routed back.
    async fn carry(near: Arc<UdpSocket>, to: SocketAddr, copies: usize, plain: Arc<AtomicBool>) {
        let (mut ways, mut packet) = (HashMap::new(), vec![0; 2048]);
        loop {
            let (len, peer) = near.recv_from(&mut packet).await.unwrap();
            plain.fetch_or(packet[0] != 2, Ordering::Relaxed);
            if let Entry::Vacant(way) = ways.entry(peer) {
                let far = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
                far.connect(to).await.unwrap();
                way.insert(far.clone());
                let (near, plain) = (near.clone(), plain.clone());
                tokio::spawn(async move {
                    let mut packet = vec![0; 2048];
                    while let Ok(len) = far.recv(&mut packet).await {
                        plain.fetch_or(packet[0] != 2, Ordering::Relaxed);
                        let _ = near.send_to(&packet[..len], peer).await; // it may have ended
                    }
                });
            }
            for _ in 0..copies {
                let _ = ways[&peer].send(&packet[..len]).await; // as above
            }
        }
    }

    fn saw_plaintext(&self) -> bool {
        assert!(!self.task.is_finished());
        self.plaintext.load(Ordering::Relaxed)
    }
}

#[tokio::test]
async fn a_replayed_packet_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let file = keyring(dir.path(), "k", 1);
    let (a, tap) = Tap::start(&file, 3).await;
    let mut config = tidings::Config::local();
    config.stream_probe = false; // the tap refuses streams, as a dead node does
    let b = started(node("b").config(config).keyring(&file)).await;
    a.join(vec![b.addr()]).await.unwrap();
    until("copies are dropped", || async { drops(&a).await[3] >= 40 }).await;
    assert!(!tap.saw_plaintext());
    let refuted = a.query(|_, stats| stats.refutations_own).await.unwrap();
    assert_eq!(refuted, 0, "nobody doubts anybody");
    tap.task.abort();
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn encryption_starts_when_the_last_member_without_a_key_has_left() {
    let dir = tempfile::tempdir().unwrap();
    let (key, both) = (keyring(dir.path(), "key", 1), dir.path().join("both"));
    copy(&key, &both, &[0], "plain\n");
    let keyless = started(node("keyless")).await;
    let a = started(node("a").keyring(&both).join([keyless.addr().to_string()])).await;
    let b = started(node("b").keyring(&both).join([keyless.addr().to_string()])).await;
    agree(&a, &b, "key").await;
    meet(&a, "b").await;
    sleep(Duration::from_millis(300)).await; // until the joins cause no further choice of a key
    assert_eq!(in_use(&a).await, "plain");
    keyless.leave().await.unwrap();
    until("a encrypts", || async { in_use(&a).await != "plain" }).await;
}

#[tokio::test]
async fn a_failed_member_delays_encryption_only_while_all_others_accept_plaintext() {
    let dir = tempfile::tempdir().unwrap();
    let (key, both) = (keyring(dir.path(), "key", 1), dir.path().join("both"));
    copy(&key, &both, &[0], "plain\n");
    let keyless = started(node("keyless")).await;
    let a = started(node("a").keyring(&both).join([keyless.addr().to_string()])).await;
    let b = started(node("b").keyring(&both).join([keyless.addr().to_string()])).await;
    agree(&a, &b, "one way").await;
    agree(&b, &a, "the other way").await;
    keyless.stop().await;
    for node in [&a, &b] {
        let failed = || node.members().iter().any(|member| member.status == Status::Failed);
        until("it has failed", || async { failed() }).await;
    }
    assert_eq!(a.keys().await.unwrap()[0].missing, ["keyless"]);
    assert_eq!(in_use(&a).await, "plain");
    copy(&key, &both, &[0], "");
    b.reload_keyring(false).await.unwrap();
    until("a encrypts", || async { in_use(&a).await != "plain" }).await;
}

/// The line `plain` is still in its file, and it may have no directory that remembers anything.
#[tokio::test]
async fn a_node_that_restarts_in_an_encrypted_cluster_sends_no_plaintext() {
    let dir = tempfile::tempdir().unwrap();
    let (key, both) = (keyring(dir.path(), "key", 1), dir.path().join("both"));
    copy(&key, &both, &[0], "plain\n");
    let c = started(node("c").keyring(&key)).await;
    let (a, tap) = Tap::start(&both, 1).await;
    a.join(vec![c.addr()]).await.unwrap();
    until("a encrypts", || async { in_use(&a).await != "plain" }).await;
    for home in [None, Some(dir.path().join("home"))] {
        for round in 0..2 {
            let mut b = node("b").keyring(&both).join([c.addr().to_string()]);
            if let Some(home) = &home {
                b = b.data_dir(home);
            }
            let b = started(b).await;
            agree(&b, &a, &format!("{}/{round}", home.is_some())).await;
            assert_ne!(in_use(&b).await, "plain");
            assert!(!tap.saw_plaintext());
            b.stop().await;
        }
    }
    // Without peers, it can only learn this from its data directory.
    let b = started(node("b").keyring(&both).data_dir(dir.path().join("home"))).await;
    assert_ne!(in_use(&b).await, "plain");
    for node in [a, b, c] {
        node.stop().await;
    }
    tap.task.abort();
}

#[tokio::test]
async fn only_an_explicit_plaintext_setting_disables_encryption() {
    let dir = tempfile::tempdir().unwrap();
    let (file, home) = (keyring(dir.path(), "k", 1), dir.path().join("home"));
    let a = started(node("a").keyring(&file).data_dir(&home)).await;
    until("a write", || async { a.keyspace("kv").set("key", "value").await.is_ok() }).await;
    a.stop().await;
    let refused = node("a").data_dir(&home).start().await.unwrap_err();
    assert!(matches!(refused, StartError::Encrypted { .. }) && refused.misuse(), "{refused}");
    for builder in [node("a").plaintext(), node("a")] {
        let a = started(builder.data_dir(&home)).await;
        assert_eq!(in_use(&a).await, "plain");
        until("the data is there", || async {
            a.keyspace("kv").get("key").await == Ok(Some(b"value".to_vec()))
        })
        .await;
        a.stop().await;
    }
}

/// What it remembers of the others is old: they have keys that it has not heard of.
#[tokio::test]
async fn a_member_that_was_cut_off_takes_the_right_file() {
    let dir = tempfile::tempdir().unwrap();
    let all = keyring(dir.path(), "all", 2);
    for name in ["a", "b"] {
        copy(&all, &dir.path().join(name), &[0], "");
    }
    let (a, b) = pair(|name| node(name).keyring(dir.path().join(name))).await;
    copy(&all, &dir.path().join("a"), &[1], "");
    let forced = a.reload_keyring(true).await.unwrap();
    assert_eq!((forced.changed, &forced.cut_off[..]), (true, &["b".to_owned()][..]));
    let start = Instant::now();
    until("b reports the key that it lacks", || async {
        b.keys().await.unwrap().iter().any(|key| !key.in_keyring && key.held_by == 0)
    })
    .await;
    copy(&all, &dir.path().join("b"), &[1], "");
    until("b takes it", || async { b.reload_keyring(false).await.is_ok() }).await;
    assert!(start.elapsed() < Duration::from_secs(8), "{:?}", start.elapsed());
    agree(&a, &b, "together again").await;
    a.stop().await;
    b.stop().await;
}

/// Its packets have numbers that the others have seen already.
#[tokio::test]
async fn a_member_with_a_restored_data_directory_is_heard_again() {
    let dir = tempfile::tempdir().unwrap();
    let file = keyring(dir.path(), "k", 1);
    let (home, backup) = (dir.path().join("home"), dir.path().join("backup"));
    let a = started(node("a").keyring(&file)).await;
    let start = || started(node("b").keyring(&file).data_dir(&home).join([a.addr().to_string()]));
    let b = start().await;
    meet(&a, "b").await;
    b.stop().await;
    std::fs::create_dir(&backup).unwrap();
    let copy_files = |from: &Path, to: &Path| {
        for entry in std::fs::read_dir(from).unwrap() {
            let path = entry.unwrap().path();
            std::fs::copy(&path, to.join(path.file_name().unwrap())).unwrap();
        }
    };
    copy_files(&home, &backup);
    for round in 0..2 {
        let b = start().await;
        agree(&b, &a, &format!("before the restore, {round}")).await;
        b.stop().await;
    }
    copy_files(&backup, &home); // in place, as a snapshot does, so that b starts with its old identity
    let b = start().await;
    agree(&b, &a, "after the restore").await;
    agree(&a, &b, "and back").await;
    meet(&a, "b").await;
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn silent_connections_delay_no_join() {
    let dir = tempfile::tempdir().unwrap();
    let file = keyring(dir.path(), "k", 1);
    let a = started(node("a").keyring(&file)).await;
    let mut idle = Vec::new();
    for n in 0..300 {
        let mut stream = TcpStream::connect(a.addr()).await.unwrap();
        if n % 2 == 0 {
            stream.write_all(&[0; 4]).await.unwrap(); // asks for a challenge, and proves nothing
        }
        idle.push(stream);
    }
    let start = Instant::now();
    let b = started(node("b").keyring(&file).join([a.addr().to_string()])).await;
    meet(&b, "a").await;
    assert!(start.elapsed() < Duration::from_secs(1), "{:?}", start.elapsed());
    // A silent connection is closed after two seconds.
    let last = idle.last_mut().unwrap();
    let closed = timeout(Duration::from_secs(4), last.read_u8()).await;
    assert!(closed.expect("closed in time").is_err());
    a.stop().await;
    b.stop().await;
}

/// Passes connections on to `to`, and each byte 50 ms late, from an address of its own.
async fn long_way(to: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.3:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
        let mut bytes = [0; 65_536];
        while let Ok(len @ 1..) = from.read(&mut bytes).await {
            sleep(Duration::from_millis(50)).await;
            let _ = to.write_all(&bytes[..len]).await; // closed: the next read ends
        }
    }
    tokio::spawn(async move {
        loop {
            let near = listener.accept().await.unwrap().0;
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.3:0".parse().unwrap()).unwrap();
            let (near, far) = (near.into_split(), socket.connect(to).await.unwrap().into_split());
            tokio::spawn(carry(near.0, far.1));
            tokio::spawn(carry(far.0, near.1));
        }
    });
    addr
}

/// A proof takes longer to arrive than 128 new connections.
#[tokio::test]
#[cfg_attr(target_os = "macos", ignore = "needs 127.0.0.3, and macOS has only 127.0.0.1")]
async fn a_flood_of_connections_does_not_push_out_a_distant_member() {
    let dir = tempfile::tempdir().unwrap();
    let file = keyring(dir.path(), "k", 1);
    let a = started(node("a").keyring(&file)).await;
    let (addr, way) = (a.addr(), long_way(a.addr()).await);
    let flood = tokio::spawn(async move {
        let (mut idle, mut pace) = (VecDeque::new(), interval(Duration::from_millis(5)));
        loop {
            pace.tick().await;
            for _ in 0..10 {
                idle.push_back(TcpStream::connect(addr).await.unwrap());
            }
            idle.drain(..idle.len().saturating_sub(500));
        }
    });
    sleep(Duration::from_millis(500)).await;
    for n in 0..5 {
        let b = started(node(&format!("b{n}")).keyring(&file)).await;
        // A join is not retried, so it fails if its connection is closed or times out.
        b.join(vec![way]).await.unwrap();
        b.stop().await;
    }
    assert!(!flood.is_finished());
    flood.abort();
    a.stop().await;
}

/// All of them wait before the node runs, so the speed of the host does not matter.
#[tokio::test]
async fn datagrams_are_read_before_connections_without_a_key() {
    let dir = tempfile::tempdir().unwrap();
    let a = started(node("a").keyring(keyring(dir.path(), "k", 1))).await;
    let connect = |_| {
        let mut stream = std::net::TcpStream::connect(a.addr()).unwrap();
        stream.write_all(&[0; 4]).unwrap();
        stream.set_nonblocking(true).unwrap();
        stream
    };
    let mut strangers: Vec<_> = (0..100).map(connect).collect();
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    for _ in 0..400 {
        socket.send_to(&[1; 72], a.addr()).unwrap();
    }
    let (mut read, mut served) = (0, 0);
    while read < 300 {
        read = drops(&a).await[0];
        served += strangers.iter_mut().filter_map(|stream| stream.read(&mut [0; 64]).ok()).count();
    }
    assert!(served <= 10, "{served} connections served before {read} datagrams");
    a.stop().await;
}

#[tokio::test]
async fn a_key_is_used_once_all_hold_it_and_not_before() {
    let dir = tempfile::tempdir().unwrap();
    let all = keyring(dir.path(), "all", 2);
    let (file_a, file_b) = (dir.path().join("a"), dir.path().join("b"));
    copy(&all, &file_a, &[0], "");
    copy(&all, &file_b, &[0], "");
    let (a, b) = pair(|name| node(name).keyring(dir.path().join(name))).await;
    let old = in_use(&a).await;

    copy(&all, &file_a, &[0, 1], "");
    assert!(a.reload_keyring(false).await.unwrap().changed);
    assert!(!a.reload_keyring(false).await.unwrap().changed, "the same again");
    until("b hears of it", || async {
        let a = b.query(|view, _| view.member("a")).await.unwrap();
        a.is_some_and(|a| a.tags[".keys"].contains(','))
    })
    .await;
    assert_eq!(in_use(&a).await, old);
    let keys = a.keys().await.unwrap();
    assert_eq!((keys[0].held_by, &keys[0].missing[..]), (1, &["b".to_owned()][..]));

    copy(&all, &file_a, &[1], "");
    let refused = a.reload_keyring(false).await.unwrap_err();
    assert!(matches!(&refused, RekeyError::CutsOff { member, .. } if member == "b"), "{refused}");

    copy(&all, &file_b, &[0, 1], "");
    b.reload_keyring(false).await.unwrap();
    for node in [&a, &b] {
        until("the new key is in use", || async { in_use(node).await != old }).await;
    }
    for (node, file) in [(&a, &file_a), (&b, &file_b)] {
        copy(&all, file, &[1], "");
        assert!(node.reload_keyring(false).await.unwrap().changed);
    }
    agree(&a, &b, "after").await;
    assert_eq!(a.keys().await.unwrap().len(), 1);
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn a_cluster_moves_from_plaintext_to_encryption_and_never_back() {
    let dir = tempfile::tempdir().unwrap();
    let key = keyring(dir.path(), "key", 1);
    let file = dir.path().join("both");
    copy(&key, &file, &[0], "plain\n");
    let (a, b) = pair(node).await;
    assert_eq!(in_use(&a).await, "plain");
    agree(&a, &b, "before").await;

    b.leave().await.unwrap();
    b.stop().await;
    let b = started(node("b").keyring(&file).join([a.addr().to_string()])).await;
    agree(&a, &b, "one of them").await;
    agree(&b, &a, "the other way").await;
    assert_eq!(in_use(&b).await, "plain", "a holds no key");

    a.leave().await.unwrap();
    a.stop().await;
    let a = started(node("a").keyring(&file).join([b.addr().to_string()])).await;
    for node in [&a, &b] {
        until("both encrypt", || async { in_use(node).await != "plain" }).await;
    }
    // A plaintext member that joins now does not turn encryption off.
    let late = started(node("late").join([a.addr().to_string()])).await;
    let refused = late.join(vec![a.addr()]).await.unwrap_err().to_string();
    assert!(refused.contains("no key in common"), "{refused}");
    assert_ne!(in_use(&a).await, "plain");

    for node in [&a, &b] {
        copy(&key, &file, &[0], "");
        assert!(node.reload_keyring(false).await.unwrap().changed);
    }
    agree(&a, &b, "after").await;
    for node in [a, b, late] {
        node.stop().await;
    }
}

#[tokio::test]
async fn a_packet_with_an_unknown_key_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let a = started(node("a").keyring(keyring(dir.path(), "k", 1))).await;
    let mut watch = a.watch();
    let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut packet = [0; 72];
    packet[..4].copy_from_slice(&[2, 0xab, 0xcd, 0xef]);
    for _ in 0..50 {
        udp.send_to(&packet, a.addr()).await.unwrap();
    }
    let named = next(&mut watch, |change| match &change.what {
        What::Event(Event::Alarm(Alarm::UnknownKey { from, key, .. })) => {
            Some((*from, key.clone()))
        }
        _ => None,
    });
    assert_eq!(named.await, (udp.local_addr().unwrap(), "abcdef".to_owned()));
    until("all are counted", || async { drops(&a).await[1] == 50 }).await;
    // A member without the current key asks on a stream, and shows which key it has.
    let member = started(node("b").keyring(keyring(dir.path(), "old", 1))).await;
    member.join(vec![a.addr()]).await.unwrap_err();
    until("it is counted", || async { drops(&a).await[1] > 50 }).await;
    a.stop().await;
    member.stop().await;
}

#[tokio::test]
async fn nobody_is_exposed_by_accident() {
    let refused = node("a").bind("0.0.0.0:0").start().await.unwrap_err();
    assert!(matches!(refused, StartError::Exposed { .. }) && refused.misuse());
    assert!(refused.to_string().contains("tidings keyring add"), "{refused}");
    started(node("a").bind("0.0.0.0:0").plaintext()).await.stop().await;

    let dir = tempfile::tempdir().unwrap();
    let missing = node("a").keyring(dir.path().join("none")).start().await.unwrap_err();
    let named = matches!(&missing, StartError::Keyring { fault: KeyringFault::Unreadable(_), .. });
    assert!(named && missing.misuse(), "{missing}");
    let file = keyring(dir.path(), "k", 1);
    started(node("a").bind("0.0.0.0:0").keyring(&file)).await.stop().await;

    let reserved = node("a").tag(".keys", "mine").start().await.unwrap_err();
    assert!(reserved.to_string().contains("without a leading dot"), "{reserved}");
    let a = started(node("a")).await;
    let reserved = a.set_tags(vec![], vec![".keys".to_owned()]).await.unwrap_err();
    assert!(reserved.to_string().contains("without a leading dot"), "{reserved}");
    a.stop().await;
}
