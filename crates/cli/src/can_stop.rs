//! `tidings can-stop`: says with its exit code whether a member may stop now.

use std::time::{Duration, Instant};

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use tidings_server::api::can_stop::CanStop;
use tidings_server::failure::{Failure, print_error};

use super::client::{Answer, Client, segment};
use super::flags::Json;
use super::input::read_json;
use super::output::{plain, print_json, print_line, to_json, warn};
use super::progress::Progress;
use super::running::block_on;

const POLL_PAUSE: Duration = Duration::from_millis(250);

#[derive(clap::Args, Debug)]
#[command(after_help = "Exits with 0 for yes, with 1 for no or if the agent cannot know, and \
    with 2 for a wrong argument or a name that is not in the cluster.")]
pub(crate) struct Flags {
    /// The member [default: the agent that is asked].
    pub(crate) name: Option<String>,
    /// Ask again until the answer is yes, also while the agent does not answer.
    #[arg(long)]
    wait: bool,
    /// Give up waiting after this time.
    #[arg(long, requires = "wait", default_value = "10m", value_name = "DURATION")]
    #[arg(value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    output: Json,
}

pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    let answer = block_on(last_answer(agent, flags))?;
    for warning in &answer.warnings {
        warn(&plain(&format!("{}: {warning}", answer.name)));
    }

    let printed = match (flags.output.json, answer.can_stop) {
        (true, _) => print_json(&to_json(&answer)?),
        (false, true) => print_line(&format!("{} can stop now", plain(&answer.name))),
        (false, false) => Ok(()),
    };
    // A reader that closes the output early must not turn no into yes.
    if answer.can_stop { printed } else { Err(refusal(&answer)) }
}

async fn last_answer(agent: &Client, flags: &Flags) -> Result<CanStop, Failure> {
    let query = flags.name.as_ref().map(|name| format!("?name={}", segment(name)));
    let path = format!("/v1/tidings/can-stop{}", query.unwrap_or_default());
    let (began, mut progress, mut said) = (Instant::now(), Progress::new(), String::new());
    loop {
        let answer = match agent.answer(Method::GET, &path, Bytes::new()).await {
            Ok(answer) if answer.status.is_server_error() => read(&answer),
            Ok(answer) => Ok(read(&answer)?),
            Err(failure) => Err(failure),
        };
        let is_final = answer.as_ref().is_ok_and(|it| it.can_stop || it.lasting);
        if is_final || !flags.wait || began.elapsed() >= flags.timeout {
            return answer;
        }
        let why = answer.map_or_else(|failure| failure, |it| refusal(&it)).to_string();
        if why != said {
            progress.erase();
            print_error(&format!("waiting: {why}"));
            said = why;
        }
        progress.show(format_args!("waiting ({} s)", began.elapsed().as_secs()));
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

fn read(answer: &Answer) -> Result<CanStop, Failure> {
    match answer.status {
        StatusCode::OK => read_json(&answer.body),
        _ => Err(answer.refusal()),
    }
}

fn refusal(CanStop { name, reasons, .. }: &CanStop) -> Failure {
    Failure::Failed(plain(&format!("{name} cannot stop now: {}", reasons.join("; "))))
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    tidings_settings::duration::parse(text).ok_or("expected a duration such as 30m")
}
