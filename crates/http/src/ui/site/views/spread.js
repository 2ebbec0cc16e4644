// How the last write of a key reached each member, and who lacks it.

import { usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import { Lanes } from "../lanes.js";
import { Answer, Card, Empty, List, PAGE, Row, State, Text, html } from "../parts.js";
import { link } from "../route.js";
import { clock, contains, count, duration, many } from "../text.js";
import { keyspaceFlag } from "./keys.js";

// A trace asks every member, so it is repeated only when the key or the members change.
export function Spread({ place: { keyspace, bytes, url }, version, members, search }) {
  const options = { once: true, version: `${version} ${members?.failed} ${members?.left}`, also: 504 };
  const found = usePoll(url("tidings/trace", { keyspace, timeout: "700ms" }), options);
  const action = html`<span>
    ${found.at && `asked at ${clock(found.at)} · `}<button class="plain" onClick=${found.again}>Ask again</button>
  </span>`;
  return html`<${Card} title="Spread of the last write" action=${action} wide>
    ${found.error?.status === 404
      ? html`<${Empty}>This agent knows no write of this key.<//>`
      : html`<${Answer} of=${found} show=${(trace) => [trace.writes && spread(trace, search), trace.deletes?.map(deleted)]} />`}
    <${Command} line=${command("trace", [bytes], keyspaceFlag(keyspace))} />
  <//>`;
}

function deleted({ name, node, at_ms }) {
  return html`<p>Deleted by <${Text} of=${name ?? node} /> at ${new Date(at_ms).toLocaleString()}.</p>`;
}

function spread({ have, missing, unreachable, failed = [] }, search) {
  const lacking = [
    ...missing.map(({ name, why }) => ({ name, text: why === "not applied" ? "lacks it" : why, tone: "warn" })),
    ...[...new Set([...unreachable, ...failed])].map((name) => ({ name, text: "failed; may lack it", tone: "bad" })),
  ];
  const holders = have.toSorted((a, b) => (a.delay_ms ?? 0) - (b.delay_ms ?? 0))
    .map((it) => ({ name: it.name, text: "has it", tone: "good", more: arrival(it) }));
  const all = [...lacking, ...holders];
  const matching = all.filter((it) => contains(search, it.name, it.text));
  const row = ({ name, text, tone, more }) => html`<${Row} name=${name} href=${link("members", name)}
    state=${html`<${State} of=${text} tone=${tone} />`} more=${more} />`;
  const last = Math.max(0, ...have.map((it) => it.delay_ms ?? 0));
  const who = lacking.length ? `${count(have.length)} of ${many(all.length, "member")}` : "Every member";
  return html`
    <p class="summary">
      ${who} ${lacking.length && have.length > 1 ? "have" : "has"} the last write.
      ${last > 0 && ` The slowest got it after ${duration(last)}.`}
    </p>
    ${last > 0 && html`<${Lanes} label="When each member got the write, by its way; the list below has the same"
      lanes=${lanes(have)} start=${0} end=${1.05 * last} tick=${duration} />`}
    <${List} of=${matching.slice(0, PAGE)} row=${row} search=${search} />
    ${matching.length > PAGE && html`<${Empty}>${count(matching.length - PAGE)} more; the search finds them.<//>`}`;
}

// The way of the write to a member, and the place of that way in the drawing.
function wayOf({ path, hops }) {
  if (path === "own") return { label: "written", order: 0, tone: "ink" };
  if (path === "sync") return { label: "by a sync", order: Infinity, tone: "warn" };
  return { label: hops == null ? `by ${path}` : many(hops, "hop"), order: hops ?? 256, tone: "good" };
}

function arrival(holder) {
  const { path, delay_ms } = holder;
  if (path == null) return "it does not remember how it got the write";
  if (path === "own") return "written here";
  const how = { tree: " along the tree", gossip: " by gossip" }[path];
  return `${delay_ms == null ? "" : `after ${duration(delay_ms)} · `}${wayOf(holder).label}${holder.hops == null ? "" : how ?? ""}`;
}

function lanes(have) {
  const byLabel = new Map();
  for (const holder of have.filter((it) => it.path === "own" || (it.path && it.delay_ms != null))) {
    const { label, order, tone } = wayOf(holder);
    if (!byLabel.has(label)) byLabel.set(label, { label, order, marks: [] });
    byLabel.get(label).marks.push({ from: holder.delay_ms ?? 0, tone, title: `${holder.name}: ${arrival(holder)}` });
  }
  return [...byLabel.values()].sort((a, b) => a.order - b.order)
    .map(({ label, order, marks }) => ({ label: order ? `${label} (${count(marks.length)})` : label, marks }));
}
