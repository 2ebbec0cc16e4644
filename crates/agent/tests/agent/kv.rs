//! Tests what keys and values leave on the disk and in memory.

use crate::support::{Agent, eventually};

#[test]
fn all_64_bits_of_flags_reach_other_agents_and_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let data = ["--data-dir", dir.path().to_str().unwrap()];
    let mut a = Agent::start("a", &data);
    // What libkv and valkeyrie set with every write.
    let path = "/v1/kv/k?flags=3304740253564472344";
    assert_eq!(a.put(path, b"v").status, 200);
    assert_eq!(a.put("/v1/kv/most?flags=18446744073709551615", b"v").status, 200);
    let flags = |agent: &Agent, key: &str| {
        let entry = agent.get(&format!("/v1/kv/{key}")).json();
        entry[0]["Flags"].as_u64()
    };
    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    eventually("b has the flags", || {
        (flags(&b, "k") == Some(3304740253564472344) && flags(&b, "most") == Some(u64::MAX))
            .then_some(())
    });
    drop(b);
    a.kill();
    let a = Agent::start("a", &data);
    a.wait_until_ready();
    assert_eq!(flags(&a, "k"), Some(3304740253564472344));
    assert_eq!(a.put("/v1/kv/k", b"v").status, 200);
    assert_eq!(flags(&a, "k"), Some(0), "a write replaces them with the value");
    for wrong in ["x", "-1", "18446744073709551616"] {
        let answer = a.put(&format!("/v1/kv/k?flags={wrong}"), b"v");
        assert_eq!(answer.status, 400, "{}", answer.text());
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[test]
fn the_memory_of_deleted_values_is_given_back() {
    let agent = Agent::start("a", &[]);
    // Not asked of the agent: each answer moves what lies on its heap. The pages of the program
    // do not count, because the kernel drops and loads them as it likes.
    let resident = || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", agent.process.id()));
        let status = status.unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        line.split_whitespace().next().unwrap().parse::<u64>().unwrap() * 1024
    };
    let before = resident();
    // Small keys that stay lie between the large values.
    for number in 0..60 {
        let value = vec![b'x'; 200_000 + number * 5000];
        assert_eq!(agent.put(&format!("/v1/kv/large/{number}"), &value).status, 200);
        assert_eq!(agent.put(&format!("/v1/kv/small/{number}"), &[b'x'; 100]).status, 200);
    }
    let full = resident();
    assert!(full > before + 15_000_000, "{before} {full}");
    for number in 0..60 {
        assert_eq!(agent.request("DELETE", &format!("/v1/kv/large/{number}"), b"").status, 200);
    }
    eventually("the memory is given back", || (resident() < before + 8_000_000).then_some(()));
}
