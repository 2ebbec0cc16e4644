//! Only the bootstrap needs the voters, and it succeeds once.

use tidings_consensus::service::{Consistency, SessionScope};
use tidings_server::acl::AclError;
use tidings_server::config::tokens::Tokens;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::fixture::{FILE, Fixture, Member, READS, SECOND, meet, until, with_policies};

const VOTERS: [&str; 3] = ["admin-1", "admin-2", "admin-3"];

/// Three voters and two other members, none of which has a file of tokens.
async fn with_log(fixture: &Fixture) -> Vec<Member> {
    let mut all = Vec::new();
    for name in VOTERS {
        all.push(fixture.start_with(fixture.node(name).voter(), None).await);
    }
    for name in ["admin-4", "e"] {
        all.push(fixture.start_with(fixture.node(name), None).await);
    }
    meet(&all).await;
    let early = all[4].acl.bootstrap("early").await.unwrap_err().to_string();
    assert!(early.contains("needs the Raft log"), "{early}");
    all[0].node.strong().init(VOTERS).await.unwrap();
    sleep(2 * SECOND).await;
    all
}

#[tokio::test(start_paused = true)]
async fn of_many_bootstraps_at_once_exactly_one_succeeds() {
    for fixture in Fixture::both() {
        let (all, mut attempts) = (with_log(&fixture).await, JoinSet::new());
        for n in 0..10 {
            let acl = all[n % 5].acl.clone();
            attempts.spawn(async move {
                acl.bootstrap(&format!("s{n}")).await.map(|_| format!("s{n}"))
            });
        }
        let mut results = attempts.join_all().await;
        results.retain(|it| *it != Err(AclError::Bootstrapped));
        let [Ok(secret)] = &results[..] else { panic!("{results:?}") };
        until("all accept it", || all.iter().all(|it| it.reads(secret, "k"))).await;
        let left =
            all[0].node.consensus().sessions(SessionScope::All, Consistency::Linearizable, None);
        assert_eq!(*left.await.unwrap().sessions, []);
    }
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_has_missed_the_bootstrap_cannot_repeat_it() {
    let fixture = Fixture::new(None);
    let all = with_log(&fixture).await;
    fixture.network.partition(["e"]);
    all[0].acl.bootstrap("first").await.unwrap();
    assert!(matches!(all[4].acl.bootstrap("second").await, Err(AclError::Unavailable(_))));
    fixture.network.heal();
    for _ in 0..100 {
        assert!(all[4].acl.bootstrap("second").await.is_err());
        sleep(SECOND / 10).await;
    }
    assert_eq!(all[4].acl.bootstrap("second").await, Err(AclError::Bootstrapped));
}

#[tokio::test(start_paused = true)]
async fn a_management_line_on_one_agent_closes_the_bootstrap_on_all() {
    for fixture in Fixture::both() {
        let all = with_log(&fixture).await;
        all[4].acl.replace_file(Tokens::parse(FILE).ok());
        sleep(SECOND).await;
        for member in &all {
            assert_eq!(member.acl.bootstrap("secret").await, Err(AclError::Bootstrapped));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn management_lines_on_many_agents_are_no_conflict() {
    let fixture = Fixture::new(None);
    let all = with_log(&fixture).await;
    all.iter().for_each(|member| member.acl.replace_file(Tokens::parse(FILE).ok()));
    sleep(SECOND).await;
    for member in &all {
        assert_eq!(member.node.stats().await.unwrap().conflicts_discarded, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn with_all_voters_dead_tokens_are_checked_and_deleted() {
    for fixture in Fixture::both() {
        let all = with_log(&fixture).await;
        all[4].acl.bootstrap("root-root-root").await.unwrap();
        all[4].policy("p", READS).await.unwrap();
        let token = all[3].create("secret", with_policies(&["p"])).await.unwrap();
        all[3].token("narrow").await;
        sleep(2 * SECOND).await;
        VOTERS.iter().for_each(|name| fixture.network.crash(name));
        let e = fixture.restart("e").await;
        assert!(e.reads("secret", "k") && !e.reads("narrow", "k") && !e.accepts("wrong"));
        sleep(60 * SECOND).await;
        assert!(e.reads("secret", "k"));
        // Only one administrator is left to sign it.
        assert_eq!(e.delete(&token).await.is_some(), fixture.mode.is_some());
        assert!(!e.accepts("secret") && !all[3].accepts("secret"));
    }
}
