//! Tests that DNS knows only the names that its token may read.

use hickory_proto::op::ResponseCode::{NXDomain, NoError, ServFail};
use hickory_proto::rr::RecordType::{self, A, NS, PTR, SRV};
use serde_json::{Value, json};

use super::{answers, ask, start};

const MANAGEMENT: &str = "m-5b1e07c94d3a";
const DNS: &str = "8c1d5a52-6c0e-4f6b-9d55-0b8e5f7a1c34";
const FORBIDDEN: [(&str, RecordType); 11] = [
    ("secret-api.service.consul.", A),
    ("x.SECRET-api.service.consul.", SRV),
    ("_secret-api._tcp.service.consul.", SRV),
    ("_x.service.consul.", A),
    ("consul.service.consul.", A),
    ("secret-node.node.consul.", A),
    ("secret-ext.node.consul.", A),
    ("secret.node.consul.", A),
    ("secret.service.consul.", A),
    ("2.2.0.192.in-addr.arpa.", PTR),
    ("3.2.0.192.in-addr.arpa.", PTR),
];

#[test]
fn a_forbidden_name_does_not_exist() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("management {MANAGEMENT}\ndns {DNS}\n")).unwrap();
    let flags = ["--acl-default-policy", "deny", "--http-tokens", file.path().to_str().unwrap()];
    let (agent, dns) = start("secret-node", &flags);
    agent.wait_until_ready();
    let put = |path: &str, body: Value| {
        let answer =
            agent.put(&format!("/v1/{path}?token={MANAGEMENT}"), body.to_string().as_bytes());
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        answer.json()
    };
    for (node, address, service) in [
        ("ext", "192.0.2.1", json!({ "Service": "web" })),
        ("ext", "192.0.2.1", json!({ "Service": "WEB", "Address": "192.0.2.5" })),
        ("ext", "192.0.2.1", json!({ "Service": "secret-api", "Address": "192.0.2.3" })),
        ("secret-ext", "192.0.2.2", json!({ "Service": "web" })),
        ("n.secret", "192.0.2.4", json!({ "Service": "s.secret" })),
        ("n.secret", "192.0.2.4", json!({ "Service": "secret-api", "Tags": ["x"] })),
    ] {
        put("catalog/register", json!({ "Node": node, "Address": address, "Service": service }));
    }
    let code = |name, kind| ask(&dns, name, kind).metadata.response_code;
    assert_eq!(code("web.service.consul.", A), ServFail, "the token does not exist yet");

    let policy = put("acl/policy", json!({ "Name": "dns" }));
    put("acl/token", json!({ "SecretID": DNS, "Policies": [{ "Name": "dns" }] }));
    for (service, node, expected, instances, servers) in
        [("", "", NoError, 3, 1), ("web", "ext", NXDomain, 1, 0)]
    {
        let read = json!({ "policy": "read" });
        let rules = json!({ "service_prefix": { service: read }, "node_prefix": { node: read } });
        let path = format!("acl/policy/{}", policy["ID"].as_str().unwrap());
        put(&path, json!({ "Name": "dns", "Rules": rules.to_string() }));
        for (name, kind) in FORBIDDEN {
            assert_eq!(code(name, kind), expected, "{name}");
        }
        assert_eq!(answers(&dns, "web.service.consul.", A).len(), instances);
        assert_eq!(answers(&dns, "consul.", NS).len(), servers);
        assert_eq!(answers(&dns, "1.2.0.192.in-addr.arpa.", PTR).len(), 1);
    }
}

#[test]
fn an_agent_without_the_setting_follows_its_cluster() {
    let (b, dns) = start("b", &[]);
    b.wait_until_ready();
    let code = || ask(&dns, "b.node.consul.", A).metadata.response_code;
    assert_eq!(code(), NoError);

    let _a = start("a", &["--acl-default-policy", "deny", "--plaintext", "--join", &b.gossip]);
    crate::support::eventually("the name is hidden", || (code() == NXDomain).then_some(()));
}
