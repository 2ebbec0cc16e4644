//! Queries: ask all caches which version they run, and see who does not answer.
//!
//! `cargo run -p tidings --example queries`

use std::error::Error;
use std::time::Duration;

use tidings::queries::{Inbox, Query};
use tidings::{Config, Node};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let asker = Node::builder("asker").config(Config::local()).start().await?;
    let mut caches = Vec::new();
    for (n, version) in [Some("1.5"), Some("1.4"), Some("1.5"), None].into_iter().enumerate() {
        let cache = Node::builder(format!("cache-{n}")).config(Config::local());
        let cache = cache.tag("role", "cache").join([asker.addr()]).start().await?;
        cache.joined_within(Duration::from_secs(10)).await?;
        if let Some(version) = version {
            let inbox = cache.queries().listen().ok_or("something else listens")?;
            tokio::spawn(answer(inbox, version));
        }
        caches.push(cache);
    }

    let query = Query::new("version").tag("role", "cache").timeout(Duration::from_secs(5));
    let summary = asker.queries().ask(query)?.collect().await;
    for group in &summary.answers {
        println!("{}: {}", group.members.join(", "), String::from_utf8_lossy(&group.answer));
    }
    for (member, reason) in &summary.missing {
        println!("{member}: {reason}");
    }
    Ok(())
}

async fn answer(mut inbox: Inbox, version: &'static str) {
    while let Some(request) = inbox.next().await {
        match request.name() {
            "version" => request.answer(version),
            _ => request.decline(),
        }
    }
}
