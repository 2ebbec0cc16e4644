//! One row for each problem and each alarm. Among rows with one cause, the earlier gives the remedy.

use super::{Cause, Mentions, Row, Spread};
use crate::api::verdict::Level;

macro_rules! rows {
    ($($row:ident = $name:literal, $level:ident, $spread:ident, $cause:ident, $mentions:ident {
        title: $title:literal, $(details: $details:literal,)?
        cost: $cost:literal, remedy: $remedy:literal,
    })*) => {
        $(pub const $row: &Row = &Row {
            name: $name,
            level: Level::$level,
            spread: Spread::$spread,
            cause: Cause::$cause,
            mentions: Mentions::$mentions,
            title: $title,
            details: concat!($($details)?),
            cost: $cost,
            remedy: $remedy,
        };)*

        pub const ALL: &[&Row] = &[$($row),*];
    };
}

rows! {
    // Members that are down, and what follows from that.
    CUT_OFF = "cut_off", Critical, Passing, Outage, Nodes {
        title: "this agent may be isolated from its cluster",
        details: "Most members have become unresponsive, or `split_policy` has decided against \
            this agent's side of a network partition.",
        cost: "its clients see only the changes on this side of the network partition, and may get \
            old instances or errors",
        remedy: "check the network of this host, and compare `tidings members` on another one. If \
            the missing members are gone for good, or are back without their data directory or at \
            new addresses, run `tidings force-leave --failed`",
    }
    CONSENSUS_NO_QUORUM = "consensus_no_quorum", Critical, Announced, Outage, Nodes {
        title: "the Raft log has no quorum",
        cost: "locks, sessions, strong keys and changes of the ring fail",
        remedy: "start the voters that the alarm names, or repair the network. If they run, \
            `tidings consensus status` says what they lack. If a majority is lost for good, use \
            `tidings consensus recover`",
    }
    STORE_NO_QUORUM = "store_no_quorum", Critical, Announced, Outage, Nodes {
        title: "in the store, partitions have no quorum",
        cost: "reads and writes of their keys fail",
        remedy: "start those members, or run the command that `tidings status` names",
    }
    MEMBERS_FAILED = "members_failed", Warning, SeenByAll, Outage, Nodes {
        title: "several members have failed",
        details: "The problem also appears for a single member that has stopped without leaving, \
            unless that is an autoscaled host, which has enrolled or has the tag \
            `member-retention`. Autoscaled hosts count if a third of a group or a whole zone is \
            lost, and at least two hosts, until they are replaced or the losses are an hour old. \
            A host whose certificate had expired counts too.",
        cost: "lookups leave out the services of a failed member",
        remedy: "start them, or run `tidings force-leave --failed` if they are gone for good",
    }
    CONSENSUS_VOTER_SILENT = "consensus_voter_silent", Warning, Announced, Outage, Nodes {
        title: "not all voters of the Raft log work",
        cost: "the Raft log survives fewer failures",
        remedy: "start that voter, or replace it with `tidings consensus voters set`. If there is \
            a spare voter, `tidings force-leave` replaces it at once, and the leader does so after \
            `replace_failed_voter_after`",
    }
    STORE_COPIES_MISSING = "store_copies_missing", Warning, Announced, Outage, Nodes {
        title: "in the store, partitions have too few replicas",
        details: "A replica is down, wiped or under repair.",
        cost: "requests go on, but their keys survive fewer failures. If another replica has \
            restarted, a set or hash may stop growing at 512 KiB",
        remedy: "start those members, or run the command that `tidings status` names",
    }
    STORE_TOMBSTONES = "store_tombstones", Warning, Announced, Outage, Nodes {
        title: "tombstones are filling a disk of the store",
        details: "They stay because a member is absent or the ring is changing.",
        cost: "each deleted or expired key adds one, and additions fail once the disks are full",
        remedy: "run `tidings ring status`, which shows what their removal waits for",
    }
    SERVICE_UNAVAILABLE = "service_unavailable", Critical, SeenByAll, Outage, Nodes {
        title: "several services have no healthy instance",
        details: "The problem appears as soon as all instances of one service are critical. It \
            lasts until an instance passes, or the dead hosts are no longer listed. After you \
            have ended a service on purpose, run `tidings force-leave --failed`.",
        cost: "lookups find no instance",
        remedy: "run `tidings why --service NAME` to see the checks",
    }
    GATEWAY_IN_DOUBT = "gateway_in_doubt", Warning, Announced, Outage, Nodes {
        title: "this gateway may be isolated from members of its site",
        details: "It cannot determine whether they have died or are only behind a network \
            partition.",
        cost: "unless another gateway reaches them, other sites get old lists of their services",
        remedy: "check the network between this host and the failed members. If they are gone for \
            good, run `tidings force-leave --failed`",
    }
    GATEWAYS_LOST = "gateways_lost", Warning, SeenByAll, Outage, Nodes {
        title: "this agent reaches no gateway of its site",
        cost: "requests for other sites fail, and DNS and reads with `stale` get old answers",
        remedy: "start a gateway, or run `tidings status` on one that runs. To give up all other \
            sites, run `tidings sites remove NAME` there for each, once that gateway no longer \
            reaches them",
    }

    // Certificates.
    GATEWAY_OFF = "gateway_off", Warning, Announced, Expiry, Nodes {
        title: "this gateway is off, because its certificate had expired",
        details: "This is its certificate for the WAN pool.",
        cost: "requests between sites fail, unless another gateway of this site serves",
        remedy: "issue that certificate again, copy it to that host, and restart its agent",
    }
    CERTIFICATE_EXPIRED = "certificate_expired", Critical, Announced, Expiry, Nodes {
        title: "the certificate of this agent has expired",
        details: "This is the certificate with which it signs. With `signatures = \"warn\"`, the \
            problem is only a warning.",
        cost: "its peers refuse it, so its clients get old data or errors",
        remedy: "renew that certificate, and run `tidings reload`",
    }
    CERTIFICATE_EXPIRES = "certificate_expires", Warning, Announced, Expiry, Nodes {
        title: "the certificate of this agent expires soon",
        details: "The warning begins in the last quarter of the certificate's validity period, \
            but at most 30 days before it expires.",
        cost: "nothing fails until then; afterwards its peers refuse it",
        remedy: "if this host has enrolled, correct what `renewal_failing` reports; otherwise run \
            `tidings authority issue`, and copy the files to this host",
    }
    TLS_EXPIRED = "tls_expired", Critical, Announced, Expiry, Nodes {
        title: "the TLS certificate of this agent has expired",
        details: "The expiry of its CA has the same effect.",
        cost: "clients cannot connect with TLS",
        remedy: "renew that certificate, and run `tidings reload`",
    }
    TLS_EXPIRING = "tls_expiring", Warning, Announced, Expiry, Nodes {
        title: "the TLS certificate of this agent expires soon",
        details: "The warning begins in the last quarter of the certificate's validity period, \
            but at most 30 days before it expires. A certificate that expires together with its \
            CA always gets 30 days, because renewing the certificate alone would not extend it.",
        cost: "afterwards, clients cannot connect with TLS",
        remedy: "renew that certificate, and run `tidings reload`",
    }
    GATEWAY_CERTIFICATE = "gateway_certificate", Warning, Announced, Expiry, Nodes {
        title: "this gateway needs a new certificate for the WAN pool",
        cost: "without one, other gateways refuse it",
        remedy: "renew that certificate, and run `tidings reload`",
    }
    REVOKED = "revoked", Warning, SeenByAll, Revocation, Nodes {
        title: "a revoked host still has the keyring",
        cost: "if that node is refused, clients see neither its services nor its writes",
        remedy: "copy the authorities file to all hosts, and rotate the gossip encryption key. If \
            hosts enrol, replace their token first",
    }
    UNCERTIFIED = "uncertified", Warning, SeenByAll, Revocation, Nodes {
        title: "a node has no valid certificate",
        details: "The alarm is also raised if a member passes on something that an unknown CA \
            has signed.",
        cost: "if that node is refused, clients see neither its services nor its writes",
        remedy: "do what the alarm says if that node is to be a member; otherwise stop it. A \
            member that is alive with a valid certificate is not that node: leave it running",
    }
    CERTIFICATE_REFUSED = "certificate_refused", Warning, Announced, Own, Nodes {
        title: "a peer refuses the certificate of this agent",
        cost: "this agent may be unable to join its cluster",
        remedy: "issue a certificate from a CA that the cluster trusts, and compare the \
            authorities files and the clocks of the hosts",
    }
    REJECTED = "rejected", Critical, Announced, Own, Nodes {
        title: "a peer has sent something unsigned or forbidden",
        details: "A peer that only lacks a token under `acl_recheck` raises it too.",
        cost: "what that peer has sent has no effect",
        remedy: "examine the host that sent it, and revoke its certificate if it is compromised",
    }
    RENEWAL_FAILING = "renewal_failing", Warning, Announced, Own, Nodes {
        title: "this agent cannot renew its certificate or secrets",
        details: "The text of the problem gives the reason.",
        cost: "once it expires, the other members drop this agent and its services",
        remedy: "correct that; the agent keeps trying",
    }
    ISSUER_BLOCKED = "issuer_blocked", Warning, Announced, Own, Nodes {
        title: "this intermediate CA enrols no hosts",
        details: "The agent has `issuer_key` or `issuer_groups`, but cannot enrol hosts. The \
            text of the problem gives the reason.",
        cost: "new hosts wait unless another agent with an intermediate CA answers",
        remedy: "correct that, or remove `issuer_key`",
    }
    ENROL_TOKEN_EXPOSED = "enrol_token_exposed", Warning, Announced, Own, Nodes {
        title: "a revoked host still has an enrolment token",
        details: "A voter or a host of a group was revoked, and the enrolment tokens are not \
            replaced yet.",
        cost: "it can enrol under another name, and may fetch each new secret",
        remedy: "take all steps of `tidings setup rotate FOLDER enrol-token`, and then those of \
            `tidings setup rotate FOLDER all`",
    }
    MANY_REVOCATIONS = "many_revocations", Warning, SeenByAll, Own, Nodes {
        title: "the revocations are filling the authorities file",
        details: "They take half of the room in that file.",
        cost: "at the limit, no further host can be revoked",
        remedy: "run `tidings status` on that host, which says how to make room",
    }
    SIGNED_STATE_BEHIND = "signed_state_behind", Warning, Announced, Own, Nodes {
        title: "this agent cannot fetch signed changes",
        details: "For 20 s and ten probe periods, it has been unable to fetch a signed change, \
            or to compare with members that differ. If many agents name the same member as the \
            author of the change, check that host.",
        cost: "it may offer failed instances, and accept deleted tokens",
        remedy: "check its TCP connections to the gossip ports of the others",
    }
    WRITES_WAITING = "writes_waiting", Warning, Announced, Own, Nodes {
        title: "keys are written at this agent faster than they reach other members",
        details: "For 5 s, its writers have had to wait because no other member has their \
            earlier writes.",
        cost: "writes of keys wait, and fail with 429 after ten seconds",
        remedy: "write less there, raise `bytes_per_second` if it is set, or give that host a faster \
            link. If `tidings status` shows other members as full or unreachable, repair that first",
    }
    TLS_NOT_YET_VALID = "tls_not_yet_valid", Critical, Announced, Own, Nodes {
        title: "the TLS certificate of this agent is not valid yet",
        cost: "clients cannot connect with TLS, unless this host's clock is behind",
        remedy: "compare the clocks of this host and of the CA that issued the certificate. If \
            this host's clock is correct, replace `tls_cert_file` and `tls_key_file`, and run \
            `tidings reload`",
    }
    TLS_WITHOUT_NAMES = "tls_without_names", Warning, Announced, Own, Nodes {
        title: "the TLS certificate of this agent names no host",
        cost: "commands and most other clients refuse it",
        remedy: "issue it again with the names and addresses of the host in `subjectAltName`, and \
            run `tidings reload`",
    }
    TLS_INVALID = "tls_invalid", Warning, Announced, Own, Nodes {
        title: "the TLS certificate of this agent is invalid",
        details: "The verification of its chain fails because of its names, its purpose or its \
            signer.",
        cost: "clients that verify its whole chain refuse it",
        remedy: "renew that certificate, and run `tidings reload`",
    }

    // Settings and the host.
    RELOAD_REFUSED = "reload_refused", Warning, Announced, Reload, Nodes {
        title: "this agent has refused its last reload",
        cost: "it runs with its earlier files, and may be unable to start again",
        remedy: "correct the files on that host, and run `tidings reload` there",
    }
    TLS_FILES_REFUSED = "tls_files_refused", Warning, Announced, Reload, Nodes {
        title: "this agent has refused its new files for TLS",
        cost: "clients still get the old certificate, and a restart may fail",
        remedy: "correct the files, and run `tidings reload`",
    }
    RELOAD_STUCK = "reload_stuck", Warning, Announced, Own, Nodes {
        title: "a reload of this agent does not finish",
        details: "A reload, or the reading of a renewed certificate, has not ended after 10 s.",
        cost: "it takes no new settings, keys or certificates, and may be unable to start again",
        remedy: "look on that host for a mount that hangs, or for a pipe in place of a file",
    }
    RESTART_PENDING = "restart_pending", Warning, Announced, Own, Nodes {
        title: "changed settings await a restart",
        cost: "the agent uses the earlier value until it restarts, for whatever reason",
        remedy: "restart that agent after `tidings can-stop --wait`, or undo the change and \
            reload",
    }
    SETTINGS_DIFFER = "settings_differ", Warning, SeenByAll, Own, Nodes {
        title: "agents differ in a setting that they must share",
        details: "Live agents differ in `datacenter` or `split_policy`, or gateways in \
            `wan_access`. An agent whose `datacenter` differs from that of most members refuses \
            the HTTP and DNS requests that name its own.",
        cost: "agents give different answers",
        remedy: "give these agents the same value, and restart those that change",
    }
    DNS_PORT_TAKEN = "dns_port_taken", Warning, Announced, Own, Nodes {
        title: "this agent runs without DNS, because its port is taken",
        details: "An agent whose HTTP port is not 8500 does not report this, because it probably \
            runs beside another agent on the same host.",
        cost: "queries to that address get no answer, or that of another program",
        remedy: "free the port, or set `dns` to another address or to `off`, and restart",
    }
    DISK_FULL = "disk_full", Warning, Announced, Disk, Nodes {
        title: "the disk of the data directory is nearly full",
        details: "It has less than 16 MiB free.",
        cost: "writes fail at this agent if they need more space",
        remedy: "free space on that disk, or enlarge it",
    }
    STORE_FULL = "store_full", Critical, Announced, Disk, Nodes {
        title: "a disk of the store is nearly full",
        details: "Only its reserve is left. Reads, deletes and backups still work.",
        cost: "the keys of this member depend on their other replicas",
        remedy: "delete keys, enlarge the disk, or add a member",
    }
    DISK_FAILED = "disk_failed", Critical, Announced, Disk, Nodes {
        title: "the data directory refuses writes",
        cost: "writes of gossip keys fail at this agent",
        remedy: "free space on the disk. If the agent's log says that the directory was deleted or \
            replaced, restart the agent",
    }
    DISK_RECOVERED = "disk_recovered", Warning, Announced, Own, Nodes {
        title: "the data directory accepts writes again",
        cost: "writes have failed until now",
        remedy: "free space on the disk. If the agent's log says that the directory was deleted or \
            replaced, restart the agent",
    }
    MEMORY_LOW = "memory_low", Warning, Announced, Memory, Keys {
        title: "this agent is running out of memory",
        details: "The process uses 80 % of its memory, or its entries take 80 % of the memory \
            that is allowed for them.",
        cost: "at the limit it refuses additions, also those that other members accept",
        remedy: "find the writers with `tidings keyspace list`, and delete what you do not need, \
            or give the agent more memory",
    }
    NEARLY_FULL = "nearly_full", Warning, SeenByAll, Memory, Keys {
        title: "keys or services are close to a limit",
        details: "They take 80 % of the limit. The problem names the largest keyspace and its \
            busiest writers.",
        cost: "additions fail at the limit, but keys cannot take the room of services",
        remedy: "find the writers with `tidings keyspace list`, and delete what you do not need",
    }
    FULL = "full", Critical, Announced, Memory, Nodes {
        title: "keys or services have reached a limit",
        details: "Keyspaces, entries, writers, bytes or memory are at their limit. The alarm is \
            also raised if all HTTP connections have an open request, so that a new one ends the \
            oldest.",
        cost: "additions fail, and agents may give different answers",
        remedy: "delete what you do not need; `tidings keyspace list` shows sizes and writers. For \
            connections, give the agent more memory and open files",
    }
    TAGS_FULL = "tags_full", Warning, Announced, Own, Nodes {
        title: "the tags of this agent are too long",
        details: "They leave no room to announce a role, a port or a key.",
        cost: "the other members do not learn of that role, port or key",
        remedy: "shorten its tags, and restart it",
    }
    THREADS_REFUSED = "threads_refused", Warning, Announced, Own, Nodes {
        title: "the system refuses further threads to this agent",
        cost: "reloads, scripts, registrations and lookups of host names wait",
        remedy: "raise its limit of processes (TasksMax, pids.max or `ulimit -u`), or that of its \
            memory (`ulimit -d` or `-v`), because each thread needs a stack",
    }
    PAUSED = "paused", Warning, Passing, Own, Nodes {
        title: "the process of this agent was paused",
        details: "It did not run for over a probe period.",
        cost: "requests to this agent have waited for the length of the pause",
        remedy: "look for swapping, suspended machines, or a lack of CPU",
    }
    AUDIT_FAILED = "audit_failed", Warning, Announced, Own, Nodes {
        title: "the audit log of this agent fails",
        details: "The agent has lost lines in the last 45 s, or cannot open the file again.",
        cost: "requests are answered, but may leave no record",
        remedy: "free or repair the disk of `audit_log`, and check the permissions of its folder. \
            If the disk is too slow, turn off `audit_store_writes`",
    }
    WATCH_FAILED = "watch_failed", Warning, Announced, Own, Nodes {
        title: "a watch handler fails",
        cost: "what the handler maintains may be out of date",
        remedy: "correct that handler, which runs again by itself and at a reload. For a strong \
            key, run `tidings consensus status`",
    }

    // Tokens and policies.
    ACL_DEFAULTS_DIFFER = "acl_defaults_differ", Warning, SeenByAll, Own, Nodes {
        title: "some agents allow by default, while others deny",
        cost: "clients there need no token for whatever no rule forbids",
        remedy: "give all agents the same `acl_default_policy`, and restart those that change",
    }
    ACL_RECHECK_MISSING = "acl_recheck_missing", Critical, SeenByAll, Own, Nodes {
        title: "some voters or replicas do not check tokens again",
        details: "The problem is only a warning while no agent has `require`.",
        cost: "root on any member reaches strong keys or the store there without a token",
        remedy: "once all agents have `acl_recheck`, set it to `require` and `acl_default_policy` \
            to `deny` there, and restart one at a time. Upgrade an older agent first. If you want \
            no rechecks, remove the setting from all agents",
    }
    ACL_TOKENS_NOT_SENT = "acl_tokens_not_sent", Critical, SeenByAll, Own, Nodes {
        title: "some agents send no tokens to voters and replicas",
        details: "Voters or members of the store require tokens, but an agent has no \
            `acl_recheck`.",
        cost: "clients there cannot use strong keys, locks or the store",
        remedy: "set `acl_recheck = \"send\"` there, and restart",
    }
    ACL_NO_COPY = "acl_no_copy", Critical, Announced, Own, Nodes {
        title: "this agent has not received the tokens and policies",
        cost: "it accepts only the tokens in its token file",
        remedy: "let it reach a member of its cluster",
    }
    ACL_UNREADABLE = "acl_unreadable", Critical, Announced, Own, Nodes {
        title: "this agent cannot read some tokens, policies or roles",
        details: "They are corrupt, or come from a later release.",
        cost: "it refuses the tokens that depend on them",
        remedy: "upgrade this agent, or update or delete the records that its log names",
    }
    ACL_DUPLICATES = "acl_duplicates", Warning, SeenByAll, Own, Nodes {
        title: "some ACL records have the same name or secret",
        details: "Concurrent writes can cause this.",
        cost: "links by that name are refused, and only one of those tokens counts",
        remedy: "rename one of them, which `tidings acl policy list` or `role list` shows. Replace \
            such tokens, and delete them",
    }
    ACL_DELETE_LOST = "acl_delete_lost", Critical, Announced, Own, Keys {
        title: "a deleted token, policy or role is back",
        details: "This usually happens because the signer of the delete was revoked.",
        cost: "agents that have not seen it, or have restarted since, accept what was deleted",
        remedy: "repeat each delete with `--force`",
    }
    ACL_NEARLY_FULL = "acl_nearly_full", Warning, SeenByAll, Own, Nodes {
        title: "the ACL records are close to their limit",
        details: "They take 80 % of the limit.",
        cost: "at the limit, no token, policy or role can be created",
        remedy: "delete those that you do not need, and remove old tombstones with `tidings acl \
            prune`",
    }
    ACL_FULL = "acl_full", Critical, SeenByAll, Own, Nodes {
        title: "the ACL records have reached their limit",
        cost: "no token, policy or role can be created",
        remedy: "delete those that you do not need, and remove old tombstones with `tidings acl \
            prune`",
    }
    DNS_TOKEN_LOST = "dns_token_lost", Critical, Announced, Own, Nodes {
        title: "the token for DNS does not work",
        details: "The token in the line `dns` of `http_tokens` is deleted, expired or unknown.",
        cost: "DNS answers SERVFAIL",
        remedy: "put the secret of a token from `tidings acl token create` into that line, and run \
            `tidings reload`",
    }
    DEFAULT_TOKEN_LOST = "default_token_lost", Critical, Announced, Own, Nodes {
        title: "the default token does not work",
        details: "The token in the line `default` of `http_tokens` is deleted, expired or \
            unknown.",
        cost: "requests without a token are refused",
        remedy: "put the secret of a token from `tidings acl token create` into that line, and run \
            `tidings reload`",
    }
    AGENT_TOKEN_LOST = "agent_token_lost", Critical, Announced, Own, Nodes {
        title: "the agent's own token does not work",
        details: "The token in the line `agent` or `wan` of `http_tokens` is deleted, expired or \
            unknown.",
        cost: "watches, or with the line `wan` other sites, cannot read strong keys",
        remedy: "put the secret of a token from `tidings acl token create` into that line, and run \
            `tidings reload`",
    }

    // Joining and membership.
    NOT_READY = "not_ready", Critical, Passing, Own, Nodes {
        title: "this agent is not ready",
        details: "The agent has not joined yet, is leaving, or is refused.",
        cost: "its clients get errors or old data",
        remedy: "wait; if this lasts, read this agent's log",
    }
    NO_MAJORITY = "no_majority", Warning, SeenByAll, Own, Nodes {
        title: "too many members are missing for a majority",
        details: "The agent does not reach a majority of the members, and work that needs one is \
            overdue. Either it cannot sign changes of ACLs, or data that only a majority can \
            clean up, such as tombstones, has grown to over half of its limit.",
        cost: "work that needs a majority waits",
        remedy: "if they are gone for good, run `tidings force-leave --failed`",
    }
    NO_SEED = "no_seed", Warning, Announced, Own, Nodes {
        title: "no seed or known member answers",
        details: "No address of `join` leads to a member, or too many of the known members \
            refuse the agent's key or certificate.",
        cost: "this agent may be unable to join its cluster",
        remedy: "correct `join` and reload, or start the missing member. The first agent of a \
            cluster starts without `join`, or with its own address in it",
    }
    TOO_FEW_SEEDS = "too_few_seeds", Warning, Announced, Own, Nodes {
        title: "this agent waits for most of its seeds",
        cost: "this agent may be unable to join its cluster",
        remedy: "start them or repair the network. If they are gone for good, remove them from \
            `join` and reload",
    }
    JOIN_COMMAND_FAILED = "join_command_failed", Warning, Announced, Own, Nodes {
        title: "the command that finds the seeds has failed",
        cost: "this agent may be unable to join its cluster",
        remedy: "run the program as the agent's user, correct it, and run `tidings reload`",
    }
    ALONE = "alone", Warning, SeenByAll, Own, Nodes {
        title: "no known member answers, so this agent continues alone",
        cost: "clients of this agent may see only a part of the data",
        remedy: "if other members are running, check the network",
    }
    STARTED_ALONE = "started_alone", Warning, Announced, Own, Nodes {
        title: "this agent has begun a cluster without most of its seeds",
        cost: "clients of this agent may see only a part of the data",
        remedy: "nothing, if the cluster is new. Otherwise keep writers away from it until it \
            reaches the others, and remove `seed_majority = false`",
    }
    NAME_CONFLICT = "name_conflict", Warning, SeenByAll, Own, Nodes {
        title: "two live nodes have the same name",
        details: "The later one stays out until the earlier one is declared failed.",
        cost: "if that node is refused, clients see neither its services nor its writes",
        remedy: "rename one of them",
    }
    IDENTITY_TAKEN = "identity_taken", Warning, Announced, Own, Nodes {
        title: "another process may use the identity of this agent",
        details: "The agent therefore takes a new identity.",
        cost: "the agent joins again, so lookups may miss its services for a moment",
        remedy: "nothing, if the agent was restored from a copy, moved to another address after a \
            crash, or was removed with `force-leave --prune`; otherwise find the copy of the data \
            directory",
    }
    OLDER_RELEASE = "older_release", Warning, SeenByAll, Own, Nodes {
        title: "a node is too old to join",
        cost: "if that node is refused, clients see neither its services nor its writes",
        remedy: "upgrade that node",
    }
    STRANGER = "stranger", Warning, SeenByAll, Own, Nodes {
        title: "another cluster runs at a seed or a lost member's address",
        details: "That cluster has the same name and keys as this one.",
        cost: "if that node is refused, clients see neither its services nor its writes",
        remedy: "at a seed, correct `join`; at a lost member's address, `force-leave` that member. \
            To move this agent to that cluster, stop it and empty its data directory. To merge \
            the two with all their data, `tidings join` that address",
    }
    FLAPPING = "flapping", Warning, SeenByAll, Own, Nodes {
        title: "a member keeps failing and returning",
        details: "After each return, lookups prefer the instances of other members for a while.",
        cost: "updates to and from that member may be late",
        remedy: "check that host and its network",
    }
    INCARNATION_JUMP = "incarnation_jump", Warning, SeenByAll, Own, Nodes {
        title: "an implausible record of a member was refused",
        cost: "this agent may list that member with an old state",
        remedy: "look for a defective or foreign program",
    }
    FORGED_ACCUSATION = "forged_accusation", Warning, SeenByAll, Own, Nodes {
        title: "a packet has an accusation that this agent never made",
        details: "The sender of the packet may only have relayed it.",
        cost: "others may take a healthy member for failed",
        remedy: "find out who else can send to UDP port 7946",
    }

    // The network.
    FOREIGN_CLUSTER = "foreign_cluster", Warning, Announced, Own, Nodes {
        title: "packets of another cluster arrive",
        cost: "if that node is refused, clients see neither its services nor its writes",
        remedy: "check `--join` and `--cluster` there",
    }
    UNKNOWN_KEY = "unknown_key", Warning, Announced, Own, Nodes {
        title: "packets arrive without a key of this cluster",
        details: "They are in plaintext, or have another key or cluster name.",
        cost: "if that node is refused, clients see neither its services nor its writes",
        remedy: "give that host the keyring and the name of this cluster (`--keyring`, \
            `--cluster`), or stop what runs there",
    }
    NETWORK_REFUSED = "network_refused", Warning, Announced, Own, Nodes {
        title: "an address is outside the networks that gossip may use",
        cost: "if that node is refused, clients see neither its services nor its writes",
        remedy: "add its network to `gossip_allow` if it is a member; otherwise stop what runs \
            there",
    }
    BROKEN_PACKET = "broken_packet", Warning, Announced, Own, Nodes {
        title: "forged or corrupt packets arrive",
        details: "One address has sent ten of them in 30 s.",
        cost: "those packets are dropped, so updates from that address may be late",
        remedy: "look for a defective network card, or for the program that sends them",
    }
    UNPROVEN_CONNECTION = "unproven_connection", Warning, Announced, Own, Nodes {
        title: "somebody opens connections without a key",
        details: "One address has opened ten of them in 30 s.",
        cost: "they are closed, and cost this agent only time and open files",
        remedy: "stop the program that does that, or close TCP port 7946 for it",
    }
    FLOOD = "flood", Warning, SeenByAll, Own, Nodes {
        title: "an address sends more than a member may",
        cost: "updates to and from that member may be late",
        remedy: "look for a defective or foreign program there. A burst of thousands of writes \
            that are gossiped can also raise it for a healthy member; syncs then deliver what was \
            dropped",
    }
    UNREACHABLE_ADDRESS = "unreachable_address", Warning, SeenByAll, Own, Nodes {
        title: "a member never answers at the address that it advertises",
        cost: "updates to and from that member may be late",
        remedy: "set `advertise` on that member, or open the path to it",
    }
    DATAGRAMS_BLOCKED = "datagrams_blocked", Warning, Announced, Own, Nodes {
        title: "a member answers only over TCP",
        cost: "updates to and from that member may be late",
        remedy: "open UDP port 7946 in both directions. If it is open, that host is overloaded or \
            attacked and loses datagrams: look at its CPU, and at its `tidings anomalies`",
    }
    STREAMS_BLOCKED = "streams_blocked", Warning, Announced, Own, Nodes {
        title: "a member answers only over UDP",
        cost: "large values and repairs do not reach that member",
        remedy: "open TCP port 7946 in both directions",
    }
    STREAMS_RESTORED = "streams_restored", Warning, Announced, Own, Nodes {
        title: "a member answers over TCP again",
        cost: "it may lack large values until its next sync",
        remedy: "open TCP port 7946 in both directions",
    }
    TRANSFER_SLOW = "transfer_slow", Warning, Announced, Own, Nodes {
        title: "a transfer from a member has stalled",
        details: "A response began to arrive, but stalled for 10 s or fell below 1 KiB/s.",
        cost: "joins, large values and repairs over that link are late or fail",
        remedy: "give the link to that member more bandwidth, or repair its losses",
    }
    PACKET_LOSS = "packet_loss", Warning, SeenByAll, Own, Nodes {
        title: "many packets are lost",
        details: "Either one member loses most of its packets, so that lookups prefer other \
            instances, or this agent loses many with most members.",
        cost: "requests over that link may be slow or fail",
        remedy: "check the link, the network card and the load of the host that the alarm names. \
            If many agents name themselves, check the network between them",
    }
    LINK_CUT = "link_cut", Warning, Announced, Own, Nodes {
        title: "this agent reaches some members only through others",
        cost: "lookups give instances that clients on this side may be unable to reach",
        remedy: "repair the routes and firewalls between those hosts or zones, for UDP and TCP \
            port 7946",
    }

    // Keys, events and services.
    CLOCK_AHEAD = "clock_ahead", Warning, Announced, Own, Nodes {
        title: "the clock of a member is ahead of this agent's",
        details: "The timestamp of a write is ahead by more than `clock_bound`, or that of a \
            published version by over an hour.",
        cost: "the writes of that host may be late, or replace newer ones",
        remedy: "correct the clock of that host, or of this one; no restart is needed",
    }
    UNREADABLE = "unreadable", Warning, Announced, Own, Nodes {
        title: "the data directory has corrupt records",
        details: "The agent has skipped them, and gets them again from another member. Until \
            then, a backup at this agent is incomplete.",
        cost: "agents may give different answers for some keys",
        remedy: "check the disk. `tidings status --wait` succeeds once other members have supplied \
            these records. A lone agent has lost them: restore them from a backup",
    }
    STATE_FAULT = "state_fault", Warning, Announced, Own, Nodes {
        title: "two members have differed unexpectedly",
        details: "They repair their entries by themselves.",
        cost: "agents may give different answers for some keys",
        remedy: "report it: it is a bug or corrupt data",
    }
    TWO_VALUES = "two_values", Warning, Announced, Own, Keys {
        title: "two copies of one write differ",
        cost: "agents may give different answers for some keys",
        remedy: "look for a copied data directory, or a defective or foreign program",
    }
    BIT_ROT = "bit_rot", Warning, Announced, Own, Keys {
        title: "an entry has changed in memory",
        details: "The agent fetches it again.",
        cost: "agents may give different answers for some keys",
        remedy: "replace the memory of the host if it happens again",
    }
    BIT_ROT_MENDED = "bit_rot_mended", Warning, Announced, Own, Keys {
        title: "a corrupt entry was fetched again",
        cost: "clients may have read a wrong value until now",
        remedy: "replace the memory of the host if it happens again",
    }
    MERGE_HOOK = "merge_hook", Warning, Announced, Own, Keys {
        title: "the merge function of the program has failed",
        cost: "agents may give different answers for some keys",
        remedy: "correct the program",
    }
    POLICY_CONFLICT = "policy_conflict", Warning, SeenByAll, Own, Keys {
        title: "a keyspace was declared in two ways",
        cost: "agents may give different answers for some keys",
        remedy: "use the same settings on all nodes",
    }
    DIVERGED = "diverged", Warning, Announced, Own, Nodes {
        title: "the keys of this agent differ from those of its peers",
        details: "They have differed for 45 probe periods, and syncs do not help.",
        cost: "clients of this agent may read old values",
        remedy: "check that long TCP packets pass between the hosts: a tunnel with a wrong MTU \
            drops them. If they pass, look for other alarms here and on that member",
    }
    VALUE_OVERSIZED = "value_oversized", Warning, Announced, Own, Keys {
        title: "concurrent writes have made a value too large",
        details: "The value is a CRDT, which is kept whole.",
        cost: "writes that do not shrink it fail",
        remedy: "remove parts of that value, assign a shorter one, or delete the key. Then spread \
            such data over several keys",
    }
    EVENTS_MISSED = "events_missed", Warning, Announced, Own, Nodes {
        title: "this agent has missed user events",
        details: "They expired before they reached this agent, or their sender crashed and went \
            on without them.",
        cost: "handlers and watchers at this agent never get those events",
        remedy: "repeat what the events should have caused. To cover longer network partitions or \
            a slow agent, raise `events_per_origin` and `event_window` on all members",
    }
    MIRROR_FAILING = "mirror_failing", Critical, Announced, Own, Nodes {
        title: "this agent cannot read the Consul agent that it mirrors",
        details: "The agent has had no readable answer for 30 s, or for 90 s while Consul holds \
            its requests, or Consul has hidden a mirrored instance from it.",
        cost: "the mirrored instances that it cannot read are critical, and new ones are missing",
        remedy: "start the Consul agent and its servers, or correct the `mirror_consul` settings \
            and their token. If the migration is over, remove `mirror_consul`. After a change, run \
            `tidings reload`",
    }
    SERVICE_DEGRADED = "service_degraded", Warning, SeenByAll, Own, Nodes {
        title: "several services have a check that does not pass",
        details: "The problem appears as soon as a check does not pass at 5 % or more of the \
            instances of one service, outside maintenance. It does not fail `tidings setup \
            finish`.",
        cost: "lookups may find fewer instances",
        remedy: "run `tidings why --service NAME` to see the checks",
    }
    SERVICE_FIELD_UNKNOWN = "service_field_unknown", Warning, Announced, Own, Nodes {
        title: "a service file has a field that is not understood",
        cost: "the field has no effect, a reload fails, and its service is critical if it has no \
            check",
        remedy: "correct or remove each field that `tidings validate` names, and run `tidings \
            reload`",
    }
    EXTERNAL_CHECKS_UNATTENDED = "external_checks_unattended", Warning, SeenByAll, Own, Nodes {
        title: "no administrator is there to run the external checks",
        details: "With signatures, only administrators run the checks of external services.",
        cost: "they keep their last status, so a dead service can stay in lookups",
        remedy: "start or reconnect an agent that has the role administrator",
    }
    EXTERNAL_CHECK_REFUSED = "external_check_refused", Warning, SeenByAll, Own, Nodes {
        title: "some external checks are invalid, or have a forbidden target",
        cost: "they keep their registered status, so a dead service can stay in lookups",
        remedy: "see the reason with `tidings why SERVICE`, and register each check again with a \
            valid definition, and a target that is neither loopback nor link-local",
    }
    EXTERNAL_CHECKS_FULL = "external_checks_full", Warning, Announced, Own, Nodes {
        title: "an agent runs more external checks than it can publish",
        cost: "the status of some checks may not follow their results",
        remedy: "add agents that can run them, which with signatures are administrators, or \
            deregister checks",
    }
    EXTERNAL_CHECKER_ABSTAINS = "external_checker_abstains", Warning, Announced, Own, Nodes {
        title: "an agent lacks root certificates, files or memory for external checks",
        cost: "other checkers decide alone, and if none can probe, the status does not change",
        remedy: "install root certificates, raise the agent's limits of open files and memory, or \
            shorten the `Timeout` of the checks whose targets hang",
    }
    QUERY_DUPLICATE = "query_duplicate", Warning, SeenByAll, Own, Queries {
        title: "several prepared queries have the same name",
        cost: "only that with the lowest ID answers to the name",
        remedy: "list them with `GET /v1/query`, and remove all but one with `DELETE \
            /v1/query/ID`",
    }
    QUERY_UNREADABLE = "query_unreadable", Warning, SeenByAll, Own, Queries {
        title: "this agent cannot read some prepared queries",
        details: "They are corrupt, or come from a later release.",
        cost: "it does not find them",
        remedy: "upgrade this agent. If it is the newest, remove each with `DELETE /v1/query/ID`",
    }
    QUERY_TOKEN_LOST = "query_token_lost", Warning, SeenByAll, Own, Queries {
        title: "the token of some prepared queries does not work",
        details: "That token is deleted or has expired.",
        cost: "they fail",
        remedy: "give each another `Token` with `PUT /v1/query/ID`",
    }

    // The Raft log and the store.
    CONSENSUS_NOT_FOUNDED = "consensus_not_founded", Warning, Announced, Founding, Nodes {
        title: "there is no Raft log yet",
        cost: "locks, sessions, strong keys and changes of the ring fail",
        remedy: "run `tidings consensus init VOTER...`, or instead `tidings restore FOLDER` to \
            begin with a backup",
    }
    STORE_NO_LAYOUT = "store_no_layout", Warning, Announced, Founding, Nodes {
        title: "the store has no layout yet",
        cost: "all requests to the store fail",
        remedy: "start all of its members, and run `tidings ring commit`",
    }
    QUORUM_IN_ONE_ZONE = "quorum_in_one_zone", Warning, SeenByAll, Own, Nodes {
        title: "one zone holds a whole quorum",
        details: "Live members have three or more values of the tag `zone`, but one zone holds a \
            majority of at least three voters, or of the replicas of a partition. With only two \
            zones that is unavoidable, so only `tidings ring plan` mentions it then.",
        cost: "nothing fails yet, but what needs that quorum stops if this zone is lost",
        remedy: "spread the voters and the members of the store over three zones",
    }
    CONSENSUS_STUCK = "consensus_stuck", Critical, Announced, Own, Nodes {
        title: "the disks of the voters hang or were rolled back",
        cost: "locks and strong keys fail, or give wrong answers",
        remedy: "run `tidings consensus status`",
    }
    CONSENSUS_LOCKS_WITHHELD = "consensus_locks_withheld", Warning, Announced, Own, Nodes {
        title: "the Raft log was recovered a short time ago",
        cost: "no lock is granted",
        remedy: "wait, or run `tidings consensus allow-locks` if all former holders have stopped",
    }
    CONSENSUS_PREFIX_NOT_OPEN = "consensus_prefix_not_open", Warning, Announced, Own, Nodes {
        title: "a strong prefix is not open",
        cost: "its keys and locks fail, and so do backups",
        remedy: "run `tidings consensus prefix add PREFIX`, or correct the setting `strong`",
    }
    CONSENSUS_FEW_VOTERS = "consensus_few_voters", Warning, Announced, Own, Nodes {
        title: "the Raft log has fewer than three voters",
        details: "There are enough spare voters to make three.",
        cost: "nothing fails yet, but locks and strong keys stop if one voter fails",
        remedy: "run `tidings consensus voters set VOTER...`",
    }
    CONSENSUS_VOTER_REPLACED = "consensus_voter_replaced", Warning, Announced, Own, Nodes {
        title: "the leader has replaced a voter",
        details: "That voter was dead or wiped.",
        cost: "nothing fails, but there may be no spare voter for the next failure",
        remedy: "start another spare voter with `--voter`, or find out why the data directory was \
            lost",
    }
    CONSENSUS_VOTER_ROLLED_BACK = "consensus_voter_rolled_back", Warning, Announced, Own, Nodes {
        title: "the disk of a voter was rolled back",
        details: "The leader replaces it, unless only their keys differ.",
        cost: "the latest writes of strong keys may be lost",
        remedy: "run the command that `tidings consensus status` names, if any. Delete \
            `consensus.redb` of a restored voter only while a majority was not restored",
    }
    CONSENSUS_FOREIGN_LOG = "consensus_foreign_log", Critical, Announced, Own, Nodes {
        title: "the cluster has a second Raft log",
        details: "This node keeps its first one.",
        cost: "two clients may hold the same lock",
        remedy: "compare `tidings consensus status` on the agents, choose one Raft log, and start \
            the agents of the other with empty data directories",
    }
    CONSENSUS_STORAGE = "consensus_storage", Critical, Announced, Own, Nodes {
        title: "this voter cannot use its files",
        details: "It does not vote meanwhile.",
        cost: "the Raft log survives fewer failures",
        remedy: "free space or repair the disk; the agent tries again every 5 s. It sets corrupt \
            files aside by itself. If it does not vote again, run the command that `tidings \
            consensus status` names",
    }
    CONSENSUS_NEARLY_FULL = "consensus_nearly_full", Warning, Announced, Own, Nodes {
        title: "strong keys and sessions are close to their limit",
        details: "They use nine tenths of the limit, or three quarters of what a voter's memory \
            can hold.",
        cost: "additions of strong keys will fail at the limit",
        remedy: "delete strong keys that you do not need, or give the voters that report it \
            more memory; the limit of 256 MiB remains",
    }
    CONSENSUS_HIDDEN_KEY = "consensus_hidden_key", Warning, Announced, Own, Keys {
        title: "a strong prefix hides a gossip key",
        cost: "clients do not see that key",
        remedy: "upgrade that agent and give it `--strong`. Read and delete the key with `tidings \
            kv get` and `delete`, with `--gossip-only`",
    }
    STORE_NOT_MIGRATED = "store_not_migrated", Critical, SeenByAll, Own, Nodes {
        title: "the store waits for the upgrade of its ring",
        details: "The stored ring is not linearizable. The members migrate it with one commit of \
            the Raft log.",
        cost: "all requests to the store fail at this agent",
        remedy: "start most voters and most members of the store, which then upgrade it. If \
            that does not help, run `tidings consensus status`",
    }
    STORE_FEW_OWNERS = "store_few_owners", Warning, Announced, Own, Nodes {
        title: "the store has fewer members than its replication factor",
        cost: "nothing fails yet, but its keys survive fewer failures",
        remedy: "start more agents with `--store`, and run `tidings ring commit`",
    }
    STORE_DISK = "store_disk", Critical, Announced, Own, Nodes {
        title: "the store cannot use a disk",
        cost: "the keys of this member depend on their other replicas",
        remedy: "wait if the agent is checking or salvaging its files. Otherwise free space or \
            repair the disk; the agent tries again every second. If the agent's log says that \
            `store/` was deleted or replaced, put it back or restart that agent",
    }
    STORE_SLOW_DISK = "store_slow_disk", Warning, Announced, Own, Nodes {
        title: "the disk of this member of the store is slow",
        details: "Its commits have been far slower than those of the other members for 6 s.",
        cost: "requests avoid that member, but become slow too if another replica fails",
        remedy: "stop what else uses that disk, raise its limit of operations, or replace it",
    }
    STORE_DAMAGED = "store_damaged", Warning, Announced, Own, Nodes {
        title: "files of the store were corrupt",
        details: "This member counts in quorums again once it has copied its partitions.",
        cost: "the keys of this member depend on their other replicas",
        remedy: "nothing unless `tidings ring status` names a command; replace the disk if it \
            happens again",
    }
    STORE_OUTDATED = "store_outdated", Warning, Announced, Own, Nodes {
        title: "this member of the store has missed deletes",
        details: "It copies its partitions again.",
        cost: "the keys of this member depend on their other replicas",
        remedy: "nothing after a restore or a return to the ring; otherwise find out why the disk \
            was rolled back",
    }
    STORE_WAITING = "store_waiting", Warning, Announced, Own, Nodes {
        title: "this member of the store waits for writes that it has lost",
        details: "Too few replicas can supply them again.",
        cost: "the keys of this member depend on their other replicas",
        remedy: "start the members with the other replicas, or run the command that `tidings ring \
            status` names",
    }
    STORE_DELETES_LOST = "store_deletes_lost", Critical, Announced, Own, Nodes {
        title: "the store may have lost recent writes and deletes",
        details: "This follows a rollback of all replicas, or a forced repair.",
        cost: "clients may read old values and deleted keys",
        remedy: "repeat the writes and deletes that matter, such as revoked sessions",
    }
    STORE_CONFLICTS = "store_conflicts", Warning, Announced, Own, Nodes {
        title: "older records may have replaced writes in the store",
        details: "Those writes were acknowledged, and the replicas keep both values.",
        cost: "clients may read older values of those keys",
        remedy: "run `tidings store conflicts` at this agent, and choose the values with --keep",
    }
    STORE_OVERSIZED = "store_oversized", Warning, Announced, Own, Nodes {
        title: "a set or hash is too large to merge",
        details: "Concurrent additions can cause this.",
        cost: "its replicas differ, and a change of the ring may wait for it",
        remedy: "delete or replace the key that the log of that agent names",
    }
    STORE_CLOCK = "store_clock", Warning, Announced, Own, Nodes {
        title: "the clock skew is too large for the store",
        details: "The skew is over 5 s. Keys expire at the wrong time if most of their replicas \
            have skewed clocks.",
        cost: "keys may expire at the wrong time",
        remedy: "set that clock, and run NTP on the host",
    }
    STORE_FOREIGN_RING = "store_foreign_ring", Warning, Announced, Own, Nodes {
        title: "the cluster has a second ring",
        details: "This node keeps its own.",
        cost: "agents that follow different rings have different keys",
        remedy: "if the files belong to another cluster, stop the agent and move `store/` away",
    }
    REDIS_REFUSED = "redis_refused", Warning, Announced, Own, Nodes {
        title: "the Redis port has refused a command",
        details: "The port lacks that command, or the command exceeds a limit.",
        cost: "the client has got an error, which its framework may hide",
        remedy: "after CROSSSLOT, give the library a key prefix in braces, or use a pipeline \
            without MULTI. Over a limit, store or ask for less at once. Otherwise \
            do without that command, or use a Redis server",
    }
    LARGE_SORTED_SET = "large_sorted_set", Warning, Announced, Own, Nodes {
        title: "a sorted set is near its size limit",
        details: "It is above 80 % of that limit. The leader of the key's partition raises this \
            alarm.",
        cost: "it will refuse new members, and frameworks may hide that error",
        remedy: "remove members from the key that the agent's log names. For Laravel's cache tags, \
            run `cache:prune-stale-tags`, or use a Redis server",
    }
    SORTED_SET_FULL = "sorted_set_full", Warning, Announced, Own, Nodes {
        title: "a sorted set has refused members at its size limit",
        details: "The leader of the key's partition raises this alarm.",
        cost: "Laravel ignores that error, and then serves entries of a tag that it has flushed",
        remedy: "remove members from the key that the agent's log names, and repeat the refused \
            writes. If it is a cache tag of Laravel, flush the whole cache",
    }
    PUBSUB_LOST = "pubsub_lost", Warning, Announced, Own, Nodes {
        title: "published messages have not reached another agent",
        cost: "missed messages are not sent again",
        remedy: "check that agent and its network. If it is gone for good, run `tidings \
            force-leave NAME`",
    }
    PUBSUB_SLOW_SUBSCRIBER = "pubsub_slow_subscriber", Warning, Announced, Own, Nodes {
        title: "a slow subscriber was disconnected",
        cost: "missed messages are not sent again",
        remedy: "let the client that the agent's log names read faster, or publish less",
    }

    // Other sites.
    SITE_NEVER_REACHED = "site_never_reached", Warning, Announced, Pool, Nodes {
        title: "this gateway has never reached another site",
        cost: "requests for other sites fail, and DNS denies their names",
        remedy: "start the gateways of the other site, check the addresses in `wan_join`, and open \
            their port (7947 by default) for UDP and TCP",
    }
    GATEWAY_NOT_SERVING = "gateway_not_serving", Warning, Announced, Pool, Nodes {
        title: "this gateway does not serve",
        details: "It has not joined its site or the WAN pool.",
        cost: "requests between sites fail, unless another gateway of this site serves",
        remedy: "check `wan_join`, `wan_keyring`, `wan_certificate` and the network path to the \
            other members. If it is no longer in the WAN pool, restart it",
    }
    SITE_UNREACHABLE = "site_unreachable", Warning, Announced, Site, Nodes {
        title: "another site does not answer",
        details: "Gateways detect this even while no client reads from that site.",
        cost: "requests for it fail, and DNS and reads with `stale` get old answers",
        remedy: "run `tidings sites`, and check those gateways and the network path to them. If a \
            site is gone for good, run `tidings sites remove NAME` on a gateway",
    }
    KEPT_PREFIX_BEHIND = "kept_prefix_behind", Warning, Announced, Site, Keys {
        title: "a kept prefix of another site is not up to date",
        details: "The local copy of a prefix in `wan_keep` does not receive the changes of its \
            site, or cannot be written to disk.",
        cost: "during a network partition, reads of it may get old keys or none",
        remedy: "if its site is unreachable, run `tidings sites`. Otherwise check that site's \
            `wan_access` and its policy `wan-access`, and the disk of this gateway",
    }
    SITE_CONFLICT = "site_conflict", Critical, Announced, Own, Nodes {
        title: "the name of a site is in conflict",
        details: "Another cluster holds the name of this site. The problem is only a warning on \
            other gateways, and on an agent whose `datacenter` differs from that of its \
            gateways.",
        cost: "other sites send this cluster no requests",
        remedy: "give each cluster its own `datacenter`, and all its agents the same",
    }
    SITE_COPY_TOO_LARGE = "site_copy_too_large", Warning, Announced, Own, Nodes {
        title: "a copy of another site exceeds a limit",
        cost: "requests for it fail, and DNS and reads with `stale` get old answers",
        remedy: "split that service or prefix, or read fewer of them through this agent",
    }
    GATEWAY_BUSY = "gateway_busy", Warning, Announced, Own, Nodes {
        title: "too many requests of other sites wait at this gateway",
        cost: "further requests get 503",
        remedy: "add a gateway, or let the other sites keep the keys that they watch with \
            `wan_keep`",
    }
    WAN_POLICY_MISSING = "wan_policy_missing", Warning, Announced, Own, Nodes {
        title: "this site has no policy for other sites",
        details: "ACLs deny by default, and there is no policy `wan-access`.",
        cost: "other sites find none of its services, and prepared queries skip it",
        remedy: "run `tidings acl policy create wan-access --rules FILE`, with read on the nodes \
            and services that other sites may see. Without rules, it keeps them out on purpose",
    }
    WAN_POLICY_UNKNOWN = "wan_policy_unknown", Warning, Announced, Own, Nodes {
        title: "this gateway cannot determine what other sites may do",
        details: "It cannot read the policy `wan-access`, or there are two of that name.",
        cost: "it refuses the requests of other sites",
        remedy: "make sure that `tidings acl policy list` shows one policy of that name, and that \
            this agent can read all policies",
    }
}
