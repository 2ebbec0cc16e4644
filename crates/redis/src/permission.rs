//! What a user needs for each command. The categories and the rights to keys are those of Valkey.

use std::ops::{BitAnd, BitOr, Not};

/// A command or subcommand that the rules of a user can allow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Permission(usize);

/// Each bit stands for one permission.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Permissions([u128; 2]);

/// What a pattern allows, or what a command needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct KeyRights {
    pub(super) reads: bool,
    pub(super) writes: bool,
}

/// For a command that shows no value, any pattern that matches is enough.
const ANY: KeyRights = KeyRights { reads: false, writes: false };
pub(super) const READ: KeyRights = KeyRights { reads: true, writes: false };
pub(super) const WRITE: KeyRights = KeyRights { reads: false, writes: true };
pub(super) const BOTH: KeyRights = KeyRights { reads: true, writes: true };

/// The name, the categories, and the rights to each key. `Spec::authorize` asks more for some keys.
const ROWS: &[(&str, &str, KeyRights)] = &[
    ("get", "read string fast", READ),
    ("mget", "read string fast", READ),
    ("set", "write string slow", WRITE),
    ("setex", "write string slow", WRITE),
    ("psetex", "write string slow", WRITE),
    ("mset", "write string slow", WRITE),
    ("getex", "write string fast", BOTH),
    ("incr", "write string fast", BOTH),
    ("decr", "write string fast", BOTH),
    ("incrby", "write string fast", BOTH),
    ("decrby", "write string fast", BOTH),
    ("del", "write keyspace slow", WRITE),
    ("unlink", "write keyspace fast", WRITE),
    ("expire", "write keyspace fast", WRITE),
    ("pexpire", "write keyspace fast", WRITE),
    ("expireat", "write keyspace fast", WRITE),
    ("pexpireat", "write keyspace fast", WRITE),
    ("persist", "write keyspace fast", WRITE),
    ("ttl", "read keyspace fast", READ),
    ("pttl", "read keyspace fast", READ),
    ("exists", "read keyspace fast", ANY),
    ("type", "read keyspace fast", ANY),
    ("dbsize", "read keyspace fast", ANY),
    ("scan", "read keyspace slow", READ),
    ("sadd", "write set fast", WRITE),
    ("srem", "write set fast", WRITE),
    ("smembers", "read set slow", READ),
    ("sismember", "read set fast", ANY),
    ("scard", "read set fast", ANY),
    ("hset", "write hash fast", WRITE),
    ("hmset", "write hash fast", WRITE),
    ("hdel", "write hash fast", WRITE),
    ("hget", "read hash fast", READ),
    ("hmget", "read hash fast", READ),
    ("hgetall", "read hash slow", READ),
    ("hexists", "read hash fast", ANY),
    ("hlen", "read hash fast", ANY),
    ("strlen", "read string fast", ANY),
    ("getrange", "read string slow", READ),
    ("substr", "read string slow", READ),
    ("smismember", "read set fast", READ),
    ("srandmember", "read set slow", READ),
    ("sscan", "read set slow", READ),
    ("sunion", "read set slow", READ),
    ("sinter", "read set slow", READ),
    ("sdiff", "read set slow", READ),
    ("sintercard", "read set slow", READ),
    ("hkeys", "read hash slow", READ),
    ("hvals", "read hash slow", READ),
    ("hstrlen", "read hash fast", ANY),
    ("hrandfield", "read hash slow", READ),
    ("hscan", "read hash slow", READ),
    ("keys", "read keyspace dangerous slow", READ),
    ("flushdb", "write keyspace dangerous slow", WRITE),
    ("flushall", "write keyspace dangerous slow", WRITE),
    ("setnx", "write string fast", WRITE),
    ("append", "write string fast", WRITE),
    ("setrange", "write string slow", WRITE),
    ("msetnx", "write string slow", WRITE),
    ("getset", "write string fast", BOTH),
    ("getdel", "write string fast", BOTH),
    ("delifeq", "write string fast", BOTH),
    ("incrbyfloat", "write string fast", BOTH),
    ("hsetnx", "write hash fast", WRITE),
    ("hincrby", "write hash fast", BOTH),
    ("hincrbyfloat", "write hash fast", BOTH),
    ("spop", "write set fast", BOTH),
    ("smove", "write set fast", WRITE),
    ("sunionstore", "write set slow", ANY),
    ("sinterstore", "write set slow", ANY),
    ("sdiffstore", "write set slow", ANY),
    ("rename", "write keyspace slow", WRITE),
    ("renamenx", "write keyspace fast", WRITE),
    ("copy", "write keyspace slow", ANY),
    ("zadd", "write sortedset fast", WRITE),
    ("zincrby", "write sortedset fast", BOTH),
    ("zrem", "write sortedset fast", WRITE),
    ("zcard", "read sortedset fast", ANY),
    ("zscore", "read sortedset fast", READ),
    ("zmscore", "read sortedset fast", READ),
    ("zcount", "read sortedset fast", READ),
    ("zlexcount", "read sortedset fast", READ),
    ("zrange", "read sortedset slow", READ),
    ("zrevrange", "read sortedset slow", READ),
    ("zrangebyscore", "read sortedset slow", READ),
    ("zrangebylex", "read sortedset slow", READ),
    ("zrank", "read sortedset fast", READ),
    ("zpopmin", "write sortedset fast", BOTH),
    ("zrevrangebyscore", "read sortedset slow", READ),
    ("zrevrangebylex", "read sortedset slow", READ),
    ("zrevrank", "read sortedset fast", READ),
    ("zpopmax", "write sortedset fast", BOTH),
    ("zremrangebyrank", "write sortedset slow", WRITE),
    ("zremrangebyscore", "write sortedset slow", WRITE),
    ("zremrangebylex", "write sortedset slow", WRITE),
    ("zscan", "read sortedset slow", READ),
    ("zrandmember", "read sortedset slow", READ),
    ("zunionstore", "write sortedset slow", ANY),
    ("zinterstore", "write sortedset slow", ANY),
    ("zdiffstore", "write sortedset slow", ANY),
    ("multi", "transaction fast", ANY),
    ("discard", "transaction fast", ANY),
    ("watch", "transaction fast", ANY),
    ("unwatch", "transaction fast", ANY),
    ("exec", "transaction slow", ANY),
    ("eval", "scripting slow", BOTH),
    ("evalsha", "scripting slow", BOTH),
    ("eval_ro", "scripting slow", READ),
    ("evalsha_ro", "scripting slow", READ),
    ("script", "scripting slow", ANY),
    ("script|load", "scripting slow", ANY),
    ("script|exists", "scripting slow", ANY),
    ("script|flush", "scripting slow", ANY),
    ("publish", "pubsub fast", ANY),
    ("spublish", "pubsub fast", ANY),
    ("subscribe", "pubsub slow", ANY),
    ("psubscribe", "pubsub slow", ANY),
    ("ssubscribe", "pubsub slow", ANY),
    ("unsubscribe", "pubsub slow", ANY),
    ("punsubscribe", "pubsub slow", ANY),
    ("sunsubscribe", "pubsub slow", ANY),
    ("pubsub", "pubsub slow", ANY),
    ("pubsub|channels", "pubsub slow", ANY),
    ("pubsub|numsub", "pubsub slow", ANY),
    ("pubsub|numpat", "pubsub slow", ANY),
    ("pubsub|shardchannels", "pubsub slow", ANY),
    ("pubsub|shardnumsub", "pubsub slow", ANY),
    ("time", "fast", ANY),
    ("auth", "connection fast", ANY),
    ("hello", "connection fast", ANY),
    ("quit", "connection fast", ANY),
    ("ping", "connection fast", ANY),
    ("echo", "connection fast", ANY),
    ("select", "connection fast", ANY),
    ("quorum", "connection fast", ANY),
    ("readonly", "connection fast", ANY),
    ("readwrite", "connection fast", ANY),
    ("asking", "connection fast", ANY),
    ("wait", "connection blocking slow", ANY),
    ("client", "connection slow", ANY),
    ("client|id", "connection slow", ANY),
    ("client|getname", "connection slow", ANY),
    ("client|setname", "connection slow", ANY),
    ("client|setinfo", "connection slow", ANY),
    ("command", "connection slow", ANY),
    ("command|count", "connection slow", ANY),
    ("command|info", "connection slow", ANY),
    ("command|list", "connection slow", ANY),
    ("info", "dangerous slow", ANY),
    ("cluster", "slow", ANY),
    ("cluster|info", "slow", ANY),
    ("cluster|keyslot", "slow", ANY),
    ("cluster|nodes", "slow", ANY),
    ("cluster|shards", "slow", ANY),
    ("cluster|slots", "slow", ANY),
    ("acl", "slow", ANY),
    ("acl|whoami", "slow", ANY),
    ("acl|load", "admin dangerous slow", ANY),
];

const _: () = assert!(ROWS.len() <= 8 * size_of::<Permissions>());

impl Permission {
    /// The table of commands calls this, so a command without a row does not compile.
    pub(super) const fn of(name: &str) -> Permission {
        let mut row = 0;
        while !ROWS[row].0.eq_ignore_ascii_case(name) {
            row += 1;
        }
        Permission(row)
    }

    /// That of the subcommand, if the port has it. Its row follows that of the command.
    pub(super) fn with_argument(self, first: &[u8]) -> Permission {
        let mut subcommands = ROWS[self.0 + 1..].iter().map_while(|row| row.0.split_once('|'));
        let found = subcommands.position(|(_, name)| first.eq_ignore_ascii_case(name.as_bytes()));
        found.map_or(self, |offset| Permission(self.0 + 1 + offset))
    }

    pub(super) fn name(self) -> &'static str {
        ROWS[self.0].0
    }

    pub(super) fn has_category(self, category: &str) -> bool {
        category == "all" || ROWS[self.0].1.split(' ').any(|it| it == category)
    }

    pub(super) fn key_rights(self) -> KeyRights {
        ROWS[self.0].2
    }

    pub(super) fn is_in(self, set: Permissions) -> bool {
        set.0[self.0 / 128] & (1 << (self.0 % 128)) != 0
    }
}

impl Permissions {
    pub(super) const NONE: Permissions = Permissions([0; 2]);
}

impl BitOr for Permissions {
    type Output = Permissions;

    fn bitor(self, other: Permissions) -> Permissions {
        Permissions([0, 1].map(|half| self.0[half] | other.0[half]))
    }
}

impl BitAnd for Permissions {
    type Output = Permissions;

    fn bitand(self, other: Permissions) -> Permissions {
        Permissions([0, 1].map(|half| self.0[half] & other.0[half]))
    }
}

impl Not for Permissions {
    type Output = Permissions;

    fn not(self) -> Permissions {
        Permissions(self.0.map(Not::not))
    }
}

impl KeyRights {
    pub(super) fn cover(self, needed: KeyRights) -> bool {
        (self.reads || !needed.reads) && (self.writes || !needed.writes)
    }
}

pub(super) fn of_category(category: &str) -> Permissions {
    select(|it| it.has_category(category))
}

pub(super) fn showing_values() -> Permissions {
    select(|it| it.key_rights().reads)
}

/// A command includes its subcommands.
pub(super) fn of_command(name: &str) -> Permissions {
    select(|it| it.name() == name || it.name().split('|').next() == Some(name))
}

fn select(is_wanted: impl Fn(Permission) -> bool) -> Permissions {
    let mut set = Permissions::NONE;
    for row in (0..ROWS.len()).filter(|row| is_wanted(Permission(*row))) {
        set.0[row / 128] |= 1 << (row % 128);
    }
    set
}
