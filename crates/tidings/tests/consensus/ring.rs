//! Plans and commits of the store's ring.

use tidings::store::{Change, Fate, Plan, RingError, Step, Warning};
use tidings_consensus::model::Operation;

use crate::consensus::cluster::{Cluster, VOTERS, bytes, names, pass, until};

impl Cluster {
    async fn plan(&self, change: Change) -> Result<Plan, RingError> {
        self.node("x").ring().plan(change).await
    }

    async fn commit(&self, plan: &Plan) -> Result<u64, RingError> {
        self.node("x").ring().commit(plan).await
    }

    pub(super) fn epoch(&self, on: &str) -> u64 {
        self.node(on).ring().current().map_or(0, |ring| ring.epoch)
    }

    async fn until_failed(&self, name: &str) {
        until("a failure", async || {
            self.node("x").members().get(name).unwrap().status == tidings::Status::Failed
        })
        .await;
    }
}

fn fates(plan: &Plan) -> Vec<(&str, Fate, usize, usize)> {
    let members = plan.members.iter();
    members.map(|it| (&*it.name, it.fate, it.partitions_before, it.partitions_after)).collect()
}

#[tokio::test(start_paused = true)]
async fn the_first_layout_needs_a_log_and_only_one_of_two_plans_wins() {
    let cluster = Cluster::offering(1).await;
    let plan = cluster.plan(Change::new()).await.unwrap();
    assert_eq!(fates(&plan), VOTERS.map(|name| (name, Fate::Joins, 0, 1024)));
    assert_eq!((plan.epoch, plan.moves, &plan.warnings), (0, 0, &vec![]));
    assert_eq!(cluster.commit(&plan).await, Err(RingError::NoLog));
    for change in [Change::new().remove("nobody"), Change::new().copies(0)] {
        assert!(matches!(cluster.plan(change).await, Err(RingError::Invalid(_))));
    }

    cluster.on("x").init(names(&VOTERS), false).await.unwrap();
    let ring = cluster.node("a").ring();
    let rival = ring.plan(Change::new().remove("c")).await.unwrap();
    assert_eq!(rival.warnings, [Warning::FewMembers { members: 2, copies: 3 }]);
    let (first, second) = tokio::join!(biased; cluster.commit(&plan), ring.commit(&rival));
    let mut results = [first, second];
    results.sort_by_key(Result::is_err);
    assert_eq!(results, [Ok(1), Err(RingError::Changed)]);
    pass(2).await;
    let owners = ["a", "b", "c", "x"].map(|on| cluster.node(on).ring().owners("k").unwrap());
    assert!(owners.iter().all(|it| *it == owners[0]));
}

#[tokio::test(start_paused = true)]
async fn members_join_and_leave_with_their_keys() {
    let mut cluster = Cluster::storing(2).await;
    assert!(cluster.plan(Change::new()).await.unwrap().is_empty());
    // The ring is no key of the log.
    let delete = Operation::DeleteTree { prefix: bytes("") };
    cluster.on("x").transact(vec![delete]).await.unwrap();
    cluster.start_store("d").await;
    pass(2).await;
    let plan = cluster.plan(Change::new()).await.unwrap();
    assert_eq!(fates(&plan)[2..], [("c", Fate::Stays, 1024, 768), ("d", Fate::Joins, 0, 768)]);
    assert_eq!((plan.moves, cluster.commit(&plan).await), (768, Ok(2)));
    assert_eq!(cluster.commit(&plan).await, Err(RingError::Changed));
    let ring = cluster.node("a").ring();
    for _ in (0..9000).take_while(|_| cluster.epoch("a") < 3) {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let early = ring.plan(Change::new().copies(2)).await.unwrap();
    assert_eq!(ring.commit(&early).await, Err(RingError::Switching));
    cluster.check_keys("x").await;
    cluster.until_settled().await;

    cluster.change(Change::new().remove("a")).await;
    let status = cluster.node("x").ring().status().await.unwrap();
    let keys = status.members.iter().map(|it| (&*it.name, it.report.as_ref().unwrap().keys));
    assert_eq!(keys.collect::<Vec<_>>(), [("b", 40), ("c", 40), ("d", 40)]);
    cluster.network.crash("a");
    cluster.network.crash("b");
    cluster.check_keys("x").await;
}

#[tokio::test(start_paused = true)]
async fn a_wiped_node_replaces_its_member_and_too_many_need_force() {
    let mut cluster = Cluster::storing(3).await;
    for name in ["d", "e", "f"] {
        cluster.start_store(name).await;
    }
    pass(2).await;
    let change = || Change::new().remove("a").remove("b").remove("c");
    cluster.change(change()).await;
    cluster.network.erase_disk("d");
    cluster.start_store("d").await;
    let is_replaced = async |name| {
        fates(&cluster.plan(change()).await.unwrap()).contains(&(name, Fate::Replaced, 1024, 1024))
    };
    until("the new store", async || is_replaced("d").await).await;
    cluster.change(change()).await;

    for name in ["e", "f"] {
        cluster.network.erase_disk(name);
        cluster.start_store(name).await;
    }
    let stuck = Some(RingError::Stuck { gone: names(&["e", "f"]) });
    until("both new stores", async || cluster.plan(change()).await.err() == stuck).await;
    let forced = cluster.plan(change().force(true)).await.unwrap();
    assert_eq!(forced.warnings, [Warning::Abandons { names: names(&["e", "f"]) }]);
    cluster.change(change().force(true)).await;
    cluster.check_keys("x").await;
}

#[tokio::test(start_paused = true)]
async fn a_change_whose_new_owner_has_died_can_be_superseded() {
    let mut cluster = Cluster::storing(4).await;
    cluster.start_store("d").await;
    pass(2).await;
    let plan = cluster.plan(Change::new()).await.unwrap();
    cluster.network.crash("d");
    cluster.commit(&plan).await.unwrap();
    cluster.until_failed("d").await;
    assert_eq!(cluster.node("x").ring().status().await.unwrap().step, Some(Step::Copying));
    let waits = cluster.plan(Change::new().copies(2)).await.unwrap().warnings;
    assert_eq!(waits, [Warning::Down { name: "d".to_owned() }]);
    let plan = cluster.plan(Change::new().remove("d")).await.unwrap();
    assert_eq!((plan.moves, fates(&plan)[3]), (0, ("d", Fate::Leaves, 0, 0)));
    cluster.change(Change::new().remove("d")).await;
    cluster.check_keys("x").await;
}

#[tokio::test(start_paused = true)]
async fn a_ring_spreads_although_its_proposer_dies_right_after_the_commit() {
    let mut cluster = Cluster::offering(5).await;
    cluster.on("x").init(names(&VOTERS), false).await.unwrap();
    cluster.commit(&cluster.plan(Change::new()).await.unwrap()).await.unwrap();
    cluster.network.crash("x");
    cluster.start("y").await;
    until("the ring", async || ["a", "b", "c", "y"].iter().all(|on| cluster.epoch(on) == 1)).await;
}

#[tokio::test(start_paused = true)]
async fn after_a_recovery_from_an_older_backup_the_ring_goes_on() {
    let mut cluster = Cluster::storing(6).await;
    let backup = cluster.on("x").backup().await.unwrap();
    cluster.start_store("d").await;
    pass(2).await;
    let stale = cluster.plan(Change::new().remove("d").copies(1)).await.unwrap();
    cluster.change(Change::new()).await;
    let before = cluster.node("x").ring().current().unwrap();

    cluster.on("x").recover(names(&VOTERS), backup, true).await.unwrap();
    assert_eq!(cluster.commit(&stale).await, Err(RingError::Changed));
    cluster.change(Change::new().remove("a")).await;
    let after = cluster.node("d").ring().current().unwrap();
    assert_eq!((after.id, after.epoch), (before.id, before.epoch + 1004));
    cluster.check_keys("x").await;
}
