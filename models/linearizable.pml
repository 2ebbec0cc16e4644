/* Judges a history of one key while it happens, from calls and answers alone. It sees no stamps.
 *
 * At most one SET, one GET and one ordered command are open. It keeps all states in which a single
 * server could be: the value, whether the SET has taken effect, and what the command has seen.
 * Each such state holds the set of values that the GET may have seen, and all others hold 0.
 */

/* Values name their writers. Those below FirstCommand have a deadline if EXPIRES is set. */
#define Initial 0
#define FirstSet 1
#define FirstCommand 3
#define Nothing 6
#define Unseen 7
#define has_deadline(value) (EXPIRES && value < FirstCommand)

/* SET NX, SET XX (which also stands for INCR and PERSIST) and DEL. Each returns the old value. */
mtype = { Take, Change, Delete }
#define effect(old) (command == Delete -> Nothing : \
    ((old == Nothing) == (command == Take) -> command_value : old))

#define answer(old) (LONE_DELETES && command == Delete && old != Nothing -> Initial : old)

#define state(value, is_set, seen) (16 * (value) + 8 * (is_set) + (seen))
#define its_value (at / 16)
#define its_set (at / 8 % 2)
#define its_seen (at % 8)

byte possible[112];
mtype command;                 /* 0 if none is open */
byte command_value, set_value; /* likewise */
bit is_getting, set_repeats, is_due;
hidden byte linearizable, at, target, gained, has_grown, survivors;

#define allow(value, is_set, seen) target = state(value, is_set, seen); add_target()
inline add_target() {
    gained = possible[target] | only(target / 16) | (is_getting -> (possible[at]) : 0);
    has_grown = has_grown || gained != possible[target] && target <= at;
    possible[target] = gained
}

/* Lets the open requests take effect in every order. */
inline explore() {
    do
    :: has_grown = 0;
        for (at : 0 .. 111) {
            if
            :: possible[at] != 0 ->
                when(set_value && (!its_set || set_repeats), allow(set_value, 1, its_seen));
                when(command && its_seen == Unseen,
                    allow(effect(its_value), its_set, answer(its_value)));
                when(is_due && has_deadline(its_value), allow(Nothing, its_set, its_seen))
            :: else
            fi
        }
        if :: !has_grown -> break :: else fi
    od; skip
}

/* Keeps the states that fit an answer, and moves each to the state without that request. */
hidden byte kept[112];
inline retain(fits, successor) {
    survivors = 0;
    for (at : 0 .. 111) {
        if
        :: possible[at] != 0 && fits ->
            kept[successor] = kept[successor] | (is_getting -> (possible[at]) : only(its_value));
            survivors++
        :: else
        fi
    }
    for (at : 0 .. 111) { possible[at] = kept[at]; kept[at] = 0 }
    check(linearizable, survivors > 0)
}

inline set_returns() {
    printf("SET returns\n");
    set_value = 0; set_repeats = 0;
    retain(its_set, state(its_value, 0, its_seen))
}

inline get_returns(value) {
    printf("GET returns value %d\n", value);
    is_getting = 0;
    retain(has(possible[at], value), at)
}

inline command_returns(value) {
    printm(command); printf(" %d returns value %d\n", command_value, value);
    retain(its_seen == answer(value), state(its_value, its_set, Unseen));
    command = 0; command_value = 0
}
