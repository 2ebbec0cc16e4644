/* The results of ordered commands among the other records of one key (rules S1 to S9 of README.md).
 *
 * It takes from ballots.pml that batches run one after another, and that a deposed leader may
 * write a decided batch again at any time. SET, GET and the removal of tombstones follow the store.
 */
#include "common.pml"

hidden byte COMMANDS, SETS, GETS, PASSES; /* at most 3, 2, 9 and 2 */
hidden byte DELETES;        /* the plain write is a tombstone */
hidden byte LONE_DELETES;   /* an ordered DEL shows only whether it found a value, and follows S9 */
hidden byte EXPIRES;        /* the first value and those of SET have a deadline */
hidden byte WRONG_CLOCKS;   /* so many owners say anything about the deadline, each time */
hidden byte RISING;         /* the clock of a SET is ahead of the stamps of earlier SETs and DELs */
hidden byte RESTORES;       /* at most 1 */
hidden byte SETS_ONCE;      /* demands that a SET which stamps again still takes effect once */
hidden byte REPAIR_FAILS;   /* a GET answers although it could not write back */

hidden byte NO_STEP, NO_WRITE_BACK, NO_FLOOR, NO_VOUCHED_FLOOR, NO_LATE_VOUCH, NO_BARRIER;
hidden byte NO_EARLY_SCOPE, NO_SLOWEST_CLOCK, NO_SECOND_READ, NO_BURIAL, NO_GENERATION;

#include "linearizable.pml"

/* A record is a stamp and a value in one number, so merging is `max`. 0 is no record.
 * At the same stamp a tombstone wins, as in Record::join. */
#define stamp(time, tie) (128 * (time) + 32 * (tie))
#define OneStep 8
#define DeleteTime 4 /* above the clock of the first SET */
#define stamp_of(record) ((record) / 8 * 8)
#define time_of(record) ((record) / 128)
#define value_of(record) (record == 0 -> Nothing : record % 8)

#define show(text, record) printf(text); printf(" value %d at %d.%d.%d\n", \
    value_of(record), time_of(record), record / 32 % 4, record / 8 % 4)

/* A fence or a scope is the number of a pass, and fence_time has its time. */
short held[3];
byte settled[3], vouched[3], fence_time[3];
byte promised; /* by some members, and by all once it is settled anywhere */
#define settled_anywhere max(settled[0], max(settled[1], settled[2]))

/* The last write of each SET and each command, which can arrive again. */
typedef Call { short record; byte scope }
Call sent[6];
byte pending; /* the commands whose batches a new ballot could find */
byte commands, sets, gets, restores;
byte done; /* the owners that have answered this round of the pass */
byte wrong_clocks, has_snapshot; /* sets of owners too */
short dead; /* what this pass removes; 0 if it is for other keys and only moves the fence */
bit is_pass_broken, has_removed;
hidden byte each;

#define admits(n, asked, scope) (!has(asked, n) && scope >= settled[n])
#define can_ask(asked, scope) \
    (admits(0, asked, scope) || admits(1, asked, scope) || admits(2, asked, scope))

inline choose_owner(asked, its_scope) {
    if
    :: admits(0, asked, its_scope) -> n = 0
    :: admits(1, asked, its_scope) -> n = 1
    :: admits(2, asked, its_scope) -> n = 2
    fi;
    asked = asked | only(n)
}

mtype = { Idle, Read, Write }
typedef Request {
    mtype round; byte scope; byte votes; short record; byte floor; bit differs; byte late_clocks
}
Request ordered, getter, setter;

#include "symmetry.pml"

/* Nothing can go wrong after the last answer that shows a value. */
#define has_audience (commands < COMMANDS || is_getting || gets < GETS)
#define is_watched (command || has_audience)

inline begin(it, next) {
    it.round = next; it.scope = (next == Read -> promised : 0);
    it.votes = 0; it.record = 0; it.floor = 0; it.differs = 0; it.late_clocks = 0
}

inline read_one(it) {
    choose_owner(it.votes, it.scope);
    it.differs = two(it.votes) && it.record != held[n];
    raise(it.record, held[n]); show("a read finds", held[n]);
    if
    :: is_due || has(wrong_clocks, n) -> it.late_clocks++
    :: !is_due || has(wrong_clocks, n)
    fi
}

#define shown(it) (has_deadline(value_of(it.record)) && it.late_clocks >= 2 - NO_SLOWEST_CLOCK \
    -> Nothing : value_of(it.record))

hidden short base;
inline run_command() {
    old = shown(ordered);
    base = stamp_of(ordered.record);
    when(ordered.floor && !NO_FLOOR, raise(base, stamp(fence_time[ordered.floor] + 1, 0)));
    if
    :: effect(old) == (NO_BURIAL -> old : value_of(ordered.record)) ->
        sent[command_value].record = (ordered.differs && !NO_WRITE_BACK -> ordered.record : 0)
    :: else ->
        when(LONE_DELETES && command == Delete, raise(base, stamp(DeleteTime, 0)));
        if
        :: NO_STEP -> base = stamp(time_of(base) + 2, 0)
        /* Like a lease, it beats the record that it has read but not that record's burial. */
        :: NO_GENERATION && command == Change -> base = stamp_of(ordered.record)
        :: else -> base = base + OneStep
        fi;
        sent[command_value].record = base + effect(old)
    fi;
    when(sent[command_value].record,
        sent[command_value].scope = promised; pending = pending | only(command_value));
    begin(ordered, Write)
}

inline end_command() {
    when(commands == COMMANDS && sets == SETS && !set_value && gets == GETS && !is_getting &&
        restores == RESTORES && effect(old) != old, reach(completion));
    when(has_removed && command == Take && old == Nothing, reach(take_after_removal));
    when(is_due && command == Take && commands == 1 && old == Nothing, reach(take_after_expiry));
    command_returns(old);
    old = 0; begin(ordered, Idle)
}

inline end_read() {
    if
    :: shown(ordered) != value_of(ordered.record) && !was_late && !NO_SECOND_READ ->
        was_late = 1; begin(ordered, Read)
    :: else ->
        when(was_late, ordered.late_clocks = 2; was_late = 0);
        run_command();
        when(!sent[command_value].record || !has_audience, end_command())
    fi
}

proctype Order() {
    byte n, old;
    bit was_late; /* an earlier read has found that the deadline has passed */
    do
    :: d_step { ordered.round == Read && ordered.scope < settled_anywhere -> begin(ordered, Read) }
    /* A request that begins just before its first call is the hardest to linearize. */
    :: atomic {
        if
        :: ordered.round == Idle && commands < COMMANDS ->
            command_value = FirstCommand + commands; commands++;
            if
            :: command = Take
            :: has_audience -> if :: command = Change :: command = Delete fi
            fi;
            begin(ordered, Read);
            d_step { explore() }
        :: ordered.round == Read && can_ask(ordered.votes, ordered.scope)
        fi;
        read_one(ordered);
        d_step {
            raise(ordered.floor, (NO_VOUCHED_FLOOR -> settled[n] : vouched[n]));
            when(two(ordered.votes), end_read());
            n = 0; sort_owners()
        }
    }
    :: atomic { ordered.round == Write ->
        choose_owner(ordered.votes, sent[command_value].scope);
        d_step {
            raise(held[n], sent[command_value].record); show("a command leaves", held[n]);
            when(two(ordered.votes), pending = only(command_value); end_command());
            n = 0; sort_owners()
        }
    }
    od
}

/* Request::get */
proctype Get() {
    byte n;
    do
    :: d_step { getter.round != Idle && getter.scope < settled_anywhere -> begin(getter, Read) }
    :: atomic {
        if
        :: d_step { getter.round == Idle && gets < GETS ->
            gets++; is_getting = 1; begin(getter, Read); explore()
        }
        :: getter.round != Idle && can_ask(getter.votes, getter.scope)
        fi;
        if
        :: getter.round == Read -> read_one(getter)
        :: else -> choose_owner(getter.votes, getter.scope); raise(held[n], getter.record)
        fi;
        d_step {
            if
            :: !two(getter.votes)
            :: two(getter.votes) && getter.differs && !REPAIR_FAILS ->
                getter.round = Write; getter.votes = 0; getter.differs = 0
            :: else -> get_returns(shown(getter)); begin(getter, Idle)
            fi;
            n = 0; sort_owners()
        }
    }
    od
}

inline stamp_above(time) {
    /* The clock is above the first record, below it, or above the first fence too. */
    if
    :: n = 2
    :: setter.round == Idle -> n = 1
    :: setter.round == Idle && (PASSES || SETS > 1) -> n = 3
    fi;
    d_step {
        when(RISING, raise(n, max(2, time_of(sent[sets - 1].record)) + 1));
        for (each : FirstCommand .. 5) { when(RISING, raise(n, time_of(sent[each].record))) }
        raise(n, max(time, fence_time[sent[sets].scope]) + 1);
        set_repeats = setter.round != Idle && !SETS_ONCE;
        set_value = (DELETES -> Nothing : sets);
        sent[sets].record = stamp(n, 1 + sets) + set_value;
        n = 0; begin(setter, Write); explore()
    }
}

/* Request::replace */
proctype Set() provided (is_watched) {
    byte n;
    bit may_rise;
    do
    :: atomic {
        if
        :: setter.round == Idle && sets < SETS -> sets++
        :: setter.round == Write && sent[sets].scope < settled_anywhere
        fi;
        if :: sent[sets].scope = promised :: sent[sets].scope = settled_anywhere fi;
        may_rise = 1; stamp_above(0)
    }
    :: atomic { setter.round == Write && can_ask(setter.votes, sent[sets].scope) ->
        choose_owner(setter.votes, sent[sets].scope);
        d_step {
            when(may_rise && stamp_of(held[n]) > sent[sets].record,
                raise(setter.floor, time_of(held[n])));
            show("SET writes", sent[sets].record);
            raise(held[n], sent[sets].record); n = 0; sort_owners()
        };
        if
        :: !two(setter.votes)
        :: two(setter.votes) && setter.floor -> may_rise = 0; stamp_above(setter.floor)
        :: else -> d_step { set_returns(); may_rise = 0; begin(setter, Idle) }
        fi
    }
    od
}

#define merged max(held[0], max(held[1], held[2]))
#define is_dead(record) (record % 8 == Nothing || record && has_deadline(record % 8) && is_due)
/* Only the process that has answered the check obeys the later rounds. */
#define obeys(n) (!has(done, n) && !(is_pass_broken && has(has_snapshot, n)))
#define at_each_owner(steps) \
    do \
    :: atomic { \
        if :: obeys(0) -> n = 0 :: obeys(1) -> n = 1 :: obeys(2) -> n = 2 fi; \
        d_step { done = done | only(n); steps; n = 0; sort_owners() }; \
        if :: done == 7 -> done = 0; break :: else fi } \
    od

inline vouch() { held[n] = merged; vouched[n] = promised; printf("an owner vouches\n") }

inline settle() {
    settled[n] = promised; printf("an owner settles time %d\n", fence_time[promised]);
    when(NO_LATE_VOUCH, vouch())
}

inline drop_dead() {
    show("an owner is told to remove", dead);
    if
    :: dead == 0 || held[n] != dead
    :: dead % 8 == Nothing && held[n] == dead -> held[n] = 0; has_removed = 1
    :: else -> held[n] = stamp_of(dead) + Nothing
    fi
}

/* upkeep/collect.rs */
proctype Collect() provided (is_watched) {
    byte n;
    do
    :: atomic { promised < PASSES ->
            if :: is_dead(merged) -> dead = merged :: dead = 0 fi
        };
        do /* check */
        :: d_step { dead && !has(done, 0) && held[0] == dead -> done = done | 1 }
        :: d_step { dead && !has(done, 1) && held[1] == dead -> done = done | 2 }
        :: d_step { dead && !has(done, 2) && held[2] == dead -> done = done | 4 }
        :: atomic { (!dead || done == 7) && (ordered.round == Idle || NO_BARRIER) ->
            when(!NO_BARRIER, pending = 0);
            done = 0; break
        }
        od;
        atomic { !is_pass_broken -> /* promise */
            promised++;
            fence_time[promised] = max(max(2, time_of(dead)), fence_time[promised - 1] + 1);
            for (each : FirstCommand .. 5) {
                when(has(pending, each) || NO_EARLY_SCOPE, sent[each].scope = promised)
            }
            skip
        };
        at_each_owner(settle());
        if :: NO_LATE_VOUCH :: else -> at_each_owner(vouch()) fi;
        if :: !dead :: else -> at_each_owner(drop_dead()) fi
    od
}

#define merge(may, record) d_step { may && record > held[n] -> \
    show("a late call or repair brings", record); held[n] = record; sort_owners() }
#define arrives(call) merge(sent[call].scope >= settled[n], sent[call].record)
#define repairs(from) merge(true, held[from])

proctype Receive(byte n) provided (is_watched) {
    do
    :: arrives(1) :: arrives(2) :: arrives(3) :: arrives(4) :: arrives(5)
    :: repairs(0) :: repairs(1) :: repairs(2)
    od
}

/* An owner returns to a snapshot from before all fences, and then reviews and copies in one step.
 * Its vote in an open round is void here; ballots.pml covers the votes that still count. */
#define left ((n + 1) % 3)
#define right ((n + 2) % 3)
#define witness (vouched[left] > vouched[right] -> left : right)
proctype Restore() provided (is_watched) {
    byte n;
    short snapshot;
    atomic { promised == 0 -> choose_owner(has_snapshot, 0); snapshot = held[n]; n = 0 };
    d_step {
        n = has_snapshot / 2;
        when(value_of(snapshot) != Nothing && held[witness] == 0 &&
            time_of(snapshot) <= fence_time[vouched[witness]], snapshot = 0; reach(review));
        held[n] = max(snapshot, max(held[left], held[right]));
        settled[n] = max(settled[left], settled[right]); vouched[n] = vouched[witness];
        when(has(ordered.votes, n), begin(ordered, ordered.round));
        is_pass_broken = promised || dead; restores++; snapshot = 0; n = 0
    }
}

proctype Expire() provided (is_watched) {
    d_step { is_due = 1; printf("the deadline passes\n"); explore() }
}

init {
    atomic {
#include "settings.pml"
        if
        :: held[0] = stamp(2, 1) + Initial
        :: !EXPIRES -> held[0] = stamp(2, 1) + Nothing
        :: !EXPIRES
        fi;
        held[1] = held[0];
        wrong_clocks = only(WRONG_CLOCKS) - 1;
        if :: skip :: wrong_clocks = wrong_clocks << (3 - WRONG_CLOCKS) fi;
        possible[state(value_of(held[0]), 0, Unseen)] = only(value_of(held[0]));
        ordered.round = Idle; getter.round = Idle; setter.round = Idle;
        run Order(); run Get(); run Set(); run Collect();
        run Receive(0); run Receive(1); run Receive(2);
        when(RESTORES, run Restore());
        when(EXPIRES, run Expire())
    }
}
