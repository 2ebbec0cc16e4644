// Feature flags with their rollouts.

import { path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import { Answer, Card, PagedList, Row, Search, State, Text, Toolbar, html, joined } from "../parts.js";
import { ago, contains, count, many } from "../text.js";

export function Flags({ cluster, parameters, search }) {
  const found = usePoll(path("tidings/flags"));
  const urgency = ({ stage }) => (stage?.stopped ? 2 : stage ? 1 : 0);
  const flags = found.data?.filter((it) => contains(search, it.name)).sort((a, b) => urgency(b) - urgency(a));
  const show = () => html`<${PagedList} of=${flags} row=${(it) => row(it, cluster.now_ms)} parameters=${parameters}
    none=${html`There are no flags. <code>tidings flag set NAME VALUE</code> creates one.`} />`;
  return html`
    <${Toolbar}><${Search} label="Search flags" value=${search} /><//>
    <${Card} title="Flags" total=${flags?.length} wide>
      <${Answer} of=${found} show=${show} />
      <${Command} line=${command("flag list")} />
    <//>`;
}

const Value = ({ of }) => html`<code><${Text} of=${JSON.stringify(of)} /></code>`;

function row({ name, type, value, base, stage, concurrent, at_ms }, now) {
  const [text, tone] = !stage ? ["on all members", "good"] : stage.stopped ? ["stopped", "bad"] : ["rolling out", "warn"];
  const more = joined([
    html`<${Value} of=${base} />`,
    type,
    `changed ${ago(at_ms, now)}`,
    concurrent > 0 && many(concurrent, "concurrent change"),
  ]);
  return html`<${Row} key=${name} name=${name} state=${html`<${State} of=${text} tone=${tone} />`} more=${more}>
    ${stage && rollout(name, stage, value)}
  <//>`;
}

function rollout(name, { value, percent, zone, tolerate, stopped, members, members_total }, here) {
  const where = zone == null ? "all members" : html`zone <${Text} of=${zone} />`;
  const reached = stopped ? 0 : members;
  return html`
    <span class="line">
      <${Value} of=${value} /> for ${percent} % of ${where}:${" "}
      ${count(reached)} of ${many(members_total, "member")} now. This agent has <${Value} of=${here} />.
      ${tolerate && ` It stops if more than ${tolerate} % of its members fail.`}
    </span>
    <div class="bar">
      <span class="warn" style=${{ flexGrow: reached }} />
      <span class="rest" style=${{ flexGrow: members_total - reached }} />
    </div>
    ${stopped?.map((reason) => html`<span class="line">Stopped: <${Text} of=${reason} /></span>`)}
    <span class="line">${stopped ? "To end the stage:" : "To give its value to all members:"}</span>
    <code class="command">${command(stopped ? "flag rollback" : "flag promote", [name])}</code>`;
}
