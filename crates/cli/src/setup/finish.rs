//! `setup finish`: founds the log and the ring, and creates the first tokens. It skips each step that
//! is done, so repeating it resumes it.

use std::path::Path;
use std::time::{Duration, Instant};

use tidings_server::acl::WAN_POLICY;
use tidings_server::api::members::Member;
use tidings_server::api::sites::Site;
use tidings_server::api::status::Status;
use tidings_server::api::verdict::{Level, Problem, Verdict};
use tidings_server::api::{consensus, ring};
use tidings_server::config::strong::ALL_KEYS;
use tidings_server::failure::{Failure, print_error};

use super::asking::{first_ready, get, voters};
use super::checking::{Findings, check_applied};
use super::folder::{ENV, Folder, TLS_CA, WAN_RULES, quoted, read_if_present};
use super::host::Sources;
use super::inventory::Inventory;
use super::report::{Output, Report};
use super::tokens::{Token, create_policy, empty_policy, grant};
use super::{settings, sharing, validating};
use crate::client::{Client, segment};
use crate::daemon::Daemon;
use crate::input::read_json;
use crate::output::{plain, to_json, warn};
use crate::progress::Progress;
use crate::running::block_on;

pub(super) fn run(
    path: &Path,
    timeout: Duration,
    output: Output,
    daemon: &Daemon,
) -> Result<(), Failure> {
    let (folder, mut inventory) = validating::open(path, daemon)?;
    if inventory.groups.iter().any(|group| inventory.state.issuer_of(&group.name).is_none())
        || !folder.has(TLS_CA)
    {
        return Err(Failure::Failed(format!(
            "run `tidings setup apply {}` first",
            quoted(folder.root())
        )));
    }
    Sources { folder: &folder, inventory: &inventory, pool: None }.update_env()?;

    let voters = voters(&folder, &inventory)?;
    block_on(async {
        let (agent, status) = until("the agents", timeout, || ready(&voters, &inventory)).await?;
        sharing::check_voters(&folder, &inventory).await?;

        let has_log = status.consensus.is_some_and(|it| it.log.is_some());
        let has_ring = status.store.is_some_and(|it| it.epoch.is_some());
        if !inventory.state.founded {
            step("creating the tokens", create_tokens(agent, &folder)).await?;
            if inventory.wan.is_some() {
                let rules = folder.read(WAN_RULES)?;
                step("admitting other sites", create_policy(agent, WAN_POLICY, &rules)).await?;
            }
            if !has_log {
                step("creating the Raft log", found_log(agent, &inventory)).await?;
            }
            if !has_ring {
                step("making the ring", make_ring(agent, &inventory)).await?;
            }
            inventory.state.founded = true;
            folder.save(&inventory)?;
        } else if !has_log {
            // A second log would grant the same locks as the first.
            return Err(agent.failed(
                &"this cluster was bootstrapped before, but the agent knows no Raft log: see \
                  docs/start/production.md#restore-the-cluster, or begin again with `tidings setup init`",
            ));
        }
        step("admitting the groups", admit_groups(agent, &folder, &mut inventory)).await?;
        step("creating the tokens for rechecks", grant(agent, &folder, &mut inventory)).await?;
        check_tokens(agent, &folder, &inventory).await?;

        // If a prefix stays closed, the verdict fails this command, and may name a deeper cause.
        if let Err(failure) = open_prefixes(agent, &folder, &inventory).await {
            warn(&format!("opening the strong prefixes: {failure}"));
        }

        // The hosts come last, because one may start with old files while the health is awaited.
        let health = check_health(agent, &folder, &inventory, timeout, output).await;
        let patience = if health.is_ok() { timeout } else { Duration::ZERO };
        let Err(outdated) = check_hosts(agent, &folder, &inventory, patience).await else {
            return health;
        };

        Err(match health {
            Ok(()) | Err(Failure::PipeClosed) => outdated.after("the cluster is bootstrapped"),
            Err(unhealthy) => outdated.after(&format!("{unhealthy}; also")),
        })
    })?;
    output.line(&format!("next: run `. {}` to use the cluster", quoted(&folder.path(ENV))))?;
    output.end(&folder, &inventory, &Report::default())
}

/// The first voter that is ready. Before the founding, it must see all voters and stores.
async fn ready<'a>(
    voters: &'a [Client],
    inventory: &Inventory,
) -> Result<(&'a Client, Status), Failure> {
    if inventory.state.founded {
        // Voters that have all missed a rotation refuse this folder's token, or have an old CA.
        return first_ready(voters).await.map_err(|failure| {
            let names = Vec::from_iter(inventory.voters().map(|host| &*host.name)).join(" ");
            Failure::Failed(format!("{failure}; if they have older files, run `deploy {names}`"))
        });
    }

    let (agent, status) = first_ready(voters).await?;
    sees_founders(agent, inventory).await?;
    Ok((agent, status))
}

async fn sees_founders(agent: &Client, inventory: &Inventory) -> Result<(), Failure> {
    let alive: Vec<Member> = get(agent, "/v1/tidings/members?status=alive").await?;
    let founders = inventory.members().filter(|it| it.voter || it.store).map(|it| &*it.name);
    let absent = Vec::from_iter(founders.filter(|name| alive.iter().all(|it| it.name != *name)));
    if absent.is_empty() {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "not joined: {}; see `journalctl -u tidings` there, and open port 7946 for UDP and TCP",
        absent.join(", ")
    )))
}

async fn create_tokens(agent: &Client, folder: &Folder) -> Result<(), Failure> {
    for token in [Token::of_operator(), Token::of_dns()] {
        token.replace_restored(agent, folder).await?;
        token.create(agent, folder, &folder.secret(&token.file)?).await?;
    }
    Ok(())
}

/// Each token is created only once, because an operator may have deleted it after a theft.
async fn admit_groups(
    agent: &Client,
    folder: &Folder,
    inventory: &mut Inventory,
) -> Result<(), Failure> {
    for group in &inventory.groups {
        empty_policy(agent, folder, group).await?;
        if inventory.state.admitted.insert(group.name.clone()) {
            let token = Token::of_group(&group.name);
            token.replace_restored(agent, folder).await?;
            token.create(agent, folder, &folder.secret(&token.file)?).await?;
            folder.save(inventory)?;
        }
    }
    Ok(())
}

async fn check_tokens(
    agent: &Client,
    folder: &Folder,
    inventory: &Inventory,
) -> Result<(), Failure> {
    let check = async |token: Token| {
        if inventory.state.has_rotated {
            token.replace_restored(agent, folder).await?;
        }
        // During a rotation, the backup may lack the next token too.
        for next in &folder.secrets(&token.file)?[1..] {
            token.create(agent, folder, next).await?;
        }
        token.check(agent, folder).await
    };

    // The hosts may have got another one or use no DNS, and a group may be closed on purpose.
    let operator = Token::of_operator();
    for token in Token::all(inventory).filter(|token| token.file != operator.file) {
        if let Err(failure) = check(token).await {
            warn(&failure.to_string());
        }
    }
    check(operator).await
}

async fn found_log(agent: &Client, inventory: &Inventory) -> Result<(), Failure> {
    let voters = inventory.voters().map(|it| it.name.clone()).collect();
    let body = to_json(&consensus::Init { voters, import: false })?;
    agent.patient().put(&format!("{LOG}/init"), body).await.map(drop)
}

/// Those that were added to `setup.toml`, or that an interrupted founding has left closed.
async fn open_prefixes(
    agent: &Client,
    folder: &Folder,
    inventory: &Inventory,
) -> Result<(), Failure> {
    let agent = agent.patient();
    for prefix in &inventory.strong {
        let log: consensus::Status = get(&agent, LOG).await?;
        let mut open = log.prefixes.iter().filter(|it| it.open);
        if !open.any(|it| it.prefix == ALL_KEYS || prefix.starts_with(&it.prefix)) {
            agent.put(&format!("{LOG}/prefix?prefix={}", segment(prefix)), "").await?;
            folder.note_change();
        }
    }
    Ok(())
}

async fn make_ring(agent: &Client, inventory: &Inventory) -> Result<(), Failure> {
    // Otherwise the verdict would ask for more owners than the operator has chosen.
    let owners = inventory.members().filter(|host| host.store).count();
    let is_deliberate = owners < 3 && inventory.hosts.len() + inventory.groups.len() > 1;
    let copies = if is_deliberate { format!("?copies={owners}") } else { String::new() };

    let plan: ring::Plan =
        read_json(&agent.patient().put(&format!("{RING}/commit{copies}"), "").await?)?;
    plan.warnings.iter().for_each(|it| warn(&plain(it)));
    Ok(())
}

async fn check_health(
    agent: &Client,
    folder: &Folder,
    inventory: &Inventory,
    timeout: Duration,
    output: Output,
) -> Result<(), Failure> {
    if inventory.gateways().next().is_some() {
        let expected = usize::from(has_seeds(folder, inventory)?);
        let reached = until("a gateway", timeout, || sites(agent, expected)).await;
        output.line(&reached.map_err(|failure| failure.after("the cluster is bootstrapped"))?)?;
    }
    report(agent, timeout, output).await
}

/// Fails unless each live host runs with the latest secrets of the folder.
async fn check_hosts(
    agent: &Client,
    folder: &Folder,
    inventory: &Inventory,
    timeout: Duration,
) -> Result<(), Failure> {
    check_applied(folder, inventory)?;

    let ask = || async move {
        let findings = Findings::collect(agent, folder, inventory).await?;
        if !findings.is_final() {
            findings.verdict()?;
        }
        Ok(findings)
    };

    let findings = until("the hosts", timeout, ask).await?;
    findings.warnings.iter().for_each(|warning| warn(warning));
    findings.verdict()
}

/// The gateways of the first site have none, because the others come later.
fn has_seeds(folder: &Folder, inventory: &Inventory) -> Result<bool, Failure> {
    for gateway in inventory.gateways() {
        let settings = read_if_present(&folder.of_host(gateway).join("agent.toml"))?;
        let seeds = settings.and_then(|text| text.parse::<toml::Table>().ok()?.remove("wan_join"));
        if seeds.is_some_and(|seeds| seeds.get(0).is_some()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Fails unless at least the `expected` number of other sites answers.
async fn sites(agent: &Client, expected: usize) -> Result<String, Failure> {
    let sites: Vec<Site> = get(agent, "/v1/tidings/sites").await?;
    let (own, others) =
        sites.split_first().filter(|(own, _)| !own.gateways.is_empty()).ok_or_else(|| {
            Failure::Failed("none has joined; see `journalctl -u tidings` there".to_owned())
        })?;
    let names = Vec::from_iter(others.iter().filter(|it| it.fault.is_none()).map(|it| &*it.name));
    if names.len() < expected {
        return Err(Failure::Failed(format!(
            "it reaches no other site: start those, check wan_join, and open port {} for UDP and TCP",
            settings::WAN
        )));
    }

    let others = if names.is_empty() { "no other site yet".to_owned() } else { names.join(" ") };
    Ok(plain(&format!("site          {}  reaches {others}", own.name)))
}

/// Prints the verdict in any case, and fails unless the cluster itself is well.
async fn report(agent: &Client, timeout: Duration, output: Output) -> Result<(), Failure> {
    let (lines, verdict) = match until("a good health status", timeout, || works(agent)).await {
        Ok(found) => found,
        Err(failure) => {
            return match output.verdict(get::<Verdict>(agent, VERDICT).await?.widest()) {
                Ok(()) | Err(Failure::PipeClosed) => {
                    Err(failure.after("the cluster is bootstrapped"))
                }
                other => other,
            };
        }
    };
    lines.iter().try_for_each(|line| output.line(&plain(line)))?;
    output.verdict(&verdict)
}

async fn works(agent: &Client) -> Result<([String; 2], Verdict), Failure> {
    let log: consensus::Status = get(agent, LOG).await?;
    let store: ring::Status = get(agent, RING).await?;
    let verdict: Verdict = get(agent, VERDICT).await?;
    // Only further deployments end the exposure of a token, or the first step towards rechecks.
    let is_under_way = |problem: &Problem| {
        problem.name == "enrol_token_exposed"
            || problem.name == "acl_recheck_missing" && problem.level == Level::Warning
    };
    let is_obstacle = |problem: &&Problem| !is_under_way(problem) && !problem.is_of_applications();
    if let Some(worst) = verdict.widest().problems.iter().find(is_obstacle) {
        return Err(Failure::Failed(plain(&worst.what)));
    }
    let Some(leader) = log.leader.filter(|_| crate::ring::waiting::has_started(&store)) else {
        return Err(Failure::Failed("the Raft log or the store has no quorum".to_owned()));
    };
    let strong = Vec::from_iter(log.prefixes.into_iter().map(|it| it.prefix)).join(" ");
    let members = Vec::from_iter(store.members.into_iter().map(|it| it.name)).join(" ");
    let lines = [
        format!("consensus     leader {leader}  strong {strong}"),
        format!("store         members {members}  copies {}", store.copies),
    ];
    Ok((lines, verdict))
}

async fn step(doing: &str, work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let done = Progress::new().during(doing, work).await;
    done.map_err(|it| {
        Failure::Failed(format!("{doing}: {it}; `tidings setup finish` resumes here"))
    })
}

/// Tries again until the time is over. It prints each new reason, and fails with the last one.
async fn until<T, F>(what: &str, timeout: Duration, attempt: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let (began, waiting) = (Instant::now(), format!("waiting for {what}"));
    let (mut progress, mut said, mut said_at) = (Progress::new(), String::new(), began);
    loop {
        let why = match progress.during(&waiting, attempt()).await {
            Err(why) if began.elapsed() < timeout => why.to_string(),
            last => return last.map_err(|it| it.after(&format!("gave up {waiting}"))),
        };
        if why != said && said_at.elapsed() >= QUIET {
            progress.erase();
            print_error(&format!("{waiting}: {why}"));
            (said, said_at) = (why, Instant::now());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

const LOG: &str = "/v1/tidings/consensus";
const RING: &str = "/v1/tidings/ring";
const VERDICT: &str = "/v1/tidings/verdict";
/// The least time before a reason is printed, and between two of them.
const QUIET: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(250);
