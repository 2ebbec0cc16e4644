//! The commands of Redis that the store refuses, each with the reason and an alternative.

use tidings_store::Bytes;

use super::errors::{shown, unsupported};

pub(super) const CONDITIONS: &str = "the owners of a key agree on no order of writes, so two \
    clients could both meet a condition; use a lock or a strong key of Tidings";
pub(super) const TRANSACTIONS: &str = "keys have different owners, which cannot commit together; \
    use a pipeline without a transaction, or /v1/txn on strong keys";

/// Names, and why they are refused.
const REFUSED: [(&str, &str); 15] = [
    ("setnx msetnx hsetnx getset getdel delifeq spop smove rename renamenx", CONDITIONS),
    ("watch unwatch", TRANSACTIONS),
    (
        "eval evalsha eval_ro evalsha_ro script function fcall fcall_ro",
        "no single node could run a script atomically; run it in the client, under a lock of \
         Tidings if necessary",
    ),
    (
        "lpush rpush lpushx rpushx lpop rpop blpop brpop lmpop blmpop llen lrange lindex linsert \
         lset lrem ltrim lpos lmove blmove rpoplpush brpoplpush sort sort_ro",
        "concurrent changes of a list do not merge; use a set, or a hash with a field for each item",
    ),
    (
        "zadd zrem zcard zcount zscore zmscore zincrby zrank zrevrank zrange zrevrange \
         zrangebyscore zrevrangebyscore zrangebylex zrevrangebylex zlexcount zrangestore \
         zremrangebyscore zremrangebyrank zremrangebylex zpopmin zpopmax bzpopmin bzpopmax zmpop \
         bzmpop zrandmember zscan zunion zunionstore zinter zintercard zinterstore zdiff zdiffstore \
         geoadd geodist geohash geopos geosearch geosearchstore georadius georadiusbymember",
        "the store has no sorted sets; keep the scores in a hash, and sort in the client",
    ),
    (
        "xadd xread xreadgroup xrange xrevrange xlen xdel xtrim xack xgroup xinfo xpending xclaim \
         xautoclaim xsetid",
        "a stream needs one order of all writes; use the events of Tidings, or a message broker",
    ),
    (
        "subscribe unsubscribe psubscribe punsubscribe ssubscribe sunsubscribe publish spublish \
         pubsub monitor",
        "the store passes no messages between clients; use the events or watches of Tidings",
    ),
    (
        "append setrange getrange substr strlen setbit getbit bitcount bitpos bitop bitfield \
         bitfield_ro pfadd pfcount pfmerge lcs copy",
        "the store reads and replaces strings only as a whole; use GET and SET",
    ),
    (
        "incrbyfloat hincrby hincrbyfloat",
        "only whole numbers in keys of their own merge as counters; use INCRBY",
    ),
    (
        "hkeys hvals hstrlen hscan hrandfield hexpire hpexpire httl hpttl \
         hpersist hgetex hsetex hgetdel",
        "hashes have only the basic commands; use HSET, HGET, HMGET, HDEL and HGETALL",
    ),
    (
        "smismember srandmember sscan sunion sunionstore sinter sintercard sinterstore sdiff \
         sdiffstore",
        "sets have only the basic commands; use SMEMBERS, and compute the rest in the client",
    ),
    ("expiretime pexpiretime", "deadlines have only the basic commands; use TTL or PTTL"),
    (
        "keys randomkey flushdb flushall",
        "the keys are spread over many nodes; use SCAN, and DEL to remove what it finds",
    ),
    (
        "readonly readwrite asking waitaof replicaof slaveof failover role sync psync",
        "the store has no primaries or replicas, and every node accepts every key; use QUORUM to \
         choose how many owners answer",
    ),
    (
        "config acl save bgsave bgrewriteaof lastsave shutdown debug memory object slowlog latency \
         module dump restore migrate move swapdb",
        "the agent is not managed through this port; use its settings and the command `tidings`",
    ),
];

/// The error for a command that is not in the table.
pub(super) fn of(name: &[u8], arguments: &[Bytes]) -> String {
    let has_name =
        |names: &str| names.split(' ').any(|it| name.eq_ignore_ascii_case(it.as_bytes()));
    if let Some((_, why)) = REFUSED.iter().find(|(names, _)| has_name(names)) {
        return unsupported(&shown(name), why);
    }
    let first: String = arguments.iter().take(8).map(|it| format!("'{}' ", shown(it))).collect();
    format!("ERR unknown command '{}', with args beginning with: {first}", shown(name))
}
