//! What to do about each alarm, in the words of docs/reference/alarms.md.

/// Empty for a name that no alarm has.
pub fn remedy(alarm: &str) -> &'static str {
    match alarm {
        "name_conflict" => "rename one of them",
        "identity_taken" => {
            "nothing, if the agent moved to another address after a crash, or was removed with \
             `force-leave --prune`; otherwise find the copy of the data directory"
        }
        "unreadable" => {
            "check the disk. A lone agent has lost these records: restore them from a backup"
        }
        "older_release" => "upgrade that node",
        "clock_ahead" => "correct the clock of that host, or of this one; no restart is needed",
        "paused" => "look for swapping, suspended machines, or a lack of CPU",
        "state_fault" => "report it: it is a bug or damaged data",
        "disk_failed" | "disk_recovered" => {
            "free space on the disk. If the agent's log says that the directory was deleted or \
             replaced, restart the agent"
        }
        "full" => "delete what you do not need; `tidings keyspace list` shows sizes and writers",
        "two_values" => "look for a copied data directory, or a defective or foreign program",
        "policy_conflict" => "use the same settings on all nodes",
        "bit_rot" | "bit_rot_mended" => "replace the memory of the host if it happens again",
        "join_command_failed" => {
            "run the program as the agent's user, correct it, and run `tidings reload`"
        }
        "watch_failed" => {
            "correct that handler and reload. For a strong key, run `tidings consensus status`"
        }
        "merge_hook" => "correct the program",
        _ => of_network(alarm),
    }
}

fn of_network(alarm: &str) -> &'static str {
    match alarm {
        "incarnation_jump" => "look for a defective or foreign program",
        "forged_accusation" => "find out who else can send to UDP port 7946",
        "no_seed" => {
            "correct `join` and reload, or start the missing member. The first agent of a \
             cluster starts without `join`, or with its own address in it"
        }
        "started_alone" => {
            "nothing, if the cluster is new. Otherwise keep writers away from it until it \
             reaches the others, and set `seed_majority`"
        }
        "too_few_seeds" => {
            "start them or repair the network. If they are gone for good, remove them from \
             `join` and reload"
        }
        "unreachable_address" => "set `advertise` on that member, or open the path to it",
        "stranger" => {
            "give each cluster its own `cluster`, and `force-leave` the lost member. If the two \
             should be one cluster, `tidings join` that address"
        }
        "datagrams_blocked" => {
            "open UDP port 7946 in both directions. If it is open, that host is overloaded or \
             attacked and loses datagrams: look at its CPU, and at its `tidings anomalies`"
        }
        "streams_blocked" | "streams_restored" => "open TCP port 7946 in both directions",
        "flood" => {
            "look for a defective or foreign program there. A burst of thousands of writes that \
             are [gossiped](../operating/tuning.md#the-tree-or-gossip) can also raise it for a \
             healthy member; syncs then deliver what was dropped"
        }
        "foreign_cluster" => "check `--join` and `--cluster` there",
        "unknown_key" => {
            "give that host the keyring and the name of this cluster (`--keyring`, `--cluster`), \
             or stop what runs there"
        }
        "broken_packet" => "look for a defective network card, or for the program that sends them",
        "unproven_connection" => "stop the program that does that, or close TCP port 7946 for it",
        "events_missed" => {
            "repeat what the events should have caused. To cover longer cuts or a slow agent, \
             raise `events_per_origin` and `event_window` on all members"
        }
        "diverged" => {
            "check that long TCP packets pass between the hosts: a tunnel with a wrong MTU drops \
             them. If they pass, look for other alarms here and on that member"
        }
        "value_oversized" => {
            "remove parts of that value, assign a shorter one, or delete the key. Then spread such \
             data over several keys"
        }
        "transfer_slow" => "give the link to that member more bandwidth, or repair its losses",
        "packet_loss" => {
            "check the link, the network card and the load of the host that the alarm names. If \
             many agents name themselves, check the network between them"
        }
        "link_cut" => {
            "repair the routes and firewalls between those hosts or zones, for UDP and TCP port \
             7946"
        }
        "flapping" => "check that host and its network",
        "alone" => "if other members are running, check the network",
        _ => of_consensus(alarm),
    }
}

fn of_consensus(alarm: &str) -> &'static str {
    match alarm {
        "consensus_no_quorum" => {
            "start the voters that the alarm names, or repair the network. If they run, `tidings \
             consensus status` says what they lack. If a majority is lost for good, use `tidings \
             consensus recover`"
        }
        "consensus_voter_silent" => {
            "start it, or replace it with `tidings consensus voters set`. If there is a spare, \
             `tidings force-leave` does that at once, and the leader after \
             `replace_failed_voter_after`"
        }
        "consensus_voter_replaced" => {
            "start another spare with `--voter`, or find out why the data directory was lost"
        }
        "consensus_voter_rolled_back" => {
            "run the command that `tidings consensus status` names, if any. Delete \
             `consensus.redb` of a restored voter only while a majority was not restored"
        }
        "consensus_foreign_log" => {
            "compare `tidings consensus status` on the agents, choose one Raft log, and start the \
             agents of the other with empty data directories"
        }
        "consensus_storage" => {
            "free space or repair the disk; the agent tries again every 5 s. It sets damaged \
             files aside by itself. If it does not vote again, run the command that `tidings \
             consensus status` names"
        }
        "consensus_nearly_full" => "delete strong keys that you do not need",
        "consensus_hidden_key" => {
            "upgrade that agent and give it `--strong`. Read and delete the key with `tidings kv \
             get` and `delete`, with `--gossip-only`"
        }
        _ => store_remedy(alarm),
    }
}

fn store_remedy(alarm: &str) -> &'static str {
    match alarm {
        "store_disk" => {
            "free space or repair the disk; the agent tries again every second. If the agent's \
             log says that `store/` was deleted or replaced, put it back or restart that agent"
        }
        "store_damaged" => {
            "nothing unless `tidings ring status` names a command; replace the disk if it happens \
             again"
        }
        "store_full" => "delete keys, enlarge the disk, or add a member",
        "store_waiting" => {
            "start those owners, or run the command that `tidings ring status` names"
        }
        "store_conflicts" => {
            "run `tidings store conflicts` at this agent, and choose the values with --keep"
        }
        "store_deletes_lost" => {
            "repeat the writes and deletes that matter, such as revoked sessions"
        }
        "store_no_quorum" | "store_copies_missing" => {
            "start those members, or run the command that `tidings status` names"
        }
        "redis_refused" => {
            "after CROSSSLOT, give the library a key prefix in braces. Over a limit, store or \
             ask for less at once. For sorted sets or ordering, run `tidings ring commit \
             --linearizable`. Otherwise do without that command, or use a Redis server"
        }
        "pubsub_lost" => {
            "check that agent and its network. If it is gone for good, run \
             `tidings force-leave NAME`"
        }
        "pubsub_slow_subscriber" => {
            "let the client that the agent's log names read faster, or publish less"
        }
        "store_clock" => "set that clock, and run NTP on the host",
        "store_outdated" => {
            "nothing after a restore or a return to the ring; otherwise find out why the disk \
             went back"
        }
        "store_foreign_ring" => {
            "if the files belong to another cluster, stop the agent and move `store/` away"
        }
        _ => of_signatures(alarm),
    }
}

fn of_signatures(alarm: &str) -> &'static str {
    match alarm {
        "uncertified" => "do what the alarm says if that node is to be a member; otherwise stop it",
        "certificate_refused" => {
            "issue a certificate from an authority that the cluster trusts, and compare the \
             files of authorities and the clocks"
        }
        "certificate_expires" => {
            "if this host has enrolled, correct what `renewal_failing` reports; otherwise \
             run `tidings setup renew FOLDER`, or without such a folder `tidings authority issue`, \
             and copy the files to this host"
        }
        "revoked" => {
            "copy the file of authorities to all hosts, and change the key of the keyring, as \
             `tidings setup rotate FOLDER keyring` does"
        }
        "rejected" => {
            "examine the host that sent it, and revoke its certificate if it is compromised"
        }
        "network_refused" => {
            "add its network to `gossip_allow` if it is a member; otherwise stop what runs \
             there"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tidings::watch::Alarm;

    use super::*;

    #[test]
    fn every_alarm_has_the_remedy_of_the_reference() {
        let page = include_str!("../../../../docs/reference/alarms.md");
        let mut documented = BTreeMap::new();
        let (_, page) = page.split_once("\n| alarm |").unwrap();
        for row in page.lines().filter_map(|line| line.strip_prefix("| `")?.strip_suffix(" |")) {
            let cells: Vec<&str> = row.split(" | ").collect();
            documented.extend(cells[0].split(", ").map(|name| (name.trim_matches('`'), cells[2])));
        }
        assert_eq!(BTreeMap::from(Alarm::NAMES.map(|name| (name, remedy(name)))), documented);
    }
}
