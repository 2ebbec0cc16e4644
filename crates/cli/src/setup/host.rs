//! Derives the settings and secrets of each host, and the operator's `env`, from the rest of the folder.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use tidings::signatures::growth::size_warning;
use tidings_server::failure::Failure;
use toml::{Table, Value};

use super::files::Files;
use super::folder::{
    CLIENT_CERT, DNS_TOKEN, ENV, Folder, HOSTS, KEYRING, LIST, METRICS_TOKEN, PUBLIC,
    RECOVERY_TOKEN, REDIS_PASSWORD, SECRET, TLS_CA, failed, quoted,
};
use super::inventory::{Host, Inventory, explain};
use super::merging::{self, Merged};
use super::pool::Pool;
use super::settings;
use crate::progress::Progress;
use crate::{print_line, table, warn};

/// What the files of the hosts follow from.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    pub(super) folder: &'a Folder,
    pub(super) inventory: &'a Inventory,
    /// Without it, the gateways keep their files for the pool.
    pub(super) pool: Option<&'a Pool>,
}

/// The names of the files with a new content, by host.
pub(super) struct Changes(pub(super) BTreeMap<String, Vec<&'static str>>);

const SETTINGS: &str = "agent.toml";
const TOKENS: &str = "tokens";
const USERS: &str = "redis-users";

impl Sources<'_> {
    /// Brings all hosts up to date. `certify` may give each of them new certificates too.
    pub(super) fn update_all(
        self,
        certify: impl Fn(&Host, &mut Files) -> Result<(), Failure>,
    ) -> Result<Changes, Failure> {
        let mut changes = BTreeMap::new();
        let mut progress = Progress::new();

        for host in self.inventory.members() {
            progress.show(format_args!("writing {}", host.name));
            let mut files = Files::open(&self.folder.of_host(host))?;
            self.update(host, &mut files)?;
            certify(host, &mut files)?;
            changes.insert(host.name.clone(), files.changed);
        }

        self.update_env(self.folder.root())?;
        changes.retain(|_, names| !names.is_empty());
        Ok(Changes(changes))
    }

    pub(super) fn update(self, host: &Host, files: &mut Files) -> Result<(), Failure> {
        self.update_settings(host, files)?;
        self.update_tokens(host, files)?;
        if host.store {
            self.update_users(files)?;
        }

        files.copy(TLS_CA, &self.folder.read(TLS_CA)?, PUBLIC)?;
        files.copy(KEYRING, &self.folder.read(KEYRING)?, SECRET)?;
        if self.folder.has(LIST) {
            files.copy("authorities.txt", &self.folder.authorities()?, PUBLIC)?;
        }
        self.pool.filter(|_| host.gateway).map_or(Ok(()), |pool| pool.share(files))
    }

    /// `place` is where the folder will be.
    pub(super) fn update_env(self, place: &Path) -> Result<(), Failure> {
        let place = std::path::absolute(place).map_err(failed(place))?;
        let mut wanted = settings::of_shell(&place, self.inventory);
        if self.folder.has(CLIENT_CERT) {
            wanted += &settings::of_client(&place);
        }

        let mut files = Files::open(self.folder.root())?;
        let kinds = [
            "export TIDINGS_HTTP_ADDR=",
            "export TIDINGS_AGENTS=",
            "export TIDINGS_CACERT=",
            "export TIDINGS_TOKEN=",
        ];
        files.put(ENV, &files.merge_lines(ENV, &wanted, &kinds)?.concat(), &wanted, 0o600)
    }

    fn update_settings(self, host: &Host, files: &mut Files) -> Result<(), Failure> {
        let parse = |text: &str| {
            text.parse::<Table>()
                .map_err(|error| failed(&files.path(SETTINGS))(explain(text, &error)))
        };
        let present = files.present(SETTINGS)?;
        let written = files.written(SETTINGS)?;
        let earlier = written.as_deref().or(present.as_deref()).map(parse).transpose()?;

        let text = settings::of_agent(self.inventory, host, self.seeds(earlier.as_ref()));
        let wanted = parse(&text)?;
        let Some((present, earlier)) = present.zip(earlier) else {
            return files.put(SETTINGS, &text, &text, PUBLIC);
        };

        let written = if written.is_some() { earlier } else { guess_written(&earlier, &wanted) };
        let Merged { text: merged, conflicts } = merging::settings(&written, &present, &wanted)
            .map_err(|error| failed(&files.path(SETTINGS))(explain(&present, &error)))?;
        for setting in conflicts {
            files.warn(
                SETTINGS,
                &format!("keeps your edit, although the cluster calls for {setting}"),
            );
        }

        let merged = merged.replace(settings::FORMER_HEADING, settings::HEADING);
        files.put(SETTINGS, &merged, &text, PUBLIC)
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

    fn update_tokens(self, host: &Host, files: &mut Files) -> Result<(), Failure> {
        let lines = |kind: &str, name| -> Result<Vec<String>, Failure> {
            Ok(self
                .folder
                .secrets(name)?
                .iter()
                .map(|secret| format!("{kind} {secret}\n"))
                .collect())
        };
        let mut wanted = lines("metrics", METRICS_TOKEN)?.concat();
        let mut kinds = vec!["metrics ", "dns "];

        let dns = lines("dns", DNS_TOKEN)?.pop().expect("there is at least the present one");
        wanted += &dns;
        if host.voter {
            // Root on an administrator could sign itself such a token anyway.
            wanted += &lines("management", RECOVERY_TOKEN)?.concat();
            kinds.push("management ");
        }

        // An agent refuses a second line for DNS.
        let mut merged = files.merge_lines(TOKENS, &wanted, &kinds)?;
        if merged.iter().filter(|line| line.trim_start().starts_with("dns ")).count() > 1 {
            merged.retain(|line| *line != dns);
            files.warn(TOKENS, "keeps your line `dns`, so replace that token yourself");
        }
        files.put(TOKENS, &merged.concat(), &wanted, SECRET)
    }

    /// Only the passwords of the user `app` follow the folder.
    fn update_users(self, files: &mut Files) -> Result<(), Failure> {
        let passwords = Vec::from_iter(
            self.folder.secrets(REDIS_PASSWORD)?.iter().map(|word| format!(">{word}")),
        );
        let wanted =
            format!("user default off\nuser app on {} ~* &* +@all -@admin\n", passwords.join(" "));
        let present = files.present(USERS)?.unwrap_or_else(|| wanted.clone());

        let Some(line) = line_of_app(&present) else {
            return files.put(USERS, &present, &wanted, SECRET);
        };
        let written = files.written(USERS)?;
        let own = passwords_in(written.as_deref().unwrap_or(&present));
        if written.is_none() && own.iter().any(|old| !passwords.iter().any(|new| new == old)) {
            files.set_aside(
                USERS,
                "had another password for `app` than redis.password, which is replaced",
            )?;
        }

        let before = passwords_in(&present);
        let after = merging::items(&own, &before, &passwords_in(&wanted));
        let kept =
            line.split_whitespace().filter(|word| !before.contains(word) || after.contains(word));
        let words = kept.chain(after.iter().copied().filter(|word| !before.contains(word)));
        files.put(USERS, &present.replace(line, &Vec::from_iter(words).join(" ")), &wanted, SECRET)
    }
}

impl Changes {
    pub(super) fn print(&self, folder: &Folder) -> Result<(), Failure> {
        if let Some(warning) = size_warning(&folder.path(LIST)) {
            warn(&warning);
        }
        if self.0.is_empty() {
            return Ok(());
        }

        let rows = self.0.iter().map(|(host, names)| vec![host.clone(), names.join(" ")]);
        print_line(&table(&["HOST", "CHANGED FILES"], rows.collect()))?;
        print_line(&format!(
            "next: copy them from {}/HOST to /etc/tidings, and run `systemctl reload tidings` on each host\n\
             note: that undoes what was edited only on a host, so make such edits in this folder",
            quoted(&folder.path(HOSTS))
        ))
    }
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

fn line_of_app(users: &str) -> Option<&str> {
    users.lines().find(|line| line.split_whitespace().take(2).eq(["user", "app"]))
}

fn passwords_in(users: &str) -> Vec<&str> {
    let words = line_of_app(users).unwrap_or_default().split_whitespace();
    words.filter(|word| word.starts_with('>')).collect()
}
