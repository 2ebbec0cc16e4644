/* Nobody is named as free while it holds (rules T1 to T9 of majorities.md).
 *
 * It watches one pair: the holder, and a namer that may list it as lost at any time. The other
 * members choose any editions, and give any confirmation that roll.pml and confirming.pml allow.
 * A wait is exactly one term, without the time that the code adds for the program.
 *
 * Times are ages, which stop growing once that makes no difference, and editions that both nodes
 * have passed are dropped. So a history can have any length.
 */
#include "common.pml"

hidden byte TERM, LAG; /* in ticks, and how many editions a node may be behind: at most 3 */
hidden byte RESTARTS, NEWCOMER, NAMER_REMOVED;
hidden byte LATE_ROLL; /* the holder has held without a roll, and gets its first one late */

hidden byte NO_REMOVAL, NO_TERM_START, NO_PLACE_ON_ROLL, NO_EXPIRY_FIRST, NO_WAIT;
hidden byte NO_WAIT_AFTER_SKIP, NO_WAIT_AFTER_EXPIRY, NO_RETURN_WAIT, NO_RETURN_CONFIRMED;
hidden byte NO_SECOND_RETURN, NO_CANDIDATE, NO_RESTART_WAIT, NO_NEWCOMER_LIMIT;
hidden byte NO_WAIT_CONFIRMED, NO_OPEN_REMOVAL, NO_OPEN_RETURN;

hidden byte exclusive; /* the holder does not hold while it is named */
hidden byte place;

#define HOLDER 0
#define NAMER 1

mtype = { Joining, Newcomer, Outside, Returning, Holding, Live, MayHold, Removed, Free }

byte roll[4], outdated[4], latest; /* `outdated` is the age of an edition's successor */
byte edition[2];
byte heard[2], confirmed[2]; /* the ages of the last confirmation, and of the last on the roll */
byte left[2], waited[2];     /* the rest of the term, and the time as a newcomer or in a return */
mtype stage[2], vacancy = Live;
byte vacant;                 /* for how long the namer has waited */
bit was_named;

#define counts(n, e) has(roll[e], n)
#define grow(age, limit) age = (age < limit -> age + 1 : age)
#define is_over(time, n, by_clock) (time >= TERM + (by_clock -> 0 : confirmed[n]))

/* A node may decide late, as after a pause. What it has said lapses with its term. */
#define holds(n) (stage[n] == Holding && left[n] > 0)
#define is_named (holds(NAMER) && vacancy == Free)

inline enter(n, next) { stage[n] = next; waited[n] = 0 }
inline set_vacancy(next) { vacancy = next; vacant = 0 }

/* Tenure::renew */
inline renew(n) {
    when(heard[n] < confirmed[n],
        confirmed[n] = heard[n]; raise(left[n], TERM - (NO_TERM_START -> 0 : heard[n])));
    if
    :: heard[n] < TERM && left[n] > 0 ->
        if
        :: stage[n] == Newcomer && (waited[n] < TERM || NO_NEWCOMER_LIMIT) ->
            enter(n, Holding); reach(newcomer_holds)
        :: stage[n] == Outside || stage[n] == Newcomer && waited[n] >= TERM && !NO_NEWCOMER_LIMIT ->
            enter(n, (NO_RETURN_WAIT -> Holding : Returning))
        :: stage[n] == Returning && is_over(waited[n], n, NO_RETURN_CONFIRMED) ->
            enter(n, Holding);
            when(n == HOLDER && was_named, was_named = 0; reach(return_after_take_over))
        :: else
        fi
    :: else
    fi
}

/* Vacancies::advance */
inline advance() {
    if
    :: vacancy != Live && counts(HOLDER, edition[NAMER]) && !NO_REMOVAL -> set_vacancy(MayHold)
    :: else ->
        if
        :: vacancy == MayHold -> set_vacancy(Removed)
        :: vacancy == Removed && (is_over(vacant, NAMER, NO_WAIT_CONFIRMED) || NO_WAIT) ->
            set_vacancy(Free)
        :: else
        fi
    fi
}

/* MajorityCx::follow_roll */
inline follow_roll(n) {
    if
    :: left[n] == 0 && !(NO_EXPIRY_FIRST && heard[n] < TERM && counts(n, edition[n])) ->
        enter(n, Outside);
        when(n == NAMER && vacancy != Live && !NO_WAIT_AFTER_EXPIRY, set_vacancy(MayHold))
    :: else
    fi;
    if
    :: counts(n, edition[n]) || NO_PLACE_ON_ROLL -> renew(n)
    :: else -> when(stage[n] == Returning && !NO_SECOND_RETURN, enter(n, Outside))
    fi;
    when(n == NAMER, advance());

    printf("node %d is ", n); printm(stage[n]);
    printf(", and the vacancy is "); printm(vacancy); printf("\n");
    when(is_named, was_named = 1; reach(take_over));
    check(exclusive, !(is_named && holds(HOLDER)))
}

inline drop_passed_editions() {
    do
    :: edition[HOLDER] > 0 && edition[NAMER] > 0 ->
        for (place : 0 .. 2) {
            roll[place] = roll[place + 1]; outdated[place] = outdated[place + 1]
        };
        roll[3] = 0; edition[HOLDER]--; edition[NAMER]--; latest--
    :: else -> break
    od
}

inline adopt(steps) {
    d_step { edition[me] + steps <= latest ->
        edition[me] = edition[me] + steps; printf("node %d goes on by %d editions\n", me, steps);
        if
        :: me == NAMER && steps > 1 ->
            when(vacancy == Removed && !NO_WAIT_AFTER_SKIP, set_vacancy(MayHold));
            when(is_named && !counts(HOLDER, edition[me]), reach(named_across_skip))
        :: else
        fi;
        drop_passed_editions();
        follow_roll(me)
    }
}

/* MajorityCx::confirm_by, where the open proposal has in fact been chosen. */
#define removes(n) (counts(n, edition[me]) && !counts(n, edition[me] + 1))
#define adds(n) (!counts(n, edition[me]) && counts(n, edition[me] + 1))
#define is_harmless (edition[me] < latest && (!removes(me) || NO_OPEN_REMOVAL) && \
    (me != NAMER || vacancy == Live || !adds(HOLDER) || NO_OPEN_RETURN))

inline confirm(age) {
    d_step { age < heard[me] && age >= outdated[edition[me] + is_harmless] ->
        heard[me] = age; printf("node %d gets a confirmation of the age %d\n", me, age);
        when(age < outdated[edition[me]], reach(open_proposal));
        follow_roll(me)
    }
}

inline begin_term() { heard[me] = TERM; confirmed[me] = TERM; left[me] = TERM }

proctype Node(byte me) {
    d_step {
        when(stage[me] == Joining, begin_term(); stage[me] = (LATE_ROLL -> Holding : Newcomer));
        printf("node %d has a roll\n", me)
    };
    do
    :: adopt(1) :: adopt(2) :: adopt(3)
    :: confirm(0) :: confirm(1) :: confirm(2)
    :: d_step { follow_roll(me) }
    :: d_step { RESTARTS ->
            begin_term(); enter(me, (NO_RESTART_WAIT -> Newcomer : Outside));
            when(me == NAMER, set_vacancy(Live));
            printf("node %d restarts\n", me)
        }
    :: d_step { me == NAMER -> set_vacancy((vacancy == Live -> MayHold : Live)); follow_roll(me) }
    od
}

/* A member is added only after it has answered with the edition that lacks it. */
#define may_have(set, n) (!has(set, n) || counts(n, latest) || NO_CANDIDATE || \
    edition[n] == latest && stage[n] != Joining)

inline choose(set) {
    d_step { latest < LAG && may_have(set, HOLDER) && may_have(set, NAMER) &&
            (has(set, NAMER) || NAMER_REMOVED) ->
        latest++; roll[latest] = set; printf("an edition with the set %d is chosen\n", set)
    }
}

inline tick() {
    for (place : 0 .. 2) { when(place < latest, grow(outdated[place], TERM)) };
    for (place : HOLDER .. NAMER) {
        grow(heard[place], TERM); grow(confirmed[place], TERM);
        when(left[place] > 0, left[place]--);
        when(stage[place] == Joining || stage[place] == Newcomer, grow(waited[place], TERM));
        when(stage[place] == Returning, grow(waited[place], 2 * TERM - 1))
    };
    when(vacancy == Removed, grow(vacant, 2 * TERM - 1));
    printf("tick\n")
}

init {
    atomic {
#include "settings.pml"
        roll[0] = only(NAMER) | (NEWCOMER -> 0 : only(HOLDER));
        stage[HOLDER] = (NEWCOMER || LATE_ROLL -> Joining : Holding); left[HOLDER] = TERM;
        stage[NAMER] = Holding; left[NAMER] = TERM;
        run Node(HOLDER); run Node(NAMER)
    };
    do
    :: choose(0) :: choose(1) :: choose(2) :: choose(3)
    :: d_step { tick() }
    od
}
