//! Queries on the network in memory: who is asked, what each response says, and the limits.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings::queries::{
    ANSWER_BYTES_MAX, OPEN_MAX, PAYLOAD_BYTES_MAX, PING, Query, QueryError, Reason, Request,
    Summary, TIMEOUT_MAX,
};
use tidings::testing::Network;
use tidings::{Node, Service, Status};
use tidings_proto::base::rng::Rng;
use tidings_sweep::soak;
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// Nodes named n0, n1 and so on, which all know each other.
async fn cluster(network: &Network, count: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for n in 0..count {
        nodes.push(network.node(format!("n{n}")).start().await.unwrap());
        nodes[n].joined().await.unwrap();
    }
    sleep(2 * SECOND).await;
    nodes
}

/// Runs the handler for each query in a task of its own.
fn handle<F>(node: &Node, handler: impl Fn(Request) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    let mut inbox = node.queries().listen().unwrap();
    tokio::spawn(async move {
        while let Some(request) = inbox.next().await {
            tokio::spawn(handler(request));
        }
    });
}

async fn ask(node: &Node, query: Query) -> Summary {
    node.queries().ask(query).unwrap().collect().await
}

fn reasons(summary: &Summary) -> Vec<(&str, &str)> {
    summary.missing.iter().map(|(name, reason)| (name.as_str(), reason.as_str())).collect()
}

#[tokio::test(start_paused = true)]
async fn equal_answers_are_grouped_and_the_query_ends_with_the_last_one() {
    let nodes = cluster(&Network::seeded(1), 5).await;
    for (node, version) in nodes.iter().zip(["1", "2", "2", "2", "1"]) {
        handle(node, move |request| async move {
            assert!((9 * SECOND..=10 * SECOND).contains(&request.time_left()));
            let payload = String::from_utf8_lossy(request.payload());
            let answer = format!("{} {payload} {} {version}", request.name(), request.from());
            request.answer(answer);
        });
    }
    let began = Instant::now();
    let summary = ask(&nodes[0], Query::new("version").payload("app")).await;
    assert!(began.elapsed() < SECOND / 20, "{:?}", began.elapsed());
    let groups = summary.answers.iter().map(|it| (&it.answer[..], it.members.join(" ")));
    let expected = [(&b"version app n0 2"[..], "n1 n2 n3"), (b"version app n0 1", "n0 n4")];
    assert_eq!(groups.collect::<Vec<_>>(), expected.map(|(answer, by)| (answer, by.to_owned())));
    assert_eq!(summary.missing, []);
}

#[tokio::test(start_paused = true)]
async fn members_are_chosen_by_name_tag_and_service() {
    let nodes = cluster(&Network::seeded(2), 5).await;
    for n in [1, 2, 4] {
        nodes[n].set_tag("role", "web").await.unwrap();
    }
    for n in [2, 3] {
        nodes[n].services().register(Service::new("db", 5432).check("critical")).await.unwrap();
    }
    nodes[4].leave().await.unwrap();
    sleep(2 * SECOND).await;
    let ping = || Query::new(PING);
    for (query, expected) in [
        (ping(), "n0 n1 n2 n3"),
        (ping().node("n3").node("n0").node("n3"), "n0 n3"),
        (ping().tag("role", "web"), "n1 n2"),
        (ping().service("db"), "n2 n3"),
        (ping().service("db").tag("role", "web"), "n2"),
        (ping().filter(|member| member.tags.is_empty()), "n0 n3"),
    ] {
        let summary = ask(&nodes[0], query).await;
        assert_eq!((&*summary.answers[0].members.join(" "), summary.missing.len()), (expected, 0));
    }
    for (query, expected) in [
        (ping().tag("role", "we"), QueryError::NoMatch),
        (ping().service("none"), QueryError::NoMatch),
        (ping().node("n1").node("n9"), QueryError::UnknownNode("n9".to_owned())),
        (ping().node("n4"), QueryError::UnknownNode("n4".to_owned())),
    ] {
        assert_eq!(nodes[0].queries().ask(query).unwrap_err(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn each_member_without_an_answer_is_named_with_its_reason() {
    let network = Network::seeded(3);
    let nodes = cluster(&network, 10).await;
    network.crash("n1");
    sleep(60 * SECOND).await;
    handle(&nodes[2], |request| async { request.decline() });
    handle(&nodes[3], |request| async { request.fail(format!("x{}", "ä".repeat(2000))) });
    handle(&nodes[4], |request| async { request.busy() });
    handle(&nodes[5], |mut request| async move { request.abandoned().await });
    handle(&nodes[6], |request| async { drop(request) });
    let crasher = network.clone();
    handle(&nodes[7], move |mut request| {
        crasher.crash("n7");
        async move { request.abandoned().await }
    });
    network.crash("n8");
    network.partition(["n9"]);
    let summary = ask(&nodes[0], Query::new("q").timeout(SECOND / 5)).await;
    let expected = "no_handler member_failed no_handler handler_failed busy too_slow \
        handler_failed interrupted unreachable unreachable";
    assert_eq!(reasons(&summary).iter().map(|it| it.1).collect::<Vec<_>>().join(" "), expected);
    assert_eq!(summary.missing[3].1, Reason::HandlerFailed(format!("x{}", "ä".repeat(511))));
}

#[tokio::test(start_paused = true)]
async fn a_query_does_not_wait_for_a_member_that_fails_meanwhile() {
    let network = Network::seeded(4);
    let nodes = cluster(&network, 4).await;
    network.partition(["n3"]);
    let mut responses = nodes[0].queries().ask(Query::new(PING).timeout(TIMEOUT_MAX)).unwrap();
    for _ in 0..3 {
        assert!(responses.next().await.unwrap().elapsed < SECOND / 20);
    }
    assert_eq!((responses.asked(), responses.waiting().collect::<Vec<_>>()), (4, vec!["n3"]));
    let last = responses.next().await.unwrap();
    assert!(last.result == Err(Reason::MemberFailed) && last.elapsed < 60 * SECOND, "{last:?}");
    assert_eq!(responses.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn slow_handlers_answer_after_a_minute_and_leave_the_connections_of_the_core_free() {
    let network = Network::seeded(5);
    let nodes = cluster(&network, 10).await;
    handle(&nodes[0], |request| async {
        sleep(60 * SECOND).await;
        request.answer("late");
    });
    let slow = Query::new("slow").node("n0").timeout(90 * SECOND);
    let mut open = Vec::new();
    for asker in &nodes[1..] {
        open.extend((0..OPEN_MAX).map(|_| asker.queries().ask(slow.clone()).unwrap()));
        sleep(SECOND / 10).await;
    }
    let late = network.node("late").join(["n0:7946"]).start().await.unwrap();
    late.joined_within(SECOND).await.unwrap();
    let (mut answered, mut busy) = (0, 0);
    for mut responses in open {
        let result = responses.next().await.unwrap().result;
        answered += usize::from(result == Ok(b"late".to_vec()));
        busy += usize::from(result == Err(Reason::Busy));
    }
    assert_eq!((answered, busy), (256, 9 * OPEN_MAX - 256));
    assert!(late.members().iter().all(|member| member.status == Status::Alive));
}

#[tokio::test(start_paused = true)]
async fn input_up_to_the_limits_arrives_and_more_is_refused_at_once() {
    let nodes = cluster(&Network::seeded(6), 2).await;
    handle(&nodes[1], |request| async {
        let more = usize::from(request.name() == "more");
        let answer = [request.payload().repeat(4), vec![0; more]].concat();
        request.answer(answer);
    });
    let full = |name: &str| Query::new(name).node("n1").payload(vec![7; PAYLOAD_BYTES_MAX]);
    let largest = ask(&nodes[0], full(&"n".repeat(128))).await;
    assert_eq!(largest.answers[0].answer, vec![7; ANSWER_BYTES_MAX]);
    let more = ask(&nodes[0], full("more")).await.missing[0].1.to_string();
    assert_eq!(more, "the handler failed: answer of 65537 bytes: expected at most 65536");

    let refused = |query| nodes[0].queries().ask(query).unwrap_err();
    for name in ["", "two words", "line\n", "nul\0", &"n".repeat(129)] {
        assert_eq!(refused(Query::new(name)), QueryError::Name(name.to_owned()));
    }
    assert_eq!(refused(full("q").payload(vec![0; 16_385])), QueryError::Payload(16_385));
    for time in [Duration::ZERO, Duration::MAX] {
        assert_eq!(refused(full("q").timeout(time)), QueryError::Timeout(time));
    }
    let start = || nodes[0].queries().ask(full("q")).unwrap();
    let mut open: Vec<_> = (0..OPEN_MAX).map(|_| start()).collect();
    assert_eq!(refused(full("q")), QueryError::TooManyOpen);
    open[0].next().await.unwrap();
    open.push(start());
}

#[tokio::test(start_paused = true)]
async fn a_handler_learns_that_the_asker_has_gone_and_a_stop_ends_both_sides() {
    let nodes = cluster(&Network::seeded(7), 2).await;
    let (queries, query) = (nodes[0].queries(), Query::new("q").node("n1").timeout(TIMEOUT_MAX));
    drop(nodes[1].queries().listen());
    assert_eq!(reasons(&ask(&nodes[0], query.clone()).await), [("n1", "no_handler")]);
    let mut inbox = nodes[1].queries().listen().unwrap();
    assert!(nodes[1].queries().listen().is_none());

    ask(&nodes[0], query.clone().payload("expired").timeout(SECOND)).await;
    sleep(SECOND).await;
    let responses = queries.ask(query.clone()).unwrap();
    let mut request = inbox.next().await.unwrap();
    assert_eq!(request.payload(), b"", "a query whose time is up is not delivered");
    drop(responses);
    timeout(SECOND, request.abandoned()).await.unwrap();

    let mut own = queries.listen().unwrap();
    let responses = queries.ask(query.clone().node("n0")).unwrap();
    let _held = (inbox.next().await, own.next().await);
    nodes[0].stop().await;
    let summary = timeout(SECOND, responses.collect()).await.unwrap();
    assert_eq!(reasons(&summary), [("n0", "interrupted"), ("n1", "interrupted")]);
    assert!(own.next().await.is_none());
    assert_eq!(queries.ask(query).unwrap_err(), QueryError::Stopped);
}

/// `SOAK=1` runs a hundred times as many seeds.
#[test]
fn under_faults_a_query_runs_at_most_once_and_every_reason_is_true() {
    let mut seen = BTreeSet::new();
    for seed in 0..if soak() { 600 } else { 6 } {
        println!("seed {seed}");
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(with_faults(seed, &mut seen));
    }
    for outcome in ["answer", "too_slow", "unreachable", "interrupted", "member_failed"] {
        assert!(seen.contains(outcome), "no {outcome} among {seen:?}");
    }
}

async fn with_faults(seed: u64, seen: &mut BTreeSet<&'static str>) {
    let (network, mut rng) = (Network::seeded(seed), Rng::from_u64(seed));
    let nodes = cluster(&network, 6).await;
    let runs: Arc<Mutex<Vec<String>>> = Arc::default();
    for node in &nodes {
        let (runs, name) = (runs.clone(), node.name().to_owned());
        let work = Duration::from_millis(rng.below(1500));
        handle(node, move |request| {
            let run = format!("{} {name}", request.name());
            runs.lock().unwrap().push(run.clone());
            async move {
                sleep(work).await;
                request.answer(run);
            }
        });
    }
    let (mut all, mut answered, mut never) = (0, Vec::new(), Vec::new());
    for round in 0..20 {
        let limit = Duration::from_millis(100 + rng.below(3000));
        let query = Query::new(format!("q{round}")).timeout(limit);
        let mut responses = nodes[0].queries().ask(query).unwrap();
        sleep(Duration::from_millis(rng.below(40))).await;
        let victim = format!("n{}", 1 + rng.below(5));
        match rng.below(12) {
            0 => network.crash(&victim),
            1 => network.pause(&victim),
            2 | 3 => network.partition([&*victim]),
            4 | 5 => network.set_loss(rng.below(40) as f64 / 100.0),
            6 => network.set_delay(Duration::ZERO..=Duration::from_millis(rng.below(400))),
            7 | 8 => network.resume(&victim),
            _ => network.heal(),
        }
        while let Some(response) = responses.next().await {
            let run = format!("q{round} {}", response.member);
            assert!(response.elapsed <= limit + Duration::from_millis(1), "{response:?}");
            seen.insert(response.result.as_ref().map_or_else(Reason::as_str, |_| "answer"));
            all += 1;
            match response.result {
                Ok(answer) => answered.push((answer == run.as_bytes()).then_some(run).unwrap()),
                Err(Reason::TooSlow) => answered.push(run),
                Err(Reason::Interrupted | Reason::MemberFailed) => {}
                Err(_) => never.push(run),
            }
        }
    }
    network.heal();
    nodes.iter().for_each(|node| network.resume(node.name()));
    sleep(30 * SECOND).await;
    let runs = runs.lock().unwrap();
    assert_eq!(all, 20 * nodes.len(), "each member has one response");
    assert_eq!(runs.iter().collect::<BTreeSet<_>>().len(), runs.len(), "a query ran twice");
    assert!(answered.iter().all(|run| runs.contains(run)), "{answered:?} {runs:?}");
    assert!(!never.iter().any(|run| runs.contains(run)), "{never:?} {runs:?}");
}
