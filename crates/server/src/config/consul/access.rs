//! Translates the settings of Consul for HTTPS and for ACLs. The value of a token is never read.

use std::net::SocketAddr;

use serde_json::Value;

use super::{Judged, TOKENS, Translation, invalid, is_off, needless, single, unsupported};
use crate::text;

impl Translation<'_> {
    pub(super) fn https(&mut self) -> Result<String, Judged> {
        let port = self.https_port()?;
        let addr = SocketAddr::new(self.address(&["addresses.https", "client_addr"])?, port);
        let line = self.web_port("https", addr)?;
        if self.tls_setting("cert_file").is_none() || self.tls_setting("key_file").is_none() {
            return Err(unsupported(
                "no server hands out a certificate; add `tls_cert_file` and `tls_key_file`",
            ));
        }
        Ok(line)
    }

    pub(super) fn https_port(&self) -> Result<u16, Judged> {
        let port = if self.is_on("ports.https") { self.port("ports.https", 0)? } else { None };
        port.ok_or_else(|| needless(HTTPS_OFF))
    }

    /// `key` ends with `cert_file`, `key_file` or `ca_file`.
    pub(super) fn tls_file(&mut self, key: &str, value: &Value) -> Result<String, Judged> {
        self.https_port()?;
        let name = key.rsplit('.').next().unwrap_or(key);
        if let Some(other) = self.tls_setting(name).filter(|it| it != key) {
            return Err(needless(&format!("`{other}` takes its place")));
        }
        let path = single(value)?;
        // Somebody may have put a key there, as it is or in base64.
        if path.contains("-----") || path.starts_with("LS0tLS") {
            return Err(invalid("the path of a file, and not its content"));
        }
        Ok(self.set(&format!("tls_{name}"), &path)?
            + ", which the agent's user must be able to read")
    }

    /// Only the block `tls.https` can turn off what another setting turns on.
    pub(super) fn verify_clients(&mut self, value: &Value) -> Result<String, Judged> {
        self.https_port()?;
        if is_off(value) {
            return Err(needless("it is off"));
        }
        if self.last.get("tls.https.verify_incoming").is_some_and(|it| is_off(it)) {
            return Err(needless("`tls.https.verify_incoming` takes its place"));
        }
        let line = self.set("tls_verify_clients", &single(value)?)?;
        let instead = "it needs the authorities of the clients in one file; add `tls_ca_file`";
        self.tls_setting("ca_file").map(|_| line).ok_or_else(|| unsupported(instead))
    }

    pub(super) fn tls_version(&self, value: &Value) -> Result<String, Judged> {
        self.https_port()?;
        Err(match text::trim(&single(value)?).ends_with('3') {
            true => unsupported("the agent also accepts TLS 1.2; require 1.3 in the clients"),
            false => needless("the agent accepts only TLS 1.2 and 1.3"),
        })
    }

    pub(super) fn acl(&mut self) -> Result<String, Judged> {
        Ok(self.default_policy()? + "; `tidings acl import` copies the policies, roles and tokens")
    }

    pub(super) fn denies_by_default(&self) -> bool {
        self.need_acl().is_ok() && self.given_policy().is_some_and(|word| word == "deny")
    }

    pub(super) fn default_policy(&mut self) -> Result<String, Judged> {
        self.need_acl()?;
        let Some(word) = self.given_policy() else {
            return Ok(self.set("acl_default_policy", "allow")? + ", the default of Consul");
        };
        // The file is printed also after an error, and must not be open then.
        let line =
            self.set("acl_default_policy", if word == "allow" { "allow" } else { "deny" })?;
        if ["allow", "deny"].contains(&&*word) { Ok(line) } else { Err(invalid("allow or deny")) }
    }

    pub(super) fn token(&mut self, word: &str) -> Result<String, Judged> {
        self.need_acl()?;
        let file = self.set("http_tokens", TOKENS)?;
        Ok(format!("{file} with the line `{word} TOKEN`; copy the secret there yourself"))
    }

    fn given_policy(&self) -> Option<String> {
        let value = self.last.get("acl.default_policy").or(self.last.get("acl_default_policy"))?;
        Some(text::word(value.as_str().unwrap_or_default()))
    }

    fn need_acl(&self) -> Result<(), Judged> {
        let key =
            if self.last.contains_key("acl.enabled") { "acl.enabled" } else { "acl_datacenter" };
        if self.is_on(key) { Ok(()) } else { Err(needless("ACLs are off")) }
    }

    /// The setting with this name that counts for HTTPS.
    fn tls_setting(&self, name: &str) -> Option<String> {
        let keys = ["tls.https.", "tls.defaults.", ""].map(|block| format!("{block}{name}"));
        keys.into_iter().find(|key| self.last.contains_key(key))
    }
}

pub(super) const HTTPS_OFF: &str =
    "`ports.https` is off, and the keyring encrypts all traffic between agents";
