//! Tests of the tasks of a node.

use std::future::pending;
use std::sync::atomic::AtomicU64;
use std::task::Waker;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::{Watch, WatchReceiver, WatchSender};
use rand::Rng;
use tokio::time::sleep;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Counts the seconds in a task that openraft has spawned.
fn count_seconds(tasks: &Tasks) -> Arc<AtomicU64> {
    let count = Arc::new(AtomicU64::new(0));
    let counted = count.clone();
    tasks.spawn(async {
        Runtime::spawn(async move {
            loop {
                counted.fetch_add(1, Ordering::SeqCst);
                sleep(SECOND).await;
            }
        });
    });
    count
}

#[tokio::test(start_paused = true)]
async fn a_watch_wakes_in_order_and_delivers_its_last_value() {
    let (sender, receiver) = watch::Watch::channel(0);
    let seen = Arc::new(Mutex::new(Vec::new()));
    for number in 0..40 {
        let (mut receiver, seen) = (receiver.clone(), seen.clone());
        tokio::spawn(async move {
            while receiver.changed().await.is_ok() {
                locked(&seen).push((number, *receiver.borrow_watched()));
            }
        });
    }
    drop(receiver);
    sleep(SECOND).await;
    assert!(!sender.send_if_modified(|_| false));
    sleep(SECOND).await;
    sender.send(6).unwrap();
    sender.clone().send(7).unwrap();
    drop(sender);
    sleep(SECOND).await;
    assert_eq!(*locked(&seen), (0..40).map(|number| (number, 7)).collect::<Vec<_>>());
    assert_eq!(Arc::strong_count(&seen), 1, "the receivers have seen the end");
}

#[tokio::test(start_paused = true)]
async fn tasks_end_together_with_those_that_they_spawned() {
    let tasks = Tasks::new([1; 32], None);
    let count = count_seconds(&tasks);
    let end = async {
        sleep(SECOND * 5 / 2).await;
        tasks.end();
    };
    assert_eq!(tokio::join!(tasks.run(pending::<()>()), end).0, None);
    let late = count_seconds(&tasks);
    sleep(SECOND * 5).await;
    assert_eq!((count.load(Ordering::SeqCst), late.load(Ordering::SeqCst)), (3, 0));
    assert_eq!((Arc::strong_count(&count), Arc::strong_count(&tasks.0)), (1, 1));
    assert_eq!(tasks.run(async {}).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_closed_gate_holds_all_tasks_until_it_opens() {
    let held = Arc::new(Mutex::new(Some(Vec::<Waker>::new())));
    let holding = held.clone();
    let gate: Gate = Arc::new(move |context| match &mut *locked(&holding) {
        Some(wakers) => {
            wakers.push(context.waker().clone());
            Poll::Pending
        }
        None => Poll::Ready(()),
    });
    let tasks = Tasks::new([1; 32], Some(gate));
    let count = count_seconds(&tasks);
    sleep(SECOND * 5).await;
    assert_eq!(count.load(Ordering::SeqCst), 0);
    assert_eq!(tasks.run(async {}).now_or_never(), None);
    locked(&held).take().into_iter().flatten().for_each(Waker::wake);
    sleep(SECOND / 2).await;
    assert_eq!(count.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn finished_and_aborted_tasks_are_forgotten() {
    let tasks = Tasks::new([1; 32], None);
    for _ in 0..100 {
        tasks.spawn(async {});
        tasks.spawn(pending()).abort();
    }
    tasks.spawn(pending());
    sleep(SECOND).await;
    assert_eq!(locked(&tasks.0.running).handles.len(), 1);
}

#[tokio::test]
async fn the_seed_decides_the_random_numbers() {
    let draw = async |seed| {
        let two = async { [Runtime::thread_rng().next_u64(), Runtime::thread_rng().next_u64()] };
        Tasks::new([seed; 32], None).run(two).await.unwrap()
    };
    let first = draw(1).await;
    assert_eq!(first, draw(1).await);
    assert_ne!(first, draw(2).await);
    assert_ne!(first[0], first[1]);
}

#[tokio::test]
async fn a_thread_without_a_runtime_can_use_timers() {
    let tasks = Tasks::new([1; 32], None);
    let poll = move || tasks.run(async { sleep(SECOND * 3600).await }).now_or_never();
    assert_eq!(std::thread::spawn(poll).join().unwrap(), None);
}

#[tokio::test]
async fn long_work_waits_for_earlier_work_whose_caller_has_given_up() {
    let tasks = Tasks::new([1; 32], None);
    let (release, released) = std::sync::mpsc::channel::<()>();
    assert!(tasks.compute(move || released.recv()).now_or_never().is_none());

    let mut later = pin!(tasks.compute(|| 7));
    assert!(tokio::time::timeout(SECOND / 10, &mut later).await.is_err());

    drop(release);
    assert_eq!(later.await, Ok(7));
}
