//! Tests keys that expire.

use crate::support::{Agent, eventually};

#[test]
fn a_key_expires_and_a_wrong_ttl_is_refused() {
    let agent = Agent::start("a", &[]);
    assert_eq!(agent.put("/v1/kv/other?ttl=1s", b"v").status, 200);
    eventually("it ends", || (agent.get("/v1/kv/other").status == 404).then_some(()));
    let refused = agent.put("/v1/kv/k?ttl=soon", b"v");
    assert_eq!((refused.status, refused.text().contains("\"soon\"")), (400, true));
    assert_eq!(agent.put("/v1/kv/k?ttl=9000h", b"v").status, 400);
}
