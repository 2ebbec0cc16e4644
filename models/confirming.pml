/* A confirmation stays true when it is passed on (rules C1 to C4 of majorities.md).
 *
 * Node 0 counts, node 1 asks it, and node 2 asks node 1. Each packet takes any time, or is lost.
 * From roll.pml it takes that a count succeeds only if it began with the latest edition.
 */
#include "common.pml"

hidden byte TICKS;

hidden byte NO_COUNT_START, NO_QUESTION_TIME, NO_AGE, NO_ROUND, NO_SAME_EDITION;

hidden byte confirmed; /* a node has every edition that was chosen before its confirmation */

byte ticks = 1, chosen_at, confirmation[3]; /* 0 is never */
bit edition[3];

inline confirm(n, start, older_by, is_from_arrival) {
    raise(confirmation[n], (is_from_arrival -> ticks : start) - older_by);
    printf("at %d, node %d has a confirmation of %d\n", ticks, n, confirmation[n]);
    check(confirmed, edition[n] || !chosen_at || confirmation[n] <= chosen_at)
}

proctype Counter() {
    byte began;
    do
    :: d_step { edition[0] || !chosen_at -> began = ticks }
    :: d_step { began -> confirm(0, began, 0, NO_COUNT_START); began = 0 }
    :: d_step { chosen_at && !edition[0] -> edition[0] = 1; began = 0 }
    od
}

proctype Asker(byte me) {
    byte asked, age;
    bit is_answered, theirs;
    do
    :: d_step {
            asked = ticks; printf("at %d, node %d asks\n", ticks, me);
            when(!NO_ROUND, is_answered = 0; age = 0; theirs = 0)
        }
    :: d_step { asked && confirmation[me - 1] ->
            is_answered = 1; theirs = edition[me - 1];
            age = (NO_AGE -> 0 : ticks - confirmation[me - 1]);
            printf("at %d, node %d answers with the age %d\n", ticks, me - 1, age)
        }
    :: atomic { is_answered && age < asked && (theirs == edition[me] || NO_SAME_EDITION) ->
            confirm(me, asked, age, NO_QUESTION_TIME);
            when(me == 2 && age > 0 && asked < ticks, reach(passed_on_twice))
        }
    :: d_step { chosen_at -> edition[me] = 1 }
    od
}

init {
    atomic {
#include "settings.pml"
        run Counter(); run Asker(1); run Asker(2)
    };
    do
    :: d_step { ticks < TICKS -> ticks++ }
    :: d_step { !chosen_at -> chosen_at = ticks; printf("at %d, an edition is chosen\n", ticks) }
    od
}
