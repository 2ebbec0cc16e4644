//! Who may use the port: the users of `redis_users`, or else clients with a token of the file.

use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use tidings_server::api::status::{AclPolicy, Acls};
use tidings_server::config::tokens::{Access, Token, Tokens, read_private};
use tidings_server::config::{Loaded, Settings, existing_path};
use tidings_server::failure::Failure;
use tokio::sync::{Mutex, watch};

use super::errors::{Code, Outcome, plain};
use super::permission::{Permissions, of_category, of_command};
use super::users::{DEFAULT, NAME_BYTES_MAX, Password, User, Users};

/// The commands of a `read` token.
static READERS: LazyLock<Permissions> = LazyLock::new(|| {
    let changing = of_command("publish") | of_command("spublish") | of_command("script|flush");
    !(of_category("write") | of_category("admin") | changing)
});

#[derive(Clone, PartialEq)]
pub struct Logins {
    source: Source,
    /// Whether the agent follows ACLs now. Its files were accepted without them, so they may let
    /// anybody in.
    is_under_acls: bool,
}

#[derive(Clone, PartialEq)]
enum Source {
    Anybody,
    Tokens(Tokens),
    Users(UserFile, Users),
}

#[derive(Clone, PartialEq)]
struct UserFile {
    path: PathBuf,
    /// Why no key may be open to clients without a password.
    guarded_because: Option<&'static str>,
}

/// What a client has presented. It has both hashes, because a reload can change the source.
#[derive(Clone)]
pub(super) struct Credentials {
    name: Vec<u8>,
    password: Password,
    token: Token,
}

/// The logins in force. A change also applies to open connections.
#[derive(Clone)]
pub struct Gate {
    logins: watch::Sender<Logins>,
    /// Only one `ACL LOAD` reads the file at a time.
    loading: Arc<Mutex<()>>,
}

impl Logins {
    /// Reads the file that `loaded` names, for the ports and the default policy of `running`.
    pub fn load(loaded: &Loaded, running: &Settings) -> Result<Logins, Failure> {
        let ports = [("redis", running.redis), ("redis_tls", running.redis_tls)];
        let guarded = ports.into_iter().find_map(|(key, addr)| {
            let why = match addr?.ip().to_canonical().is_loopback() || running.is_dev {
                true => running.acl_default_policy.map(|_| "acl_default_policy is set")?,
                false => "other hosts can reach the Redis port",
            };
            Some((key, addr?, why))
        });
        if let Some(path) = &loaded.settings.redis_users {
            let file = UserFile { path: path.clone(), guarded_because: guarded.map(|it| it.2) };
            return file
                .read()
                .map_err(|it| loaded.refuse("redis_users", &existing_path(path), &it));
        }
        match (Tokens::load(loaded, running)?.filter(|file| file.guards(running)), guarded) {
            (Some(tokens), _) => Ok(Logins::of(Source::Tokens(tokens))),
            (None, None) => Ok(Logins::of(Source::Anybody)),
            (None, Some((key, addr, why))) => {
                let files = "--redis-users FILE or --http-tokens FILE as well";
                Err(loaded.refuse(key, &addr.to_string(), &format!("{files}, because {why}")))
            }
        }
    }

    fn of(source: Source) -> Logins {
        Logins { source, is_under_acls: false }
    }

    pub(super) fn user(&self, given: Option<&Credentials>) -> Option<Arc<User>> {
        let (name, access) = match &self.source {
            Source::Users(_, users) => {
                let name = given.map_or(DEFAULT.as_bytes(), |it| &it.name);
                let user = users.log_in(name, given.map(|it| it.password))?;
                let is_barred = self.is_under_acls && user.takes_any_password;
                return if is_barred { user.without_data().map(Arc::new) } else { Some(user) };
            }
            Source::Tokens(tokens) => {
                let access = tokens.access_of(given?.token)?;
                (format!("file:{access}"), access)
            }
            Source::Anybody if self.is_under_acls => return None,
            Source::Anybody => (DEFAULT.to_owned(), Access::Write),
        };
        let commands = match access {
            Access::Metrics => return None,
            Access::Read => *READERS,
            Access::Write | Access::Management => !Permissions::NONE,
        };
        Some(Arc::new(User::with_all_keys(name, commands)))
    }

    /// For a client of another agent, only a password or a token counts.
    pub(super) fn proven_user(&self, given: &Credentials) -> Option<Arc<User>> {
        match self.source {
            Source::Anybody => None,
            Source::Tokens(_) | Source::Users(..) => {
                self.user(Some(given)).filter(|user| !user.takes_any_password)
            }
        }
    }

    pub(super) fn users(&self) -> Option<&Users> {
        match &self.source {
            Source::Users(_, users) => Some(users),
            Source::Anybody | Source::Tokens(_) => None,
        }
    }
}

/// Says what is expected, if the text is no file of users.
pub fn check_users(text: &str) -> Result<(), String> {
    Users::parse(text).map(drop)
}

impl UserFile {
    /// An error says what was expected.
    fn read(self) -> Result<Logins, String> {
        let mut users = Users::parse(&read_private(&self.path, "users")?)?;
        if let (Some(name), Some(why)) = (users.unprotected(), self.guarded_because) {
            return Err(format!("a password or no keys for the user {name:?}, because {why}"));
        }
        if self.guarded_because.is_some() {
            users.close_open_channels();
        }
        Ok(Logins::of(Source::Users(self, users)))
    }
}

impl Credentials {
    pub(super) fn new(name: &[u8], secret: &[u8]) -> Credentials {
        // What is cut here is still too long to be the name of a user.
        let name = name[..name.len().min(NAME_BYTES_MAX + 1)].to_vec();
        Credentials { name, password: Password::of(secret), token: Token::of(secret) }
    }
}

impl Gate {
    pub fn new(logins: Logins) -> Gate {
        Gate { logins: watch::Sender::new(logins), loading: Arc::default() }
    }

    /// Returns whether the users have changed.
    pub fn replace(&self, logins: Logins) -> bool {
        let differ = self.logins.borrow().users() != logins.users();
        self.logins.send_modify(|current| current.source = logins.source);
        differ
    }

    /// Demands a password whenever these ACLs are on, as an agent with `acl_default_policy` does.
    pub fn follow(&self, mut acls: watch::Receiver<Acls>) {
        let logins = self.logins.clone();
        let apply = move |acls: &Acls| {
            let is_on = acls.default_policy != AclPolicy::Off;
            logins.send_if_modified(|it| std::mem::replace(&mut it.is_under_acls, is_on) != is_on);
        };
        apply(&acls.borrow_and_update());
        tokio::spawn(async move {
            while acls.changed().await.is_ok() {
                apply(&acls.borrow_and_update());
            }
        });
    }

    pub(super) fn proven_user(&self, given: &Credentials) -> Option<Arc<User>> {
        self.logins.borrow().proven_user(given)
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Logins> {
        self.logins.subscribe()
    }

    /// `ACL LOAD`.
    pub(super) async fn reread(&self) -> Outcome {
        let _turn = self.loading.lock().await;
        let before = self.logins.borrow().clone();
        let Source::Users(file, _) = &before.source else {
            return Err(plain("this agent has no file of users: set redis_users"));
        };
        let file = file.clone();
        let read = tidings::threads::run(move || file.read()).await;
        let newer =
            read.map_err(|it| Code::Err.because(format!("nothing changed: expected {it}")))?;
        // A reload may have read a later version meanwhile.
        let is_applied = self.logins.send_if_modified(|current| {
            let is_latest = current.source == before.source || current.source == newer.source;
            if is_latest {
                current.source = newer.source;
            }
            is_latest
        });
        if is_applied { Ok(()) } else { Err(plain("a reload came between: try again")) }
    }
}
