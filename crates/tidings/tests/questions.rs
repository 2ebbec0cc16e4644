//! Questions wait within their limit, share a connection, and fail with their cause.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings::questions::{AskError, Question};
use tidings::testing::Network;
use tidings::{Error, Node, NodeId};
use tokio::sync::mpsc::Receiver;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::support::{self, LIMIT, noise};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
const LONGEST: usize = 2 << 20;

async fn nodes() -> (Network, Node, Node) {
    let network = Network::seeded(1);
    let a = network.node("a").start().await.unwrap();
    let b = network.node("b").data_dir("data").start().await.unwrap();
    b.joined().await.unwrap();
    (network, a, b)
}

pub(crate) async fn pair() -> (Network, Node, Node, Receiver<Question>) {
    let (network, a, b) = nodes().await;
    let questions = b.questions().unwrap();
    (network, a, b, questions)
}

pub(crate) fn ask(
    from: &Node,
    to: &Node,
    text: impl Into<Vec<u8>>,
    limit: Duration,
) -> JoinHandle<Result<Vec<u8>, AskError>> {
    let from = from.clone();
    let to = to.id();
    let text = text.into();
    tokio::spawn(async move { from.ask_member(to, text, limit).await })
}

pub(crate) fn echo(question: Question) {
    let text = question.text.clone();
    question.answer(text);
}

fn keep_echoing(mut questions: Receiver<Question>) {
    tokio::spawn(async move {
        while let Some(question) = questions.recv().await {
            echo(question);
        }
    });
}

/// Works off a backlog one question at a time, after which the channel holds only one.
pub(crate) async fn teach_single_takes(a: &Node, b: &Node, questions: &mut Receiver<Question>) {
    let asked = Vec::from_iter((0..8).map(|_| ask(a, b, "", LIMIT)));
    for _ in &asked {
        sleep(SECOND / 10).await;
        echo(questions.recv().await.unwrap());
    }
}

/// Asks 500 questions at once, of a program that begins late. Returns from how many addresses they
/// came, which on sockets is the number of connections.
pub(crate) async fn ask_many(a: &Node, b: &Node) -> usize {
    let asked = Vec::from_iter((0..500).map(|number| ask(a, b, format!("{number}"), LIMIT)));
    sleep(SECOND / 20).await;

    let mut questions = b.questions().unwrap();
    let mut connections = BTreeSet::new();
    for _ in 0..asked.len() {
        let question = timeout(LIMIT, questions.recv()).await.unwrap().unwrap();
        assert_eq!(question.member, a.id());
        connections.insert(question.from);
        echo(question);
    }

    for (number, answer) in asked.into_iter().enumerate() {
        assert_eq!(answer.await.unwrap(), Ok(format!("{number}").into_bytes()));
    }
    assert!(questions.is_empty());
    connections.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_questions_share_one_socket() {
    let (a, b) = support::pair().await;
    assert_eq!(ask_many(&a, &b).await, 1);
}

#[tokio::test(start_paused = true)]
async fn many_questions_are_answered_despite_loss() {
    let (network, a, b) = nodes().await;
    network.set_loss(0.01);
    ask_many(&a, &b).await;
}

#[tokio::test(start_paused = true)]
async fn questions_for_which_the_member_has_no_room_arrive_later_and_once() {
    let (_network, a, b, mut questions) = pair().await;
    let asked =
        Vec::from_iter((0..34).map(|number| ask(&a, &b, vec![number; LONGEST], 10 * LIMIT)));
    sleep(5 * SECOND).await;

    for _ in 0..asked.len() {
        let question = questions.recv().await.unwrap();
        let last = question.text[LONGEST - 1];
        question.answer(vec![last]);
    }
    for (number, answer) in (0..).zip(asked) {
        assert_eq!(answer.await.unwrap(), Ok(vec![number]));
    }
    assert!(timeout(LIMIT, questions.recv()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_slow_or_large_answer_holds_up_no_other() {
    let (network, a, b, mut questions) = pair().await;
    network.set_bandwidth("a", 200_000);
    let slow = ask(&a, &b, "slow", Duration::MAX);
    let held = questions.recv().await.unwrap();
    let large = ask(&a, &b, "large", LIMIT);
    let text = noise(1, LONGEST);
    questions.recv().await.unwrap().answer(text.clone());
    keep_echoing(questions);

    sleep(SECOND).await;
    assert_eq!(a.ask_member(b.id(), "", 2 * SECOND).await, Ok(Vec::new()));
    assert!(!large.is_finished());
    assert!(large.await.unwrap() == Ok(text));

    sleep(70 * SECOND).await;
    echo(held);
    assert_eq!(slow.await.unwrap().unwrap(), b"slow");
}

#[tokio::test(start_paused = true)]
async fn each_failure_names_its_cause() {
    let (network, a, b, mut questions) = pair().await;
    let name = || "b".to_owned();
    let bytes = LONGEST + 1;
    let member = NodeId::from_u128(7);
    assert_eq!(a.ask_member(member, "", LIMIT).await, Err(AskError::UnknownMember { member }));
    assert_eq!(a.ask_member(b.id(), vec![0; bytes], LIMIT).await, Err(AskError::TooLong { bytes }));
    assert_eq!(a.ask(b.id(), vec![0; bytes], LIMIT).await, Err(Error::NoAnswer { name: name() }));

    let asked = ask(&a, &b, "", LIMIT);
    drop(questions.recv().await);
    assert_eq!(asked.await.unwrap(), Err(AskError::Dropped { name: name() }));

    let asked = ask(&a, &b, "", LIMIT);
    questions.recv().await.unwrap().answer(vec![0; bytes]);
    assert_eq!(asked.await.unwrap(), Err(AskError::AnswerTooLong { name: name(), bytes }));

    let open = ask(&a, &b, "", LIMIT);
    let _held = questions.recv().await;
    let late = a.ask_member(b.id(), "", SECOND).await;
    assert_eq!(late, Err(AskError::Timeout { name: name(), limit: SECOND }));

    drop(questions);
    assert_eq!(a.ask_member(b.id(), "", LIMIT).await, Err(AskError::NotListening { name: name() }));

    network.crash("b");
    let broken = open.await.unwrap().unwrap_err();
    assert!(matches!(broken, AskError::Broken { .. }) && broken.may_have_arrived(), "{broken}");
    sleep(SECOND).await;
    let gone = a.ask_member(b.id(), "", LIMIT).await.unwrap_err();
    assert!(matches!(gone, AskError::Unreachable { .. }) && !gone.may_have_arrived(), "{gone}");

    a.stop().await;
    assert_eq!(a.ask(b.id(), Vec::new(), LIMIT).await, Err(Error::Stopped));
}

#[tokio::test(start_paused = true)]
async fn expired_questions_do_not_pile_up_before_new_ones() {
    let (_network, a, b, mut questions) = pair().await;
    teach_single_takes(&a, &b, &mut questions).await;
    for asked in Vec::from_iter((0..100).map(|_| ask(&a, &b, "old", SECOND / 2))) {
        assert!(matches!(asked.await.unwrap(), Err(AskError::Timeout { .. })));
    }
    let _new = ask(&a, &b, "new", LIMIT);
    sleep(SECOND).await;

    let mut old = 0;
    while questions.recv().await.unwrap().text == b"old" {
        old += 1;
    }
    assert_eq!(old, 1);
}

#[tokio::test(start_paused = true)]
async fn a_member_answers_right_after_a_cut_and_after_an_unnoticed_restart() {
    let (network, a, b, questions) = pair().await;
    keep_echoing(questions);
    a.ask_member(b.id(), "", SECOND).await.unwrap();

    network.partition(["b"]);
    a.ask_member(b.id(), "", 8 * SECOND).await.unwrap_err();
    network.heal();
    a.ask_member(b.id(), "", SECOND / 10).await.unwrap();

    network.partition(["b"]);
    network.crash("b");
    b.stopped().await;
    let b = network.node("b").data_dir("data").start().await.unwrap();
    keep_echoing(b.questions().unwrap());
    network.heal();
    sleep(10 * SECOND).await;
    a.ask_member(b.id(), "", SECOND / 10).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_question_that_outlasts_the_leave_can_be_answered_until_the_stop() {
    let (_network, a, b, mut questions) = pair().await;
    let asked = ask(&a, &b, "last", LIMIT);
    let question = questions.recv().await.unwrap();
    b.leave().await.unwrap();

    echo(question);
    assert_eq!(asked.await.unwrap().unwrap(), b"last");
    b.stop().await;
    assert!(questions.recv().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn only_the_first_question_after_a_long_pause_opens_a_connection() {
    let (network, a, b, questions) = pair().await;
    keep_echoing(questions);
    network.set_delay(Duration::from_millis(35)..=Duration::from_millis(35));

    for (pause, round_trips) in [(0, 3), (20, 1), (20, 1), (40, 3)] {
        sleep(pause * SECOND).await;
        let began = Instant::now();
        a.ask_member(b.id(), "", LIMIT).await.unwrap();
        assert_eq!(began.elapsed().as_millis() / 70, round_trips, "after {pause} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_does_not_cost_a_healthy_connection() {
    let (network, a, b, questions) = pair().await;
    network.set_delay(Duration::from_millis(35)..=Duration::from_millis(35));
    a.ask_member(b.id(), "", 2 * SECOND).await.unwrap_err();
    sleep(SECOND).await;

    keep_echoing(questions);
    a.ask_member(b.id(), "", SECOND / 10).await.expect("one round trip is enough");
}

#[tokio::test(start_paused = true)]
async fn ask_waits_for_at_most_ten_seconds() {
    let (_network, a, b, _questions) = pair().await;
    let answer = timeout(11 * SECOND, a.ask(b.id(), Vec::new(), Duration::MAX)).await;
    assert_eq!(answer, Ok(Err(Error::NoAnswer { name: "b".into() })));
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_if_a_long_question_or_answer_stalls() {
    for (question_bytes, answer_bytes) in [(LONGEST, 0), (0, LONGEST)] {
        let (network, a, b, mut questions) = pair().await;
        network.set_delay(SECOND / 10..=SECOND / 10);
        let asked = ask(&a, &b, vec![0; question_bytes], 20 * LIMIT);
        tokio::spawn(async move {
            if let Some(question) = questions.recv().await {
                question.answer(vec![0; answer_bytes]);
            }
        });
        sleep(SECOND).await;

        network.partition(["a"]);
        sleep(32 * SECOND).await;
        network.heal();
        let length = asked.await.unwrap().map(|answer| answer.len());
        assert!(matches!(length, Err(AskError::Broken { .. })), "{length:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn unsent_answers_are_limited() {
    let (network, a, b, mut questions) = pair().await;
    network.set_delay(SECOND / 10..=SECOND / 10);
    let asked = Vec::from_iter((0..130).map(|_| ask(&a, &b, "", LIMIT)));
    let mut taken = Vec::new();
    for _ in 0..asked.len() {
        taken.push(questions.recv().await.unwrap());
    }

    for question in taken {
        question.answer(vec![0; LONGEST]);
    }
    sleep(SECOND).await;

    let ended = Vec::from_iter(asked.into_iter().filter(JoinHandle::is_finished));
    assert_eq!(ended.len(), 2);
    for answer in ended {
        assert_eq!(answer.await.unwrap(), Err(AskError::Congested { name: "b".into() }));
    }
}

#[tokio::test(start_paused = true)]
async fn a_program_sees_that_an_asker_has_given_up() {
    let (_network, a, b, mut questions) = pair().await;
    let _asked = ask(&a, &b, "", 2 * SECOND);
    let mut question = questions.recv().await.unwrap();

    assert!(timeout(SECOND, question.abandoned()).await.is_err());
    assert!(timeout(2 * SECOND, question.abandoned()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_question_ends_with_the_verdict_on_a_frozen_member() {
    let (network, a, b, mut questions) = pair().await;
    let asked = ask(&a, &b, "", 120 * SECOND);
    let _held = questions.recv().await;
    network.pause("b");

    let error = asked.await.unwrap().unwrap_err();
    assert_eq!(a.members().get("b").unwrap().status, tidings::Status::Failed);
    assert!(error.may_have_arrived() && error.to_string().contains("declared failed"), "{error}");

    let error = a.ask_member(b.id(), "", 120 * SECOND).await.unwrap_err();
    assert!(matches!(error, AskError::Unreachable { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_new_handler_replaces_one_that_has_ended() {
    let (_network, a, b, mut questions) = pair().await;
    assert!(b.questions().is_none());
    teach_single_takes(&a, &b, &mut questions).await;

    let waiting = [(); 3].map(|()| ask(&a, &b, "", LIMIT));
    sleep(SECOND).await;
    drop(questions);
    keep_echoing(b.questions().unwrap());

    // The first was in the channel.
    let answers = futures_util::future::join_all(waiting).await;
    let answers = Vec::from_iter(answers.into_iter().map(Result::unwrap));
    let dropped = Err(AskError::Dropped { name: "b".into() });
    assert_eq!(answers, [dropped, Ok(Vec::new()), Ok(Vec::new())]);
}
