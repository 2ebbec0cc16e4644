//! Runs procedures side by side. They begin in one turn, so they share their packets and commits.

use std::pin::Pin;
use std::sync::mpsc;

use tidings_proto::Time;

use super::Task;

pub(crate) type Procedure = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Task {
    /// Gives each item a task of its own, and returns their results in the order of the items.
    pub(crate) async fn together<I, T, F>(
        &self,
        items: Vec<I>,
        procedure: impl Fn(Task, I) -> F,
    ) -> Vec<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let count = items.len();
        let (sender, receiver) = mpsc::channel();
        for (place, item) in items.into_iter().enumerate() {
            let shared = self.shared().clone();
            let child = shared.task();
            let child_id = child.id();
            let work = procedure(child, item);

            let parent_id = self.id();
            let sender = sender.clone();
            let reporting = async move {
                let result = work.await;
                sender.send((place, result)).expect("the parent waits for all results");
                shared.node().tasks.wake(parent_id);
            };
            self.node().tasks.spawned.push_back((child_id, Box::pin(reporting)));
        }

        let mut results = Vec::with_capacity(count);
        while results.len() < count {
            self.wait(Time::NEVER).await;
            results.extend(receiver.try_iter());
        }
        results.sort_unstable_by_key(|(place, _)| *place);
        results.into_iter().map(|(_, result)| result).collect()
    }
}
