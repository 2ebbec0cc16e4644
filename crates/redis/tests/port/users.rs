//! What each user of a file may do, for every command.

use crate::support::{Agent, Client, lone_store, path, private_file};

const USERS: &str = "user root on >root-password ~* +@all\n\
    user narrow on >narrow-password ~mine:* +@all\n\
    user idle on >idle-password ~*\n\
    user gone off >gone-password ~* +@all\n";
/// Each command, with K in each place of a key.
const FORMS: &str = "get K,set K 1,setex K 99 1,psetex K 99000 1,getex K,del K K,unlink K K,\
    exists K K,mget K K,mset K 1 K 1,expire K 0,pexpire K 0,expireat K 1,pexpireat K 1,ttl K,\
    pttl K,persist K,type K,scan 0,dbsize,incr K,decr K,incrby K 1,decrby K 1,sadd K a,srem K a,\
    smembers K,sismember K a,scard K,hset K f 1,hmset K f 1,hget K f,hmget K f,hdel K f,hgetall K,\
    hexists K f,hlen K,ping,echo a,select 0,client id,command count,info,wait 0 1,quorum,\
    cluster slots,acl whoami,acl load,readonly,readwrite,asking,time,strlen K,getrange K 0 1,\
    substr K 0 1,smismember K a,srandmember K,sscan K 0,sunion K K,sinter K K,sdiff K K,\
    sintercard 2 K K,hkeys K,hvals K,hstrlen K f,hrandfield K,hscan K 0,keys *,setnx K 1,\
    getset K 1,getdel K,delifeq K 1,append K 1,incrbyfloat K 1,setrange K 0 1,hsetnx K f 1,\
    hincrby K f 1,hincrbyfloat K f 1,spop K,rename K K,renamenx K K,copy K K2,smove K K a,\
    msetnx K 1 K 1,sunionstore K K K,sinterstore K K K,sdiffstore K K K,watch K K,unwatch,\
    zadd K 1 a,zincrby K 1 a,zrem K a,zcard K,zscore K a,zmscore K a,zcount K 0 1,zlexcount K - +,\
    zrange K 0 1,zrevrange K 0 1,zrangebyscore K 0 1,zrangebylex K - +,zrank K a,zpopmin K,\
    zrevrangebyscore K 1 0,zrevrangebylex K + -,zrevrank K a,zpopmax K,zremrangebyrank K 0 1,\
    zremrangebyscore K 0 1,zremrangebylex K - +,zscan K 0,zrandmember K,zunionstore K 2 K K,\
    zinterstore K 2 K K,zdiffstore K 2 K K,\
    eval return 2 K K,eval_ro return 2 K K,evalsha 63143b6f8007b98c53ca2149822777b3566f9241 1 K,\
    evalsha_ro 63143b6f8007b98c53ca2149822777b3566f9241 1 K,script flush,flushdb,flushall,multi";
/// These need no login, or have tests of their own.
const WITHOUT_FORM: &str = "auth hello quit exec discard publish spublish pubsub \
    subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe";
const NO_KEY: &str = "-NOPERM No permissions to access a key";

fn logged_in(agent: &Agent, user: &str) -> Client {
    let mut client = agent.connect();
    assert_eq!(client.ask(&format!("AUTH {user} {user}-password")), "+OK");
    client
}

#[test]
fn every_command_is_refused_to_a_stranger_and_kept_to_the_keys_of_its_user() {
    let users = private_file(USERS);
    let agent = lone_store(&["--redis-users", path(&users)]);
    let [mut root, mut narrow, mut idle] =
        ["root", "narrow", "idle"].map(|it| logged_in(&agent, it));
    root.wait_for("SET secret:key secret-value", "+OK");
    for name in root.ask("COMMAND LIST").trim_matches(['*', '[', ']']).split(' ') {
        let has_form = FORMS.split(',').any(|form| form.split(' ').next() == Some(name));
        assert!(has_form || WITHOUT_FORM.split(' ').any(|it| it == name), "add {name} to FORMS");
    }
    let (mut stranger, mut foreign) = (agent.connect(), agent.connect());
    for login in ["root-password", "root narrow-password", "gone gone-password", "who ever"] {
        foreign.expect(&[(&format!("AUTH {login}"), "-WRONGPASS"), ("HELLO 3", "-NOAUTH")]);
    }
    for form in FORMS.split(',') {
        let forbidden = form.replace('K', "secret:key");
        stranger.expect(&[(&forbidden, "-NOAUTH")]);
        foreign.expect(&[(&forbidden, "-NOAUTH")]);
        idle.expect(&[(&forbidden, "-NOPERM User idle has no permissions to run the '")]);
        narrow.expect(&[("SET mine:kept 7", "+OK")]);
        for (at, _) in form.match_indices('K') {
            let mixed = format!("{}secret:key{}", &form[..at], &form[at + 1..]);
            narrow.expect(&[(&mixed.replace('K', "mine:kept"), NO_KEY), ("GET mine:kept", "7")]);
        }
        let own = format!("mine:{{{}}}", form.replace(' ', ""));
        if form.starts_with("rename") {
            narrow.expect(&[(&format!("SET {own} 1"), "+OK")]);
        }
        let reply = narrow.ask(&form.replace('K', &own));
        assert_eq!(reply.starts_with('-'), form.starts_with("flush"), "{form}: {reply}");
        assert!(!reply.contains("secret"), "{form}: {reply}");
    }
    narrow.expect(&[("DEL secret:key", NO_KEY), ("EXEC", "-EXECABORT")]);
    root.expect(&[("GET secret:key", "secret-value"), ("TTL secret:key", ":-1")]);
    root.expect(&[("SCAN 0 MATCH *:ke*y", "*[0 *[secret:key]]")]);
    narrow.expect(&[("SCAN 0 MATCH *:ke*", "*[0 *[mine:kept]]")]);
}

#[test]
fn multi_before_a_login_says_how_to_go_on() {
    let users = private_file("user app on >a-long-enough-password ~* +@all\n");
    let agent = lone_store(&["--redis-users", path(&users)]);
    let reply = agent.connect().ask("MULTI");
    assert_eq!(reply, "-NOAUTH Authentication required. No command runs until EXEC or DISCARD");
}
