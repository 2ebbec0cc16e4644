/* A new deadline travels without its value (rules D1 and D2 of README.md).
 *
 * Ballot 0 gives one key a new deadline, and ballot 1 inherits that batch. Node 0 leads the first.
 * A value is its own stamp, and 0 is none. Repair and sloppy writes raise the value in an owner's
 * memory at any time, and a restart takes back what was not committed.
 */
#include "common.pml"

hidden byte RESTARTS;

hidden byte NO_DIGEST, NO_WHOLE_BATCH;

hidden byte same; /* all copies of the batch have the leader's record, as ballots.pml assumes */
hidden byte kept; /* after a decision, every majority has that record or a later one */

typedef Owner {
    byte value, durable_value;
    bit has_promised, has_batch, has_deadline;
    byte batch_value /* 0 if the batch has only the deadline */
}

Owner owner[3];
byte proposed, accepted, restarts;

#define me owner[n]
#define has_record(n) (owner[n].has_deadline && owner[n].durable_value >= proposed)

inline accept(restored) {
    me.has_batch = 1; me.batch_value = restored; accepted = accepted | only(n);
    printf("node %d accepts the deadline with value %d\n", n, restored)
}

inline write(found) {
    raise(me.value, found); me.durable_value = me.value; me.has_deadline = 1
}

#define may_accept (proposed && !me.has_batch && !me.has_promised && (n == 0 || accepted))

proctype Host(byte n) {
    do
    :: d_step { me.value < 2 -> me.value++ }
    :: me.durable_value = me.value
    :: d_step { restarts < RESTARTS ->
        restarts++; me.value = me.durable_value; printf("node %d restarts\n", n)
    }
    :: d_step { n == 0 && !proposed && me.value -> proposed = me.value }
    :: d_step { may_accept && me.value && (me.value == proposed || NO_DIGEST) ->
        accept((NO_WHOLE_BATCH -> 0 : me.value)); reach(deadline_alone)
    }
    /* After a refusal, the leader sends the whole batch under the same rank. */
    :: d_step { may_accept -> accept(proposed) }
    :: d_step { me.has_batch && two(accepted) -> write(me.batch_value) }
    od
}

/* Each round leaves out one owner. */
proctype Inherit() {
    byte n, absent, found;
    bit has_found;

    select(absent : 0 .. 2);
    for (n : 0 .. 2) {
        d_step {
            when(n != absent, me.has_promised = 1);
            when(n != absent && me.has_batch, has_found = 1; found = me.batch_value);
            check(same, found == 0 || found == proposed)
        }
    }

    select(absent : 0 .. 2);
    for (n : 0 .. 2) {
        d_step { when(n != absent && has_found, write(found)); skip }
    }

    atomic { two(accepted) ->
        check(kept, has_record(0) + has_record(1) + has_record(2) >= 2);
        when(restarts == RESTARTS, reach(completion))
    }
}

init {
    atomic {
#include "settings.pml"
        run Host(0); run Host(1); run Host(2); run Inherit()
    }
}
