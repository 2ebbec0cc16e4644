//! The faults. Each begins when the voters are in order, and shows that it had its effect.

use std::thread::sleep;
use std::time::Duration;

use super::clients::Clients;
use super::cluster::{Cluster, NAMES, PLAIN, ip, leader, name_voters, status, voters};
use crate::network::rules;
use crate::support::{Dice, eventually};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    KillLeader,
    /// From one agent to all, at once.
    KillSome,
    PauseLeader,
    /// The leader, and perhaps the spare or the plain agent with it.
    CutOffLeader,
    WipeVoter,
    /// The spare takes the place of a voter. Half of the time, a voter is killed meanwhile.
    ChangeVoters,
}

pub(super) const FAULTS: [Fault; 6] = [
    Fault::KillLeader,
    Fault::KillSome,
    Fault::PauseLeader,
    Fault::CutOffLeader,
    Fault::WipeVoter,
    Fault::ChangeVoters,
];

impl Fault {
    /// If there is an election, the fault `lasts` for so long after it.
    pub(super) fn strike(
        self,
        cluster: &mut Cluster,
        clients: &Clients,
        dice: &mut Dice,
        lasts: Duration,
    ) {
        let before = cluster.settle();
        let (leader, voters) = (leader(&before).unwrap(), voters(&before));
        let (voter, id) = voters[dice.below(voters.len())];
        let voters: Vec<usize> = voters.iter().map(|(at, _)| *at).collect();
        let spare = (0..PLAIN).find(|at| !voters.contains(at)).unwrap();
        let follower = voters.iter().copied().find(|&at| at != leader).unwrap();
        cluster.note(&format!("{self:?}, perhaps of {}: {before}", NAMES[voter]));
        let go_on_without_leader = || {
            wait_for_successor(leader, follower);
            clients.wait_for_writes();
            sleep(lasts);
        };
        match self {
            Fault::KillLeader => {
                cluster.kill(leader);
                go_on_without_leader();
                cluster.start(leader);
            }
            Fault::KillSome => {
                let spared = if dice.one_in(3) { 0 } else { dice.below(31) };
                let killed = (0..NAMES.len()).filter(|at| spared & (1 << at) == 0);
                killed.clone().for_each(|at| cluster.kill(at));
                sleep(lasts);
                killed.for_each(|at| cluster.start(at));
            }
            Fault::PauseLeader => {
                clients.avoid(Some(leader));
                cluster.signal(leader, "STOP");
                go_on_without_leader();
                // The old leader wakes up to requests that are later than its successor's writes.
                clients.avoid(None);
                sleep(Duration::from_millis(200));
                cluster.signal(leader, "CONT");
            }
            Fault::CutOffLeader => {
                cut_off(&[leader, [leader, spare, PLAIN][dice.below(3)]]);
                go_on_without_leader();
                rules(&[]);
            }
            Fault::WipeVoter => wipe(cluster, voter, id),
            Fault::ChangeVoters => {
                let wanted = voters.iter().map(|&at| if at == voter { spare } else { at });
                change_voters(cluster, dice, wanted.collect(), [leader, follower]);
            }
        }
        cluster.note("over");
    }
}

fn wait_for_successor(old: usize, witness: usize) {
    eventually("another voter leads", || leader(&status(witness)?).filter(|&new| new != old));
}

fn cut_off(side: &[usize]) {
    let mut drops = Vec::new();
    for outside in (0..NAMES.len()).filter(|at| !side.contains(at)) {
        for (from, to) in side.iter().flat_map(|&inside| [(inside, outside), (outside, inside)]) {
            drops.push(format!("ip saddr {} ip daddr {} drop", ip(from), ip(to)));
        }
    }
    rules(&Vec::from_iter(drops.iter().map(String::as_str)));
}

fn wipe(cluster: &mut Cluster, voter: usize, id: &serde_json::Value) {
    cluster.kill(voter);
    std::fs::remove_dir_all(cluster.data(voter)).unwrap();
    cluster.start(voter);
    eventually("the wiped voter is admitted with a new id", || {
        let status = cluster.settle();
        voters(&status).iter().any(|(at, new)| *at == voter && *new != id).then_some(())
    });
    let has_snapshot = cluster.data(voter).join("consensus.snapshot").exists();
    cluster.snapshots_installed += usize::from(has_snapshot);
}

fn change_voters(cluster: &mut Cluster, dice: &mut Dice, wanted: Vec<usize>, victims: [usize; 2]) {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            eventually("the voters change", || {
                (name_voters("voters", &wanted) == 200).then_some(())
            });
        });
        if dice.one_in(2) {
            let victim = victims[dice.below(2)];
            sleep(dice.millis(0, 150));
            cluster.kill(victim);
            cluster.start(victim);
        }
    });
    let after = cluster.settle();
    assert!(voters(&after).iter().all(|(at, _)| wanted.contains(at)), "{wanted:?}: {after}");
}
