//! Derives the settings and secrets of each host, and the operator's `env`, from the rest of the folder.

use std::net::SocketAddr;

use tidings_server::config::elsewhere;
use tidings_server::config::fingerprints::HISTORY_FILE;
use tidings_server::failure::Failure;
use toml::{Table, Value};

use super::files::Files;
use super::folder::{
    AUTHORITIES, CLIENT_CERT, DNS_TOKEN, ENV, Folder, KEYRING, LIST, METRICS_TOKEN, PUBLIC,
    RECOVERY_TOKEN, SECRET, SETTINGS, TLS_CA, TOKENS, USERS, WAN_TOKEN, WATCH_TOKEN, failed,
};
use super::inventory::{Host, Inventory, explain};
use super::issuers::ISSUED_GROUPS;
use super::merging::{self, Merged};
use super::pool::Pool;
use super::report::Action;
use super::settings::{self, Wanted};
use super::users;

/// What the files of the hosts follow from.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    pub(super) folder: &'a Folder,
    pub(super) inventory: &'a Inventory,
    /// Without it, the gateways keep their files for the pool.
    pub(super) pool: Option<&'a Pool>,
}

impl Sources<'_> {
    /// Returns what the change of its settings calls for.
    pub(super) fn update(self, host: &Host, files: &mut Files<'_>) -> Result<Action, Failure> {
        let earlier = files.written(SETTINGS)?.or(files.present(SETTINGS)?);
        let earlier = earlier.map(|text| parse(files, &text)).transpose()?;
        let wanted = Wanted::of_host(self.inventory, host, self.seeds(earlier.as_ref()));
        let action = update_settings(&wanted, files)?;

        // Root on an administrator could sign itself such a token anyway.
        let recovery = host.voter.then(|| token_lines(self.folder, "management", RECOVERY_TOKEN));
        let mut lines = recovery.transpose()?.unwrap_or_default();
        if self.inventory.needs_watch_token(host) {
            lines.push(watch_line(self.folder)?);
        }
        if self.inventory.needs_wan_token(host) {
            lines.push(format!("wan {}\n", self.folder.newest_secret(WAN_TOKEN)?));
        }
        self.update_tokens(&lines, files)?;
        match host.store {
            true => users::update(self.folder, self.inventory, files)?,
            false => files.discard(USERS)?,
        }
        match host.voter && !self.inventory.groups.is_empty() {
            true => files.copy("groups.json", &self.folder.read(ISSUED_GROUPS)?, SECRET)?,
            false => files.discard("groups.json")?,
        }

        files.copy(KEYRING, &self.folder.read(KEYRING)?, SECRET)?;
        files.copy(HISTORY_FILE, &self.folder.read(HISTORY_FILE)?, PUBLIC)?;
        self.update_authorities(files)?;
        self.pool.filter(|_| host.gateway).map_or(Ok(()), |pool| pool.share(files))?;
        Ok(action)
    }

    pub(super) fn update_authorities(self, files: &mut Files<'_>) -> Result<(), Failure> {
        files.copy(TLS_CA, &self.folder.read(TLS_CA)?, PUBLIC)?;
        if self.folder.has(LIST) {
            files.copy(AUTHORITIES, &self.folder.read(LIST)?, PUBLIC)?;
        } else if !files.path(AUTHORITIES).exists() {
            self.folder.check_online()?;
        }
        Ok(())
    }

    pub(super) fn update_env(self) -> Result<(), Failure> {
        // Every way to spell the folder has to give the same file.
        let place = &self.folder.place;
        let place =
            place.canonicalize().or_else(|_| std::path::absolute(place)).map_err(failed(place))?;
        let mut wanted = settings::of_shell(&place, self.inventory);
        if self.folder.has(CLIENT_CERT) {
            wanted += &settings::of_client(&place);
        }

        let mut files = Files::open(self.folder, self.folder.root());
        let kinds = [
            "export TIDINGS_HTTP_ADDR=",
            "export TIDINGS_AGENTS=",
            "export TIDINGS_CACERT=",
            "export TIDINGS_TOKEN=",
        ];
        files.put(ENV, &files.merge_lines(ENV, &wanted, &kinds)?.concat(), &wanted, 0o600)
    }

    /// A change of `wan_join` needs a restart, so it stays while any of its gateways does.
    fn seeds(self, earlier: Option<&Table>) -> Vec<String> {
        let earlier = earlier.and_then(|table| addresses(table.get("wan_join")?));
        match (earlier, self.pool) {
            (Some(seeds), pool)
                if seeds.is_empty() || pool.is_none_or(|pool| pool.has_any(&seeds)) =>
            {
                seeds.iter().map(ToString::to_string).collect()
            }
            (_, pool) => pool.map(|pool| pool.seeds(self.inventory.site())).unwrap_or_default(),
        }
    }

    /// `further` are the lines that not all hosts get.
    pub(super) fn update_tokens(
        self,
        further: &[String],
        files: &mut Files<'_>,
    ) -> Result<(), Failure> {
        let [metrics, dns] = common_tokens(self.folder)?;
        let wanted = format!("{metrics}{dns}{}", further.concat());
        let mut kinds = vec!["metrics ", "dns "];
        let is_wanted = |kind: &&str| further.iter().any(|line| line.starts_with(kind));
        kinds.extend(["management ", "agent ", "wan "].into_iter().filter(is_wanted));

        // An agent refuses a second line of these kinds.
        let mut merged = files.merge_lines(TOKENS, &wanted, &kinds)?;
        for kind in ["dns", "agent", "wan"] {
            let has_kind = |line: &&String| line.split_whitespace().next() == Some(kind);
            if merged.iter().filter(has_kind).count() > 1 {
                merged.retain(|line| {
                    !has_kind(&line) || !wanted.lines().any(|it| it == line.trim_end())
                });
                files.warn(
                    TOKENS,
                    &format!("keeps your line `{kind}`, so replace that token yourself"),
                );
            }
        }
        files.put(TOKENS, &merged.concat(), &wanted, SECRET)
    }
}

pub(super) fn watch_line(folder: &Folder) -> Result<String, Failure> {
    Ok(format!("agent {}\n", folder.newest_secret(WATCH_TOKEN)?))
}

/// The lines for metrics, and the one for DNS.
pub(super) fn common_tokens(folder: &Folder) -> Result<[String; 2], Failure> {
    let metrics = token_lines(folder, "metrics", METRICS_TOKEN)?.concat();
    Ok([metrics, format!("dns {}\n", folder.newest_secret(DNS_TOKEN)?)])
}

pub(super) fn update_settings(wanted: &Wanted, files: &mut Files<'_>) -> Result<Action, Failure> {
    let text = wanted.text();
    let Some(present) = files.present(SETTINGS)? else {
        return files.put(SETTINGS, &text, &text, PUBLIC).map(|()| Action::Start);
    };
    let written = match files.written(SETTINGS)? {
        Some(written) => parse(files, &written)?,
        None => guess_written(&parse(files, &present)?, &wanted.usual),
    };

    let Merged { text: merged, mut conflicts } =
        merging::settings(&written, &present, &wanted.table())
            .map_err(|error| failed(&files.path(SETTINGS))(explain(&present, &error)))?;
    conflicts.extend(merging::overridden(&parse(files, &merged)?, &wanted.chosen));
    conflicts.sort();
    conflicts.dedup();
    for setting in conflicts {
        files.warn(SETTINGS, &format!("keeps your edit, although the cluster calls for {setting}"));
    }

    elsewhere::check_values(&merged).map_err(failed(&files.path(SETTINGS)))?;
    let action = action_for(&present, &merged).map_err(failed(&files.path(SETTINGS)))?;
    let merged = merged.replace(settings::FORMER_HEADING, settings::HEADING);
    files.put(SETTINGS, &merged, &text, PUBLIC).map(|()| action)
}

fn action_for(before: &str, after: &str) -> Result<Action, String> {
    if before == after {
        return Ok(Action::None);
    }
    match (elsewhere::read(before), elsewhere::read(after)) {
        (Ok(old), Ok(new)) if !elsewhere::needs_restart(&old, &new) => Ok(Action::Reload),
        (Ok(_), Err(why)) => Err(format!("your edits do not go with setup.toml: {why}")),
        // A file that was incomplete before may be completed by the environment of its host.
        _ => Ok(Action::Restart),
    }
}

fn parse(files: &Files<'_>, text: &str) -> Result<Table, Failure> {
    text.parse().map_err(|error| failed(&files.path(SETTINGS))(explain(text, &error)))
}

fn token_lines(folder: &Folder, kind: &str, file: &str) -> Result<Vec<String>, Failure> {
    Ok(folder.secrets(file)?.iter().map(|secret| format!("{kind} {secret}\n")).collect())
}

/// Release 0.4 kept no copy of what it wrote. Only its `join` goes out of date, which was a list of
/// addresses.
fn guess_written(present: &Table, wanted: &Table) -> Table {
    let join = present.get("join").filter(|join| addresses(join).is_some());
    let mut written = wanted.clone();
    written.extend(join.map(|join| ("join".to_owned(), join.clone())));
    written
}

fn addresses(list: &Value) -> Option<Vec<SocketAddr>> {
    list.as_array()?.iter().map(|item| item.as_str()?.parse().ok()).collect()
}
