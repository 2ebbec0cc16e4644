/* An edition of the roll has one successor, and a count proves that the caller has missed none
 * (rules E1 to E6 of majorities.md).
 *
 * A call reaches each member at any later time, or never. A caller answers like any other member,
 * so it is not tied to a node here. A restart changes nothing while votes are on disk.
 */
#include "common.pml"

hidden byte BALLOTS, COUNTS; /* at most 3 ballots, and one count */
hidden byte FIRST;           /* the members of the first edition, as a set */
hidden byte SINGLE_CHANGES;  /* an edition adds or removes only one member */
hidden byte FORCE_LEAVE;     /* the count leaves out member 2, which answers no more */

hidden byte NO_PROMISE, NO_REPEAT, NO_DURABLE_VOTE, NO_UNIQUE_BALLOT, NO_LOWEST_ID, NO_SAME_EDITION;
hidden byte NO_PENDING, NO_HIGHEST, NO_SUCCESSOR;

hidden byte unique;    /* an edition has one successor */
hidden byte confirmed; /* a count has missed no edition, except for the proposal that it has seen */

#define LAST 2
byte roll[LAST + 1], latest;
byte edition[3], promised[3], accepted[3], proposal[3];

#define size(set) (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1))
#define has_lowest(set, all) (((set) & (all) & -(all)) != 0 || NO_LOWEST_ID)
#define is_majority(set, all) (2 * size((set) & (all)) + has_lowest(set, all) > size(all))

#define may_answer(n) (!has(heard, n) && (edition[n] == own || NO_SAME_EDITION))
#define may_vote(n) (may_answer(n) && has(roll[own], n) && (promised[n] <= ballot || NO_PROMISE))
#define may_propose(set) (set != roll[own] && (!SINGLE_CHANGES || size(set ^ roll[own]) == 1))

inline choose_edition() { if :: own = 0 :: latest > 0 -> own = 1 fi }

inline forget_votes(n) { promised[n] = 0; accepted[n] = 0; proposal[n] = 0 }

inline hear(n, keeps_first) {
    heard = heard | only(n);
    when(accepted[n] > highest && !(keeps_first && highest),
        highest = accepted[n]; pending = proposal[n])
}

inline promise(n) {
    d_step { may_vote(n) ->
        printf("%d promises ballot %d in edition %d\n", n, ballot, own);
        raise(promised[n], ballot);
        hear(n, false)
    }
}

inline vote(n) {
    atomic { may_vote(n) ->
        printf("%d accepts the set %d with ballot %d in edition %d\n", n, pending, ballot, own);
        raise(promised[n], ballot); accepted[n] = ballot; proposal[n] = pending;
        heard = heard | only(n);
        if
        :: is_majority(heard, roll[own]) ->
            check(unique, !roll[own + 1] || roll[own + 1] == pending);
            roll[own + 1] = pending; raise(latest, own + 1);
            when(latest == LAST && !(roll[0] & roll[1]), reach(new_voters));
            when(latest == LAST, reach(completion))
        :: else
        fi
    }
}

proctype Change(byte ballot) {
    byte own, heard, highest, pending;
    atomic { choose_edition() };
    do
    :: promise(0) :: promise(1) :: promise(2)
    :: atomic { is_majority(heard, roll[own]) ->
            if
            :: pending && !NO_REPEAT -> reach(repeated_proposal)
            :: else ->
                if
                :: may_propose(1) -> pending = 1 :: may_propose(2) -> pending = 2
                :: may_propose(3) -> pending = 3 :: may_propose(4) -> pending = 4
                :: may_propose(5) -> pending = 5 :: may_propose(6) -> pending = 6
                :: may_propose(7) -> pending = 7
                fi
            fi;
            heard = 0; highest = 0;
            break
        }
    od;
    do :: vote(0) :: vote(1) :: vote(2) od
}

inline answer(n) {
    atomic { may_answer(n) && !(FORCE_LEAVE && n == 2) ->
        printf("%d answers the count\n", n);
        hear(n, NO_HIGHEST);
        if
        :: is_majority(heard, roll[own] & (FORCE_LEAVE -> 3 : 7)) ->
            if
            :: !pending || NO_PENDING -> check(confirmed, before == own); reach(plain_count)
            :: pending && (is_majority(heard, pending) || NO_SUCCESSOR) ->
                check(confirmed, before == own || before == own + 1 && roll[before] == pending);
                when(before > own, reach(count_after_choice))
            :: else
            fi
        :: else
        fi
    }
}

/* This also stands for the promises of a change, which confirm by the same rule. */
proctype Count() {
    byte own, before, heard, highest, pending;
    atomic { choose_edition(); before = latest; printf("a count begins in edition %d\n", own) };
    do :: answer(0) :: answer(1) :: answer(2) od
}

inline adopt(n, later) {
    d_step { edition[n] < later && later <= latest ->
        edition[n] = later; forget_votes(n); printf("%d takes edition %d\n", n, later)
    }
}

proctype Member(byte me) {
    do
    :: adopt(me, 1) :: adopt(me, 2)
    :: d_step { NO_DURABLE_VOTE -> forget_votes(me); printf("%d restarts\n", me) }
    od
}

init {
    atomic {
#include "settings.pml"
        roll[0] = FIRST;
        run Member(0); run Member(1); run Member(2);
        run Change(1); run Change(2 - NO_UNIQUE_BALLOT);
        when(BALLOTS > 2, run Change(3));
        when(COUNTS, run Count())
    }
}
