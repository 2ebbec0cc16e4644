//! The settings of the store.

use std::sync::Arc;
use std::time::Duration;

use crate::access::Resolvers;

#[derive(Clone, Debug)]
pub struct Config {
    /// How long a request, and each call to another node, may take.
    pub timeout: Duration,
    /// After this time without an answer, a read asks a further owner.
    pub hedge: Duration,
    /// After this time without an answer, a sloppy request goes on without that member.
    pub patience: Duration,
    /// The time between two pings of an owner for which an ordered command waits.
    pub heartbeat: Duration,
    /// The time between two comparisons with the other owners, and between two searches for
    /// tombstones.
    pub upkeep: Duration,
    /// After a removal of all tombstones, new ones stay for so long unless they are many.
    pub gathering: Duration,
    /// With ordering, a set or a hash with more elements or fields is split into pieces.
    pub split_above: usize,
    /// A batch with so many bytes is worth replacing, because a new leader would send it again.
    pub large_batch_bytes: usize,
    /// Whether each start is taken for a restore. Nothing on a disk shows that it was rolled back.
    pub assumes_restore: bool,
    /// With these, a node that may not replicate reaches keys only with a login.
    pub resolvers: Option<Arc<Resolvers>>,
    /// The three kinds of repair. They are turned off only to measure what each contributes.
    pub hints: bool,
    pub read_repair: bool,
    pub merkle_repair: bool,
    /// Without the feature `_trials`, this has no effect.
    pub fault: Option<Fault>,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            timeout: Duration::from_secs(3),
            hedge: Duration::from_millis(25),
            patience: Duration::from_millis(400),
            heartbeat: Duration::from_millis(50),
            upkeep: Duration::from_secs(30),
            gathering: Duration::from_secs(110),
            split_above: 256,
            large_batch_bytes: 8 << 10,
            assumes_restore: false,
            resolvers: None,
            hints: true,
            read_repair: true,
            merkle_repair: true,
            fault: None,
        }
    }
}

impl Config {
    pub(crate) fn has(&self, fault: Fault) -> bool {
        cfg!(feature = "_trials") && self.fault == Some(fault)
    }
}

/// A rule that a test leaves out, to show that its checks notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// An owner answers before its disk has the write.
    AnswersEarly,
    /// A writer ignores that an owner has a later timestamp.
    NoSecondRound,
    /// One answer is enough for a read.
    ReadsOne,
    /// An owner serves calls that name an earlier epoch of the ring.
    ServesOldEpochs,
    /// A new owner copies from one old owner.
    CopiesFromOne,
    /// A node drops a record that it does not own, whether or not the owners have it.
    DropsStrays,
    /// An owner confirms a sum or a digest before its disk has the records.
    ComparesUnwritten,
    /// A node drops a stray that the owners have confirmed in an earlier epoch.
    DropsInLaterEpoch,
    /// A pass over the strays goes on under a ring that has been replaced.
    FinishesOldPass,
    /// Tombstones are removed although an owner lacks them.
    CollectsAlone,
    /// Writes that began before a removal of tombstones are accepted after it.
    NoFence,
    /// A node that has missed a removal of tombstones keeps its older records.
    KeepsOutdated,
    /// Tombstones stay.
    NeverCollects,
    /// A node that has missed a removal of tombstones drops its older records without asking anyone.
    DiscardsFirst,
    /// An owner removes tombstones without first fetching what it has missed.
    VouchesUnseen,
    /// An owner takes no note of the writes that it takes after its start.
    ForgetsFresh,
    /// A change of the deadline counts from the slowest clock among the owners.
    TakesSlowestClock,
    /// An owner does not report which partitions it lacks, so plans count it as whole.
    CountsLackingAsWhole,
    /// A damaged owner counts as one that has answered in full.
    TrustsDamaged,
    /// An owner that knows of its restore counts in quorums before it has copied.
    TrustsRestored,
    /// An owner keeps no shadow of a blind write.
    KeepsNoShadow,
    /// A shadow misses the writes after its first.
    ShadowsMissWrites,
    /// A blind delete that finds nothing writes no tombstone.
    TrustsAbsence,
    /// An owner votes for a lower ballot than it has promised.
    NoPromise,
    /// A new leader does not write the batch that it finds.
    NoFinish,
    /// It writes a batch from before a removal of tombstones.
    FinishesOutdated,
    /// After a blind ballot, the batch that it finds counts as new writes of clients.
    FinishesAsFresh,
    /// It begins a shadow for a blind result that was replaced since.
    ShadowsReplaced,
    /// An ordered delete goes only above what it has read.
    DeletesOnlySeen,
    /// The vote of an owner counts in full before it has heard the others after its start.
    VotesUnheard,
    /// An owner that pulls a partition leaves out the promise and the pending batch.
    CopiesNoPledge,
    /// The result of an ordered command is stamped from the clock.
    StampsFromClock,
    /// It may be stamped below a tombstone that only some owners have removed.
    NoFloor,
    /// Tombstones are removed while an earlier batch is pending.
    NoBarrier,
    /// An ordered command answers from a record that too few owners have.
    NoWriteBack,
    /// A batch writes a head together with the pieces into which its elements have moved.
    HeadWithPieces,
    /// A command that is sent again runs again.
    NoReceipt,
    /// It leaves no receipt if it changes nothing.
    NoIdleReceipt,
    /// A leader proposes a batch before a quorum has written the previous one.
    NoWait,
    /// An owner shows a key that an unfinished batch changes.
    NoHolding,
    /// A reader trusts answers between which a batch was displaced.
    NoSecondLook,
    /// An owner that has answered late gets no more time than before.
    LearnsNoPatience,
    /// No member compares its disk with the others.
    IgnoresSlowDisk,
    /// An interrupted batch waits for the next command.
    NeverSettles,
    /// A plain `SET` bypasses the order although its quorums are strict.
    SetsBypassOrder,
    /// A strict write is sent although too few of its owners are alive.
    WritesInVain,
    /// An owner begins a command after its sender has given it up.
    BeginsLate,
    /// A lifetime counts from the clock of the node with the client.
    TakesSendersClock,
    /// A read shows a key as expired before the order has buried it.
    ExpiresOutsideOrder,
    /// An expired value stays on the disks.
    NeverBuries,
    /// A large batch stays pending in an idle partition.
    KeepsLargeBatch,
    /// A batch without changes drops the receipts.
    ClearsReceipts,
    /// A comparison reads a slot while its hints are still arriving.
    AwaitsNoHints,
}
