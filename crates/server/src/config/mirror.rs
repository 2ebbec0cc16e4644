//! The settings with which the agent mirrors a Consul agent.

use std::fmt;
use std::path::PathBuf;

use hyper::Uri;

use super::Loaded;
use super::kinds::{FILE, Kind, PEM, secret_path, trimmed};
use super::row::settings;
use crate::failure::Failure;

settings! {
    #[derive(PartialEq)]
    pub struct MirrorSettings [mirror] {
        /// Without it, the others have no effect.
        pub(crate) consul: Option<ConsulUrl> => {
            "mirror_consul", url().or_none("off"), Reload,
            about("The URL of a Consul agent, whose services this agent offers as its own. The \
                files for it are read again at each reload, and for each new connection to \
                Consul.")
        };
        pub(crate) token_file: Option<PathBuf> => {
            "mirror_consul_token_file", secret_path(FILE), Reload,
            about("A file with one token of Consul that can read all services and the node. \
                Other users must not be able to read the file.")
        };
        pub(crate) ca_file: Option<PathBuf> => {
            "mirror_consul_ca_file", secret_path(PEM), Reload,
            about("The CAs that verify Consul's certificate, instead of those of the system.")
        };
        pub(crate) cert_file: Option<PathBuf> => {
            "mirror_consul_cert_file", secret_path(PEM), Reload,
            about("A client certificate, if Consul requires one.")
        };
        pub(crate) key_file: Option<PathBuf> => {
            "mirror_consul_key_file", secret_path(PEM), Reload,
            about("The private key of `mirror_consul_cert_file`.")
        };
        pub(crate) server_name: Option<String> => {
            "mirror_consul_server_name", server_name().or_none(""), Reload,
            about("The name that Consul's certificate must have, instead of the host in the URL.")
        };
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ConsulUrl {
    pub(crate) has_tls: bool,
    /// `HOST:PORT`.
    pub(crate) addr: String,
}

impl fmt::Display for ConsulUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.has_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.addr)
    }
}

/// Checks the settings against each other. It reads no file.
pub(super) fn check(loaded: &Loaded) -> Result<(), Failure> {
    let mirror = &loaded.settings.mirror;
    let Some(url) = &mirror.consul else { return Ok(()) };
    let files = [&mirror.ca_file, &mirror.cert_file, &mirror.key_file];
    let expects_tls = files.iter().any(|file| file.is_some()) || mirror.server_name.is_some();

    let expected = if expects_tls && !url.has_tls {
        "https://, because other settings of the mirror are for TLS".to_owned()
    } else if mirror.cert_file.is_some() != mirror.key_file.is_some() {
        "both mirror_consul_cert_file and mirror_consul_key_file, or neither".to_owned()
    } else {
        return Ok(());
    };
    Err(loaded.refuse("mirror_consul", &url.to_string(), &expected))
}

fn url() -> Kind<ConsulUrl> {
    let expected = "http://HOST:PORT or https://HOST:PORT, such as http://127.0.0.1:8500, or off";
    trimmed(expected, read_url)
}

fn read_url(text: &str) -> Option<ConsulUrl> {
    let uri: Uri = text.parse().ok()?;
    let has_tls = match uri.scheme_str()? {
        "http" => false,
        "https" => true,
        _ => return None,
    };
    let host = uri.host().filter(|host| !host.is_empty())?;
    let port = uri.port_u16().filter(|port| *port > 0)?;
    let addr = format!("{host}:{port}");

    // A user or a path would be ignored.
    let is_plain = uri.authority()?.as_str() == addr && uri.path() == "/" && uri.query().is_none();
    is_plain.then_some(ConsulUrl { has_tls, addr })
}

fn server_name() -> Kind<String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte);
    let read = move |name: &str| name.bytes().all(is_allowed).then(|| name.to_owned());
    trimmed("a name in the certificate of the Consul agent, such as localhost", read)
}

#[cfg(test)]
mod tests {
    use crate::config::elsewhere;

    fn read(lines: &str) -> Result<Option<String>, String> {
        let mirror = elsewhere::read(&format!("name = 'a'\n{lines}"))?.settings.mirror;
        Ok(mirror.consul.map(|url| url.to_string()))
    }

    #[test]
    fn the_url_has_only_a_scheme_a_host_and_a_port() {
        let url = |text: &str| read(&format!("mirror_consul = '{text}'"));

        assert_eq!(url("off"), Ok(None));
        assert_eq!(url("http://[::1]:8500/"), Ok(Some("http://[::1]:8500".to_owned())));
        for bad in ["", "a:8500", "http://a", "http://a:0", "http://u@a:1", "http://a:1/v1"] {
            assert!(url(bad).unwrap_err().contains("expected http://HOST:PORT"), "{bad}");
        }
    }

    #[test]
    fn settings_for_tls_that_would_have_no_effect_are_refused() {
        for (lines, words) in [
            ("mirror_consul = 'http://a:1'\nmirror_consul_ca_file = 'ca'", "expected https://"),
            ("mirror_consul = 'https://a:1'\nmirror_consul_key_file = 'key'", "or neither"),
        ] {
            assert!(read(lines).unwrap_err().contains(words), "{lines}");
        }
        assert_eq!(read("mirror_consul_ca_file = 'ca'"), Ok(None));
    }
}
