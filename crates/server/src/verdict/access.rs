//! The problems of TLS, policies, enrolment and the audit log.

use tidings::signatures::growth::{Fullness, WIPED};
use tidings_proto::base::shell::word;

use super::facts::Access;
use super::gaps;
use super::words::{expiry, listed, problem, renewal};
use crate::api::verdict::Level::{Critical, Warning};
use crate::api::verdict::Problem;
use crate::tls::Ending;

const ACL_PERCENT_WARNED: usize = 80;

pub(super) fn problems(access: &Access) -> impl Iterator<Item = Option<Problem>> {
    let acl = gaps::problems(&access.gaps).into_iter().chain(acl(access));
    let acl = acl.chain(access.lost_lines.iter().map(|line| Some(lost_line(line))));
    let others = [revocations(access.revocations), audit(access)];
    tls(access).into_iter().chain(acl).chain(enrolment(access)).chain(others)
}

fn tls(access: &Access) -> [Option<Problem>; 5] {
    let refused = access.tls_refused.as_ref().map(|why| {
        let what = format!("this agent has refused its new files for TLS: {why}");
        let cost = "clients still get the old certificate, and a restart may fail";
        let next = "correct the files, and run `tidings reload`";
        problem("tls_files_refused", Warning, &what, cost, next)
    });
    let ending = access.tls_left.map(|left| {
        let (name, level, cost) = match left.is_zero() {
            true => ("tls_expired", Critical, "clients cannot connect with TLS"),
            false => ("tls_expiring", Warning, "afterwards, clients cannot connect with TLS"),
        };
        if access.tls_ending == Ending::Authority {
            let what = format!("the authority of this agent's TLS certificate {}", expiry(left));
            let next = "run `tidings setup rotate FOLDER tls-authority`, because a renewal gains no \
                time. Without a folder of `setup`, replace the authority and its certificates, and \
                run `tidings reload`";
            return problem(name, level, &what, cost, next);
        }

        let what = format!("the TLS certificate of this agent {}", expiry(left));
        let next = renewal("replace `tls_cert_file` and `tls_key_file`, and run `tidings reload`");
        problem(name, level, &what, cost, &next)
    });
    let early = access.is_tls_early.then(|| {
        let what = "the TLS certificate of this agent is not valid yet";
        let cost = "clients cannot connect with TLS, unless this host's clock is behind";
        let next = "compare the clocks of this host and the certificate's issuer. If this one is \
            right, replace `tls_cert_file` and `tls_key_file`, and run `tidings reload`";
        problem("tls_not_yet_valid", Critical, what, cost, next)
    });
    let nameless = access.is_tls_nameless.then(|| {
        let what = "the TLS certificate of this agent has no `subjectAltName`";
        let cost = "commands and most other clients refuse it";
        let next = "issue it again with the names and addresses of the host in `subjectAltName`, \
            and run `tidings reload`";
        problem("tls_without_names", Warning, what, cost, next)
    });
    let invalid = access.tls_objection.as_ref().map(|why| {
        let what = format!("the TLS certificate of this agent is invalid: {why}");
        let cost = "clients that verify its whole chain refuse it";
        let next = renewal("issue it again, and run `tidings reload`");
        problem("tls_invalid", Warning, &what, cost, &next)
    });
    [refused, early, ending, nameless, invalid]
}

fn lost_line(line: &str) -> Problem {
    let what =
        format!("the token in the line `{line}` of `http_tokens` is deleted, expired or unknown");
    let next = "put the secret of a token from `tidings acl token create` into that line, and run \
        `tidings reload`";
    let (cost, next) = match line {
        "dns" => (
            "DNS answers SERVFAIL",
            &*format!(
                "run `tidings setup rotate FOLDER dns-token`, or in a new cluster `tidings setup \
                 finish FOLDER`. Without a folder of `setup`, {next}"
            ),
        ),
        "default" => ("requests without a token are refused", next),
        _ => ("watches cannot read strong keys", next),
    };
    problem(&format!("{line}_token_lost"), Critical, &what, cost, next)
}

fn acl(access: &Access) -> [Option<Problem>; 5] {
    let missing = access.lacks_acl.then(|| {
        let what = "this agent has no copy of the tokens and policies yet";
        let cost = "it accepts only the tokens of its file";
        problem("acl_no_copy", Critical, what, cost, "let it reach a member of its cluster")
    });
    let unreadable = (access.acl_unreadable > 0).then(|| {
        let count = access.acl_unreadable;
        let what = format!("this agent cannot read {count} of the tokens, policies and roles");
        let cost = "it refuses the tokens that depend on them";
        let next = "upgrade this agent, or update or delete the records that its log names";
        problem("acl_unreadable", Critical, &what, cost, next)
    });
    let duplicates = (access.acl_duplicates > 0).then(|| {
        let what = "concurrent writes gave policies or roles one name, or tokens one secret";
        let cost = "links by that name are refused, and only one of those tokens counts";
        let next = "rename one of them, which `tidings acl policy list` or `role list` shows. \
            Replace such tokens, and delete them";
        problem("acl_duplicates", Warning, what, cost, next)
    });
    let revived = access.acl_revived.first().map(|first| {
        let what = format!("the delete of {} has been lost", listed(&access.acl_revived));
        let cost = "agents that have not seen it, or have restarted since, accept what was deleted";
        let (kind, id) = first.split_once('/').unwrap_or_default();
        let next = format!("repeat each delete: `tidings acl {kind} delete --force {}`", word(id));
        problem("acl_delete_lost", Critical, &what, cost, &next)
    });
    [missing, unreadable, revived, duplicates, acl_room(access.acl_percent_used)]
}

fn acl_room(percent: usize) -> Option<Problem> {
    let (name, level, cost) = match percent {
        ..ACL_PERCENT_WARNED => return None,
        100.. => ("acl_full", Critical, "no token, policy or role can be created"),
        _ => ("acl_nearly_full", Warning, "at the limit, no token, policy or role can be created"),
    };
    let what = format!("the ACL records and their deletes take {percent} % of their limit");
    let next = "delete those that you do not need, and forget old deletes with `tidings acl prune`";
    Some(problem(name, level, &what, cost, next))
}

fn enrolment(access: &Access) -> [Option<Problem>; 2] {
    let renewal = access.renewal_fault.as_ref().map(|why| {
        let what = format!("this agent cannot renew its certificate: {why}");
        let cost = "once it expires, the other members drop this agent and its services";
        problem("renewal_failing", Warning, &what, cost, "correct that; the agent keeps trying")
    });
    let issuer = access.issuer_obstacle.as_ref().map(|why| {
        let what = format!("this agent enrols no hosts: {why}");
        let cost = "new hosts wait unless another issuer answers";
        problem("issuer_blocked", Warning, &what, cost, "correct that, or remove `issuer_key`")
    });
    [renewal, issuer]
}

fn revocations(fullness: Fullness) -> Option<Problem> {
    let what = format!("in a file of authorities, the revocations take {}", fullness.if_high()?);
    let cost = "at the limit, no further host can be revoked";
    let next = format!("{}. {WIPED}", fullness.limit.remedy());
    Some(problem("many_revocations", Warning, &what, cost, &next))
}

fn audit(access: &Access) -> Option<Problem> {
    let what = format!("the audit log of this agent fails: {}", access.audit_fault.as_ref()?);
    let cost = "requests are answered, but may leave no record";
    let next = "free or repair the disk of `audit_log`, and check the rights to its folder. If the \
        disk is too slow, turn off `audit_store_writes`";
    Some(problem("audit_failed", Warning, &what, cost, next))
}
