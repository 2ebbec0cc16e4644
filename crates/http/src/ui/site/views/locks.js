// The voters of the Raft log, the locks with their holders, and the sessions.

import { path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import { toneOfProblem } from "../levels.js";
import {
  Answer, Card, Empty, List, MemberLink, Notice, PAGE, Prose, Row, Search, State, Text, Toolbar, html, joined,
} from "../parts.js";
import { link } from "../route.js";
import { contains, count, duration, many } from "../text.js";
import { keyLink } from "./keys.js";

export function Locks({ cluster, search }) {
  return html`
    <${Toolbar}><${Search} label="Search keys, sessions and members" value=${search} /><//>
    ${cluster.consensus?.log ? html`<${Log} cluster=${cluster} search=${search} />` : html`<${Card} title="Locks" wide>
      <${Empty}>
        Locks need a Raft log, and this agent knows none. Start three agents with${" "}
        <code>--voter --data-dir DIR</code>, and name them in this command:
      <//>
      <${Command} line=${command("consensus init", ["NODE1", "NODE2", "NODE3"])} />
    <//>`}`;
}

function Log({ cluster, search }) {
  const filter = { search: search || null };
  const log = usePoll(path("tidings/consensus", { brief: "" }));
  const held = usePoll(path("tidings/consensus/locks", { ...filter, limit: PAGE }));
  const list = (name, row, none) => html`<${Answer} of=${held} show=${(found) => html`
    <${List} of=${found[name]} row=${row} search=${search} none=${none} />
    ${found[`${name}_total`] > PAGE &&
      html`<${Empty}>${count(found[`${name}_total`] - PAGE)} more; the search finds them.<//>`}`} />`;
  const line = command("consensus locks", [], filter);
  const lists = html`
    ${held.data?.stale && html`<p class="wide when">These locks and sessions are one voter's copy, which may be out of date.</p>`}
    <${Card} title="Locks" total=${held.data?.locks_total}>
      ${list("locks", lock, "Nobody holds a lock.")}<${Command} line=${line} />
    <//>
    <${Card} title="Sessions" total=${held.data?.sessions_total}>
      ${list("sessions", session, "There are no sessions.")}<${Command} line=${line} />
    <//>`;
  const refusal = html`<${Card} title="Locks and sessions" wide><${Answer} of=${held} /><${Command} line=${line} /><//>`;

  return html`
    <${Card} title="Voters" wide>
      <${Answer} of=${log} show=${(status) => voters(status, search, cluster)} />
      <${Command} line=${command("consensus status")} />
    <//>
    ${held.error?.status ? refusal : lists}`;
}

function voter({ name, id, role, applied, trouble }, cluster) {
  const row = (state, tone, more) => html`<${Row} key=${id} name=${name} href=${link("members", name)}
    state=${html`<${State} of=${state} tone=${tone} />`} more=${more} />`;
  if (!trouble) return row(role, "good", role !== "spare" && `has applied entry ${count(applied)} of the log`);

  // The agent calls every voter that does not lead a follower, even a dead one.
  const tone = toneOfProblem(cluster, "consensus_no_quorum", "consensus_stuck", "consensus_storage", "consensus_voter_silent");
  return row(html`<${Prose} of=${trouble} />`, tone ?? "warn", role !== "follower" && role);
}

function voters({ leader, term, voters: all, prefixes, withholds_locks }, search, cluster) {
  const row = (listed) => voter(listed, cluster);
  const strong = joined(prefixes.map((it) => html`<code><${Text} of=${it.prefix} /></code>`), ", ");
  return html`
    <p class="summary">
      ${leader === null
        ? "There is no leader, so no lock can be taken or released."
        : html`The leader is <${MemberLink} name=${leader} />, in term ${term}.`}
      ${withholds_locks && " After a recovery, it gives out no locks for a while."}
      ${strong.length > 0 && html` Strong keys are under ${strong}.`}
    </p>
    <${List} of=${all.filter((it) => contains(search, it.name, it.role))} row=${row} search=${search} />`;
}

function lock({ key, session: id, session_name, node, token }) {
  const more = html`session <${Text} of=${session_name || id} /> · fencing token ${token}`;
  return html`<${Row} key=${key} name=${key} href=${keyLink("kv", key)} more=${more}
    state=${html`<span>held by <${MemberLink} name=${node} /></span>`} />`;
}

function session({ id, name, node, ttl_ms, lock_delay_ms, behavior, checks, keys }) {
  const more = joined([
    name && id,
    many(keys, "lock"),
    ttl_ms != null && `TTL ${duration(ttl_ms)}`,
    `lock delay ${duration(lock_delay_ms)}`,
    behavior === "delete" && "deletes its keys when it ends",
    checks.length > 0 && html`depends on <${Text} of=${checks.map((it) => (it === "serfHealth" ? "its node" : it)).join(", ")} />`,
  ]);
  return html`<${Row} key=${id} name=${name || id} more=${more} state=${html`<span>on <${MemberLink} name=${node} /></span>`} />`;
}
