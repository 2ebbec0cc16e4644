/* Ballots put the batches of one partition into one order (rules B1 to B15 of README.md).
 *
 * A command adds 1 to both keys x and y, or only reads them. A value is also its own stamp.
 *
 * There are no channels. One step delivers a call and its answer, any step can wait for ever, and
 * a refusal is a step that is not enabled. Calls whose answers nobody counts, and repair, take
 * effect when somebody looks: see `late_accept` and `late_writes`.
 */
#include "common.pml"

hidden byte BALLOTS, COMMANDS; /* at most 3 each */
hidden byte ONE_KEY;           /* x and y always travel together */
hidden byte RESTARTS, RESTORES;
hidden byte MOVES;             /* the partition moves from nodes 0, 1, 2 to nodes 1, 2, 3 */
hidden byte FROM_STABLE;       /* ballot 0 is from before that change */
hidden byte BLIND;             /* a restored owner votes before it has heard the others */
hidden byte TOGETHER;          /* a second disk is restored before the first has caught up */
hidden byte EARLY;             /* a command is answered as soon as its batch is decided */
hidden byte CLEARS;            /* an idle leader replaces its batch by an empty one */
hidden byte GETS;              /* a client reads x from two owners, outside the order */

hidden byte NO_PROMISE, NO_DURABLE_PROMISE, NO_DURABLE_BATCH, NO_OWN_FIRST, NO_FINISH;
hidden byte NO_SECOND_ACCEPT, NO_NUMBERS, NO_READ_BALLOT, NO_UNANIMITY, NO_ACCEPT, NO_WAIT;
hidden byte NO_HEARING_ALL, NO_COPIED_PROMISE, NO_COPIED_BATCH, NO_BOTH_LAYOUTS, NO_EPOCHS;
hidden byte NO_READ_LAYOUT, NO_ANNOUNCEMENT, NO_SAME_EPOCH;
hidden byte NO_HOLDING, NO_SECOND_LOOK, NO_GAP_AT_START, NO_CLEARING_WAIT;

/* Together these make the commands linearizable, in the order of their values. */
hidden byte unique; /* no two commands produce the same value */
hidden byte whole;  /* no command sees half of a batch */
hidden byte fresh;  /* a command sees all that was answered before it began */
hidden byte current; /* a GET sees all that was decided before it began */

/* Copying and switching have the same quorums, so they share an epoch. That only refuses less. */
#define Stable 0
#define Copying 1
#define Releasing 2
#define Previous 7
#define Next 14
#define owners(e) (e == Stable -> Previous : (e == Releasing -> Next : Previous | Next))
#define readers(e) (e == Releasing -> Next : Previous)
#define is_quorum(set, e) (NO_BOTH_LAYOUTS -> two(set & readers(e)) : \
    (e == Releasing || two(set & Previous)) && (e == Stable || two(set & Next)))
#define rank(ballot, number) (4 * (ballot) + (number))

typedef Batch { bit is_sent; unsigned command : 4; unsigned x : 3; unsigned y : 3 }
typedef Owner {
    unsigned promised : 2;
    unsigned pending : 4; /* a rank */
    unsigned gap : 4;     /* the last rank that has displaced a batch which was not written here */
    unsigned x : 3;
    unsigned y : 3;
    unsigned epoch : 2;
    bit is_restored;
    unsigned heard : 4    /* since the restore */
}
mtype = { Prepare, Read, Accept, Write, Ended }
typedef Leader {
    mtype round;
    unsigned host : 2;
    unsigned number : 2; /* of its batch; 0 is the one that it has found */
    unsigned epoch : 2;
    bit is_stale;        /* its read has missed an answered command */
    unsigned votes : 4;  /* this field and the following belong to one round */
    unsigned found : 4;
    unsigned x : 3;
    unsigned y : 3;
    bit differs;
    unsigned least : 3   /* for `fresh` */
}

Owner owner[4];
Leader leader[3]; /* by ballot */
Batch batch[12];  /* all that were proposed, by rank */
byte ring, told, sources; /* the log's epoch; whom node 3 has told of it, and has copied */
byte commands, restarts, restores;
byte author[5], decided, answered; /* the command behind each value, and the highest values */
bit is_over;
hidden byte each;

#define me leader[b]
#define my_rank rank(b, me.number)
#define mine batch[my_rank]

inline begin(b, next) {
    me.round = next;
    me.votes = 0; me.found = 0; me.x = 0; me.y = 0; me.differs = 0; me.least = 0
}

inline propose(id, new_x, new_y) {
    mine.is_sent = 1; mine.command = id; mine.x = new_x; mine.y = new_y;
    begin(b, Accept)
}

/* It counts as a command, which bounds the ranks. */
inline clear() {
    commands++; me.number++; reach(cleared);
    propose(0, 0, 0)
}

inline decide() {
    printf("decided: command %d, x = %d, y = %d\n", mine.command, mine.x, mine.y);
    check(fresh, !me.is_stale);
    check(whole, mine.x == mine.y);
    if
    :: mine.command != 0 ->
        check(unique, author[mine.x] == 0 || author[mine.x] == mine.command);
        author[mine.x] = mine.command;
        raise(decided, mine.x)
    :: else
    fi;
    begin(b, (mine.x == 0 -> Read : Write))
}

inline answer(value) {
    check(fresh, !me.is_stale);
    raise(answered, value);
    when(value == COMMANDS && b == BALLOTS - 1 && me.number > 0 && restarts == RESTARTS &&
        restores == RESTORES && (!MOVES || me.epoch == Releasing), reach(completion));
    when(me.number > 1, reach(kept_ballot));
    begin(b, Read)
}

/* Any later proposal of an earlier ballot may have reached one of the voters. */
inline late_accept() {
    when(NO_NUMBERS, me.found = rank(me.found / 4, 0));
    r = me.found;
    do
    :: r + 1 < rank(b, 0) -> r++; if :: batch[r].is_sent -> me.found = r; break :: true fi
    :: r + 1 >= rank(b, 0) -> break
    od;
    r = 0
}

/* Any decided record may have reached this owner, key by key. */
inline late_writes() {
    do :: owner[n].x < decided -> owner[n].x++ :: break od;
    when(ONE_KEY, owner[n].y = owner[n].x);
    do :: !ONE_KEY && owner[n].y < decided -> owner[n].y++ :: break od; skip
}

#define held batch[owner[n].pending]

/* The owner may have learned that its last batch was decided, and have written its own copy. */
inline keep(new_rank) {
    if
    :: GETS && new_rank > owner[n].pending && owner[n].x < held.x ->
        if
        :: owner[n].gap = new_rank
        :: held.x <= decided -> owner[n].x = held.x; owner[n].y = held.y
        fi
    :: else
    fi;
    raise(owner[n].promised, new_rank / 4); raise(owner[n].pending, new_rank)
}

inline vote() {
    printf("ballot %d of node %d in epoch %d: ", b, me.host, me.epoch);
    printm(me.round); printf(" at node %d\n", n);
    if
    :: me.round == Prepare -> owner[n].promised = b; raise(me.found, owner[n].pending)
    :: me.round == Read ->
        late_writes();
        d_step {
            if
            :: me.votes == 0 -> me.least = answered
            :: else -> me.differs = me.differs || me.x != owner[n].x || me.y != owner[n].y
            fi;
            raise(me.x, owner[n].x); raise(me.y, owner[n].y)
        }
    :: me.round == Accept -> keep(my_rank)
    :: me.round == Write -> raise(owner[n].x, mine.x); raise(owner[n].y, mine.y)
    fi;
    raise(owner[n].epoch, me.epoch);
    me.votes = me.votes | only(n)
}

inline end_round() {
    if
    :: me.round == Prepare ->
        late_accept();
        d_step {
            when(NO_FINISH, me.found = 0);
            propose(batch[me.found].command, batch[me.found].x, batch[me.found].y);
            when(NO_SECOND_ACCEPT, mine.is_sent = 0; decide()); skip
        }
    :: d_step { me.round == Read -> /* the command adds 1 */
            commands++; me.number++; me.is_stale = me.x < me.least;
            propose(my_rank, me.x + 1, me.y + 1);
            when(NO_ACCEPT, decide()); skip
        }
    :: d_step { me.round == Read -> /* the command changes nothing */
            commands++; me.is_stale = me.x < me.least;
            if
            :: me.differs && !NO_UNANIMITY -> me.number++; propose(0, me.x, me.y)
            :: else -> check(whole, me.x == me.y); reach(short_read); answer(me.x)
            fi; skip
        }
    :: d_step { me.round == Read && GETS -> /* the command changes another key */
            commands++; me.number++; propose(0, 0, 0)
        }
    :: d_step { me.round == Read && CLEARS && mine.x > 0 -> clear() }
    :: d_step { me.round == Accept && NO_CLEARING_WAIT && mine.x > 0 && commands < COMMANDS ->
            decide(); raise(answered, mine.x); clear()
        }
    :: d_step { me.round == Accept ->
            decide();
            when(EARLY, raise(answered, mine.x));
            when(NO_WAIT, answer(mine.x)); skip
        }
    :: d_step { me.round == Write ->
            when(me.number == 0 && mine.x > answered, reach(finished_batch));
            answer(mine.x)
        }
    fi
}

#define ballot_admits(b, n) (leader[b].round == Write || b >= owner[n].promised \
    || leader[b].round == Read && NO_READ_BALLOT || leader[b].round == Accept && NO_PROMISE)
#define admits(b, n) (ballot_admits(b, n) && (owner[n].epoch <= leader[b].epoch || NO_EPOCHS))
#define may_lead (me.round != Ended && me.epoch <= ring \
    && (NO_READ_LAYOUT || ring == Releasing || has(Previous, me.host)))
#define may_vote(n) (!has(me.votes, n) && (n == me.host || me.votes != 0 || NO_OWN_FIRST) \
    && may_lead && has(owners(me.epoch), n) && admits(b, n) && (!owner[n].is_restored || BLIND))

inline retire(b) {
    begin(b, Ended); me.host = 0; me.epoch = 0; me.number = 0; me.is_stale = 0
}

/* Saves states: a leader ends if it has no command left, or if its own node would refuse it. */
#define other leader[each]
inline forget_finished() {
    for (each : 0 .. 2) {
        when(other.round == Read && commands == COMMANDS ||
            other.votes == 0 && !admits(each, other.host) && !NO_OWN_FIRST &&
            (other.round != Prepare || restores == RESTORES), retire(each))
    }
    skip
}

proctype Lead(byte b) provided (!is_over) {
    byte n, r; /* the node that it calls, and a rank */
    do
    :: atomic {
        if
        :: may_vote(0) -> n = 0
        :: may_vote(1) -> n = 1
        :: may_vote(2) -> n = 2
        :: may_vote(3) -> n = 3
        fi;
        vote();
        when(is_quorum(me.votes, me.epoch), end_round());
        n = 0;
        d_step { forget_finished() }
    }
    od
}

/* Owners show only decided records, so a GET that is `current` is linearizable. */
#define may_show(n) (!has(asked, n) && has(readers(epoch), n) && owner[n].epoch <= epoch \
    && !owner[n].is_restored)

/* Saves states: the searches without a GET check what would follow. */
#define end_history is_over = 1; break

proctype Get() {
    byte n, r, epoch, asked, least, seen, lowest_rank = 15, highest_gap;
    bit is_second;
    do
    :: atomic {
        do :: asked == 0 && epoch < ring -> epoch++ :: break od;
        /* Switching ends only when a majority of the previous owners refuses earlier reads. */
        when(asked == 0 && ring == Releasing, epoch = Releasing);
        if
        :: may_show(0) -> n = 0
        :: may_show(1) -> n = 1
        :: may_show(2) -> n = 2
        :: may_show(3) -> n = 3
        :: else -> end_history
        fi;
        when(asked == 0 && !is_second, least = decided);
        raise(owner[n].epoch, epoch);

        /* Any proposal may have reached this owner. */
        r = max(owner[n].pending, rank(owner[n].promised, 0));
        do
        :: r < 12 -> if :: batch[r].is_sent -> keep(r); break :: r++ fi
        :: r == 12 -> break
        od;

        /* An answer that is held back is the same as a later question. */
        if
        :: !NO_HOLDING && held.x > decided -> end_history
        :: !NO_HOLDING && held.x <= decided -> raise(owner[n].x, held.x); raise(owner[n].y, held.y)
        :: else
        fi;
        printf("GET finds %d at node %d\n", owner[n].x, n);
        raise(seen, owner[n].x); raise(highest_gap, owner[n].gap);
        when(owner[n].pending < lowest_rank, lowest_rank = owner[n].pending);
        asked = asked | only(n); n = 0; r = 0;

        if
        :: !two(asked) && seen < least
        :: two(asked) && lowest_rank < highest_gap && !is_second && !NO_SECOND_LOOK ->
            when(seen < least, reach(second_look));
            is_second = 1; asked = 0
        :: else -> check(current, seen >= least); end_history
        fi
    }
    od
}

inline stop_process() {
    for (each : 0 .. 2) {
        /* A ballot that has not begun belongs to the next process. */
        when(other.host == n && (other.round != Prepare || other.votes != 0), retire(each))
    }
    owner[n].heard = 0;
    when(n == 3, told = 0; sources = 0); skip
}

inline pull(from) {
    printf("node %d pulls from node %d\n", n, from);
    when(owner[n].epoch < owner[from].epoch && !NO_SAME_EPOCH, owner[n].heard = 0);
    raise(owner[n].epoch, owner[from].epoch); owner[from].epoch = owner[n].epoch;
    when(!NO_COPIED_PROMISE, raise(owner[n].promised, owner[from].promised));
    when(GETS && owner[from].pending > owner[n].pending, owner[n].gap = owner[from].pending);
    when(!NO_COPIED_BATCH, raise(owner[n].pending, owner[from].pending));
    raise(owner[n].x, owner[from].x); raise(owner[n].y, owner[from].y)
}

#define unheard (owners(owner[n].epoch) & ~(owner[n].heard | only(n)))
inline catch_up(from) {
    d_step { owner[n].is_restored && has(unheard, from) ->
        pull(from);
        owner[n].heard = owner[n].heard | only(from);
        when(unheard == 0 || NO_HEARING_ALL,
            owner[n].is_restored = 0; owner[n].heard = 0; reach(caught_up));
        forget_finished()
    }
}

/* Otherwise a copy brings nothing that late calls could not. */
#define awaits_copy(b) (leader[b].epoch == Releasing || leader[b].host == 3)
#define is_copy_awaited (awaits_copy(0) || awaits_copy(1) || awaits_copy(2))
#define is_announced (told == Previous || NO_ANNOUNCEMENT)

/* Node 3 calls two previous owners twice: to give them the ring, and to copy. The store does more
 * before it releases: the owners that stay copy too, and the previous ones learn of switching. */
inline copy(from) {
    d_step { n == 3 && ring == Copying && !has((is_announced -> sources : told), from) &&
            !owner[n].is_restored && !owner[from].is_restored && is_copy_awaited ->
        owner[n].epoch = Copying; owner[from].epoch = Copying;
        if
        :: is_announced -> pull(from); sources = sources | only(from)
        :: else -> told = (told -> Previous : only(from))
        fi;
        when(two(sources), ring = Releasing; told = 0; sources = 0);
        forget_finished()
    }
}

#define all_caught_up \
    !(owner[0].is_restored || owner[1].is_restored || owner[2].is_restored || owner[3].is_restored)

#define has_client \
    (GETS || leader[0].round != Ended || leader[1].round != Ended || leader[2].round != Ended)

proctype Host(byte n) provided (has_client && !is_over) {
    do
    /* After a restart it votes at once, as in a blind round. */
    :: d_step { restarts < RESTARTS ->
        restarts++; printf("node %d restarts\n", n);
        when(NO_DURABLE_PROMISE, owner[n].promised = owner[n].pending / 4);
        when(NO_DURABLE_BATCH, owner[n].pending = 0);
        when(GETS, owner[n].gap = (NO_GAP_AT_START -> 0 : owner[n].pending));
        stop_process()
    }
    /* The oldest snapshot stands for all, because late calls can bring back the rest. */
    :: d_step { restores < RESTORES && (all_caught_up || TOGETHER) ->
        restores++; printf("node %d is restored\n", n);
        owner[n].promised = 0; owner[n].pending = 0; owner[n].x = 0; owner[n].y = 0;
        owner[n].gap = 0; owner[n].epoch = Stable; owner[n].is_restored = 1;
        stop_process()
    }
    :: catch_up(0) :: catch_up(1) :: catch_up(2) :: catch_up(3)
    :: copy(0) :: copy(1) :: copy(2)
    od
}

init {
    byte b;
    atomic {
#include "settings.pml"
        /* Ballot 0 is established. Choices of hosts that only rename nodes are left out. */
        leader[0].round = Read;
        leader[1].round = Prepare;
        leader[2].round = (BALLOTS > 2 -> Prepare : Ended);
        if :: skip :: MOVES -> leader[0].host = 1 :: MOVES -> leader[0].host = 3 fi;
        if
        :: leader[1].host = 0
        :: leader[1].host = 1
        :: leader[0].host == 1 -> leader[1].host = 2
        :: MOVES -> leader[1].host = 3
        fi;
        do :: BALLOTS > 2 && leader[2].host < 2 + MOVES -> leader[2].host++ :: break od;
        /* The epoch is the first part of a ballot. */
        for (b : 0 .. BALLOTS - 1) {
            when(b > 0, me.epoch = leader[b - 1].epoch);
            do :: MOVES && (b > 0 || !FROM_STABLE) && me.epoch < Releasing -> me.epoch++ :: break od;
            when(!has(owners(me.epoch), me.host), goto unused)
        }
        when(MOVES && (leader[0].epoch == Releasing || leader[b - 1].epoch == Stable), goto unused);
        run Lead(0); run Lead(1); run Lead(2); run Host(0); run Host(1); run Host(2);
        /* The log has decided the change, and each node learns of it at any time. */
        when(MOVES, ring = Copying; run Host(3));
        when(GETS, run Get());
unused: skip
    }
}
