//! Tests with real threads. A job that is not stopped, or waits for the wrong one, never ends.

use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;

use super::*;

const PATIENCE: Duration = Duration::from_secs(60);

fn host(number: u8) -> IpAddr {
    [10, 0, 0, number].into()
}

/// Returns whether the job was whole, and whether it ran on this thread.
async fn job_of(steps: u64) -> (bool, bool) {
    let here = thread::current().id();
    let job =
        compute(move |meter| Ok((meter.allows(steps as usize), thread::current().id() == here)));
    timeout(PATIENCE, job).await.unwrap().unwrap()
}

#[tokio::test]
async fn a_long_job_delays_no_shorter_one_and_stops_when_its_client_leaves() {
    let workers = Workers::new(1);
    let began = Arc::new(Notify::new());
    let begin = Arc::clone(&began);
    let endless = compute(move |meter| {
        while meter.allows(SHORT_STEPS as usize + 1) {
            begin.notify_one();
            thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    });
    let endless = tokio::spawn(workers.serve(host(1), endless));
    began.notified().await;

    assert_eq!(workers.serve(host(1), job_of(STEPS_IN_PLACE)).await, (true, true));
    assert_eq!(workers.serve(host(1), job_of(STEPS_IN_PLACE + 1)).await, (true, false));

    endless.abort();
    assert_eq!(workers.serve(host(1), job_of(SHORT_STEPS + 1)).await, (true, false));
}

#[tokio::test]
async fn a_client_with_many_jobs_gets_one_turn_before_the_next_client() {
    let workers = Workers::new(1);
    let order = Arc::new(Mutex::new(Vec::new()));
    let (gate, closed) = mpsc::channel::<()>();
    let mut jobs = JoinSet::new();

    jobs.spawn(workers.serve(host(1), beside(async move { closed.recv().unwrap() })));
    for client in [2, 2, 2, 2, 3] {
        let order = Arc::clone(&order);
        jobs.spawn(
            workers.serve(host(client), beside(async move { order.lock().unwrap().push(client) })),
        );
    }
    yield_now().await;

    gate.send(()).unwrap();
    jobs.join_all().await;
    assert_eq!(*order.lock().unwrap(), [2, 3, 2, 2, 2]);
}

#[tokio::test]
async fn tasks_in_a_lane_can_wait_for_jobs_in_the_same_lane() {
    let workers = Workers::new(1);
    let tasks = (0..20).map(|_| workers.serve(host(1), beside(job_of(STEPS_IN_PLACE + 1))));
    let ended = timeout(PATIENCE, JoinSet::from_iter(tasks).join_all()).await.unwrap();
    assert!(ended.iter().all(|(is_whole, _)| *is_whole));
}

#[tokio::test]
async fn without_a_socket_all_work_stays_in_place() {
    assert_eq!(beside(job_of(SHORT_STEPS + 1)).await, (true, true));
}
