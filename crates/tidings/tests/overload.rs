//! Which questions a busy program gets first, and how many of its answers come in time.

use std::time::Duration;

use futures_util::future::join_all;
use tidings::Node;
use tidings::questions::Question;
use tidings_proto::base::rng::Rng;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, sleep, sleep_until};

use crate::questions::{SECOND, ask, echo, pair, teach_single_takes};
use crate::support::LIMIT;

/// The program needs `work` for each question, whether or not its asker still waits.
fn keep_working(mut questions: Receiver<Question>, work: Duration) {
    tokio::spawn(async move {
        while let Some(question) = questions.recv().await {
            sleep(work).await;
            echo(question);
        }
    });
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_program_spends_its_time_on_questions_that_are_still_wanted() {
    let cases = [(1, 20, 120), (12, 20, 120), (12, 200, 120), (1, 300, 120), (3, 20, 200)];
    for (asker_count, work, percent) in cases {
        let (network, a, b, questions) = pair().await;
        let work = Duration::from_millis(work);
        keep_working(questions, work);

        let mut askers = vec![a];
        for number in 1..asker_count {
            askers.push(network.node(format!("asker-{number}")).start().await.unwrap());
        }
        sleep(SECOND).await;

        let began = Instant::now();
        let mut asked = Vec::new();
        for (number, asker) in (0..10 * percent).zip(askers.iter().cycle()) {
            sleep_until(began + work * number * 100 / percent).await;
            asked.push(ask(asker, &b, "", SECOND));
        }

        let answers = join_all(asked).await;
        let useful = answers.iter().filter(|answer| matches!(answer, Ok(Ok(_)))).count();
        // The last question can be answered a second after it was asked.
        let capacity = 1000 + (SECOND.as_millis() / work.as_millis()) as usize;
        println!("{asker_count} askers, {work:?}, {percent} %: {useful} of {capacity}");
        assert!(10 * useful >= 9 * capacity, "{useful} of {capacity}");
    }
}

/// How a program collects the questions of one commit.
#[derive(Clone, Copy, Debug)]
enum Batching {
    AtOnce,
    /// It takes the first question, and lets others gather for a millisecond.
    Lingering,
}

/// A commit takes 10 ms, however many questions it has.
fn keep_committing(mut questions: Receiver<Question>, batching: Batching) {
    tokio::spawn(async move {
        let mut batch = Vec::new();
        let first_take = match batching {
            Batching::AtOnce => usize::MAX,
            Batching::Lingering => 1,
        };

        while questions.recv_many(&mut batch, first_take).await > 0 {
            if matches!(batching, Batching::Lingering) {
                sleep(SECOND / 1000).await;
                batch.extend(std::iter::from_fn(|| questions.try_recv().ok()));
            }
            sleep(SECOND / 100).await;
            batch.drain(..).for_each(echo);
        }
    });
}

/// Each of 64 callers keeps one question open for a second.
async fn answers_in_a_second(a: &Node, b: &Node) -> usize {
    let end = Instant::now() + SECOND;
    let callers = (0..64).map(async |_| {
        let mut answers = 0;
        while Instant::now() < end {
            a.ask_member(b.id(), "", LIMIT).await.unwrap();
            answers += usize::from(Instant::now() <= end);
        }
        answers
    });
    join_all(callers).await.into_iter().sum()
}

#[tokio::test(start_paused = true)]
async fn a_program_that_commits_in_batches_gets_full_ones_even_if_some_askers_give_up() {
    for batching in [Batching::AtOnce, Batching::Lingering] {
        let (_network, a, b, questions) = pair().await;
        keep_committing(questions, batching);
        let undisturbed = answers_in_a_second(&a, &b).await;

        let giving_up = async {
            for _ in 0..100 {
                a.ask_member(b.id(), "", SECOND / 100).await.unwrap_err();
            }
        };
        let (disturbed, ()) = tokio::join!(biased; answers_in_a_second(&a, &b), giving_up);

        println!("{batching:?}: {undisturbed} answers, and {disturbed} beside withdrawals");
        assert!(undisturbed.min(disturbed) >= 1000);
    }
}

#[tokio::test(start_paused = true)]
async fn a_program_that_has_taken_single_questions_gets_batches_again() {
    let (_network, a, b, mut questions) = pair().await;
    teach_single_takes(&a, &b, &mut questions).await;
    keep_committing(questions, Batching::AtOnce);

    let answers = answers_in_a_second(&a, &b).await;
    assert!(answers >= 1000, "{answers}");
}

/// Asks for three seconds at 120 % of what the program can answer in a second, with uneven pauses.
async fn assert_nine_tenths_are_useful(a: &Node, b: &Node, capacity: u32, limit: Duration) {
    let mut rng = Rng::from_u64(1);
    let began = Instant::now();
    let mut moments =
        Vec::from_iter((0..3 * capacity * 6 / 5).map(|_| SECOND * rng.below(3000) as u32 / 1000));
    moments.sort();

    let mut asked = Vec::new();
    for moment in moments {
        sleep_until(began + moment).await;
        asked.push((moment, ask(a, b, "", limit)));
    }

    // In the first second, the backlog has yet to grow.
    let late = asked.into_iter().filter(|(moment, _)| *moment >= SECOND);
    let answers = join_all(late.map(|(_, answer)| answer)).await;
    let useful = answers.iter().filter(|answer| matches!(answer, Ok(Ok(_)))).count() as u32;
    println!("{useful} of {}", 2 * capacity);
    assert!(10 * useful >= 9 * 2 * capacity, "{useful} of {}", 2 * capacity);
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_program_that_commits_in_batches_gives_useful_answers() {
    let (_network, a, b, questions) = pair().await;
    keep_committing(questions, Batching::AtOnce);
    assert_nine_tenths_are_useful(&a, &b, 1600, SECOND / 5).await;
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_program_gives_useful_answers_over_a_long_link() {
    let (network, a, b, questions) = pair().await;
    network.set_delay(Duration::from_millis(35)..=Duration::from_millis(35));
    keep_committing(questions, Batching::AtOnce);
    assert_nine_tenths_are_useful(&a, &b, 1600, Duration::from_millis(150)).await;
}

#[tokio::test(start_paused = true)]
async fn short_timeouts_on_the_same_long_link_do_not_hide_that_answers_come_late() {
    let (network, a, b, questions) = pair().await;
    network.set_delay(Duration::from_millis(35)..=Duration::from_millis(35));
    keep_committing(questions, Batching::AtOnce);
    keep_giving_up(&a, &b, Duration::from_millis(4));
    assert_nine_tenths_are_useful(&a, &b, 1450, Duration::from_millis(150)).await;
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_program_with_a_queue_of_its_own_gives_useful_answers() {
    let (_network, a, b, mut questions) = pair().await;
    let (queue, queued) = tokio::sync::mpsc::channel(128);
    tokio::spawn(async move {
        while let Some(question) = questions.recv().await {
            queue.send(question).await.unwrap();
        }
    });

    keep_committing(queued, Batching::AtOnce);
    assert_nine_tenths_are_useful(&a, &b, 12_800, SECOND / 10).await;
}

/// Asks 200 times a second, and gives up before an answer can come.
fn keep_giving_up(from: &Node, to: &Node, limit: Duration) {
    let (from, to) = (from.clone(), to.clone());
    tokio::spawn(async move {
        loop {
            drop(ask(&from, &to, "", limit));
            sleep(SECOND / 200).await;
        }
    });
}

#[tokio::test(start_paused = true)]
async fn an_impatient_member_costs_patient_callers_no_answer() {
    let (network, a, b, questions) = pair().await;
    keep_committing(questions, Batching::AtOnce);
    let impatient = network.node("c").start().await.unwrap();
    impatient.joined().await.unwrap();
    keep_giving_up(&impatient, &b, Duration::from_millis(15));

    let callers = (0..64).map(async |_| {
        for _ in 0..50 {
            a.ask_member(b.id(), "", SECOND / 5).await.unwrap();
        }
    });
    join_all(callers).await;
}

#[tokio::test(start_paused = true)]
async fn late_answers_to_an_impatient_member_do_not_prolong_an_earlier_overload() {
    let (network, a, b, questions) = pair().await;
    network.set_delay(Duration::from_millis(35)..=Duration::from_millis(35));
    let impatient = network.node("c").start().await.unwrap();
    impatient.joined().await.unwrap();

    keep_committing(questions, Batching::AtOnce);
    keep_giving_up(&impatient, &b, Duration::from_millis(60));

    let burst = Vec::from_iter((0..3000).map(|_| ask(&a, &b, "", SECOND)));
    let began = Instant::now();
    let callers = (0..200).map(async |_| {
        while began.elapsed() < 6 * SECOND {
            let answer = a.ask_member(b.id(), "", SECOND).await;
            assert!(answer.is_ok() || began.elapsed() < 4 * SECOND, "{answer:?}");
        }
    });
    join_all(callers).await;
    assert!(join_all(burst).await.iter().any(|answer| matches!(answer, Ok(Err(_)))));
}

#[tokio::test(start_paused = true)]
async fn an_impatient_asker_does_not_hide_an_overload_by_others() {
    let (_network, a, b, questions) = pair().await;
    keep_committing(questions, Batching::AtOnce);
    keep_giving_up(&a, &b, Duration::from_millis(15));

    // The impatient questions take about a hundred of the 1,600 answers.
    assert_nine_tenths_are_useful(&a, &b, 1500, SECOND / 10).await;
}

#[tokio::test(start_paused = true)]
async fn an_asker_that_overloads_a_program_does_not_starve_another() {
    let (network, a, b, questions) = pair().await;
    keep_working(questions, SECOND / 50);
    let modest = network.node("c").start().await.unwrap();
    modest.joined().await.unwrap();

    let mut asked = Vec::new();
    for number in 0..1000 {
        drop(ask(&a, &b, "", SECOND));
        asked.extend((number % 40 == 0).then(|| ask(&modest, &b, "", SECOND)));
        sleep(SECOND / 200).await;
    }
    for answer in asked {
        answer.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_of_patient_askers_is_served_in_order_and_in_turns() {
    let (network, a, b, mut questions) = pair().await;
    teach_single_takes(&a, &b, &mut questions).await;
    let other = network.node("c").start().await.unwrap();
    let _many = Vec::from_iter((0..100).map(|number| ask(&a, &b, [number], LIMIT)));
    sleep(5 * SECOND).await;
    let _single = ask(&other, &b, [200], LIMIT);
    sleep(SECOND).await;

    let mut order = Vec::new();
    for _ in 0..=100 {
        let question = questions.recv().await.unwrap();
        order.push(question.text[0]);
        echo(question);
    }
    assert_eq!(order.remove(1), 200);
    assert!(order.is_sorted(), "{order:?}");
}
