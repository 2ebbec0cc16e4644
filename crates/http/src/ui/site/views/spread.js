// How the last write of a key reached each member, and who lacks it.

import { useEffect, useState } from "../vendor/hooks.js";
import { POLL_MS, request } from "../agent.js";
import { Command, command } from "../command.js";
import { Lanes } from "../lanes.js";
import { Answer, Card, Empty, PAGE, Page, Row, State, Text, html } from "../parts.js";
import { link } from "../route.js";
import { ago, clock, contains, count, duration, many } from "../text.js";
import { keyspaceFlag } from "./keys.js";

const FOLLOW_MS = 60000;

export function Spread({ place: { keyspace, bytes, url }, cluster: { members, now_ms }, search }) {
  const [round, setRound] = useState(0);
  const version = `${round} ${members?.alive + members?.suspect} ${members?.failed} ${members?.left}`;
  const found = useTrace((member) => url("tidings/trace", { keyspace, timeout: "700ms", member }), version);
  const action = html`<span>
    ${found.at && `${found.isFollowing ? "still asking" : `asked at ${clock(found.at)}`} · `}
    <button class="plain" onClick=${() => setRound(round + 1)}>Ask again</button>
  </span>`;
  const show = (trace) => [trace.writes && spread(trace, search, found.isFiltered), trace.deletes.map((it) => deleted(it, now_ms))];

  return html`<${Card} title="Spread of the last write" action=${action} wide>
    ${found.error?.status === 404 ? html`<${Empty}>This agent knows no write of this key.<//>` : html`<${Answer} of=${found} show=${show} />`}
    <${Command} line=${command("trace", [bytes], keyspaceFlag(keyspace))} />
  <//>`;
}

// Asks all members once for each `version`, and then, for a minute, only those that lack the write.
function useTrace(urlFor, version) {
  const [state, setState] = useState({});
  useEffect(() => {
    const [until, listening] = [Date.now() + FOLLOW_MS, new AbortController()];
    let timer;
    async function ask(known) {
      const asked = known?.missing.slice(0, PAGE).map(({ name }) => name);
      const { error, data } = await request(urlFor(asked), { also: 504 }).catch((error) => ({ error }));
      if (listening.signal.aborted) return;
      if (data && known && JSON.stringify(data.writes) !== JSON.stringify(known.writes)) return ask();

      const trace = error ? known : known ? merged(known, data, asked) : data;
      const isFollowing = error ? !(error.status < 500) : trace.missing.length > 0 && Date.now() < until;
      setState((old) => (error ? { ...old, error } : { data: trace, at: Date.now(), isFiltered: hidesMembers(trace), isFollowing }));
      clearTimeout(timer);
      if (isFollowing) timer = setTimeout(ask, POLL_MS, trace);
    }

    addEventListener("token", () => (setState({}), ask()), { signal: listening.signal });
    ask();
    return () => {
      listening.abort();
      clearTimeout(timer);
    };
  }, [version]);
  return state;
}

// A trace counts all members, but names only those that the token may read.
const hidesMembers = ({ have, missing, failed, members }) => have.length + missing.length + failed.length < members;

// Those that were just asked go to the end, so that all get their turn.
function merged(known, answer, asked) {
  const arrived = answer.have.filter(({ name }) => asked.includes(name));
  const missing = [...known.missing.slice(asked.length), ...answer.missing];
  return { ...answer, applied: known.applied + arrived.length, have: [...known.have, ...arrived], missing };
}

const deleted = ({ name, at_ms }, now) =>
  html`<${Empty}>Deleted${name && html` by <${Text} of=${name} />`} at ${clock(at_ms)}, ${ago(at_ms, now)}.<//>`;

function spread({ writes, applied, members, have, missing, failed, deletes }, search, isFiltered) {
  const isDelete = deletes.some(({ writer, seq }) => writer === writes.writer && seq === writes.to);
  const it = isDelete ? "the delete" : "it";
  const all = [
    ...missing.map(({ name, why }) => ({ name, text: why === "not applied" ? `lacks ${it}` : why, tone: "warn" })),
    ...failed.map((name) => ({ name, text: `failed; may lack ${it}`, tone: "bad" })),
    ...have.toSorted((a, b) => (a.delay_ms ?? Infinity) - (b.delay_ms ?? Infinity))
      .map((holder) => ({ name: holder.name, text: `has ${it}`, tone: "good", more: arrival(holder) })),
  ];
  const matching = all.filter(({ name, text }) => contains(search, name, text));
  const row = ({ name, text, tone, more }) => html`<${Row} name=${name} href=${link("members", name)}
    state=${html`<${State} of=${text} tone=${tone} />`} more=${more} />`;

  const delays = have.map((holder) => (holder.path === "own" ? 0 : holder.delay_ms)).filter((delay) => delay != null);
  const [last, unknown] = [Math.max(0, ...delays), applied - delays.length];
  const who = applied === members ? "Every member has" : `${count(applied)} of ${many(members, "member")} ${applied === 1 ? "has" : "have"}`;
  const when = isFiltered ? null // the hidden members may have any time
    : unknown > 0 ? `The time is unknown for ${count(unknown)} of them.`
    : last > 0 && `The slowest of them got it after ${duration(last)}.`;
  return html`
    <p class="summary">${who} ${isDelete ? "the delete" : "the last write"}. ${when}</p>
    ${last > 0 && html`<${Lanes} label="When each member got the write, by its way; the list below has the same"
      lanes=${lanes(have)} start=${0} end=${1.05 * last} tick=${duration} />`}
    <${Page} of=${matching.slice(0, PAGE)} total=${matching.length} row=${row} search=${search} />
    ${applied > 1 && have.length > 0 && html`<p class="hint legend">
      A hop is one step from a member to the next: along the tree, which sends each member one copy, or by gossip to random members.
      A sync repairs a write that a member has missed, and its time comes from the clocks.
      A time is unknown if the member was paused, down or cut off, or if its clock differs from the writer's.
    </p>`}`;
}

// The way of the write to a member, and the place of that way in the drawing.
function wayOf({ path, hops }) {
  if (path === "own") return { label: "written", order: 0, tone: "ink" };
  if (path === "sync") return { label: "by a sync", order: Infinity, tone: "warn" };
  return { label: hops == null ? `by ${path}` : many(hops, "hop"), order: hops ?? 256, tone: "good" };
}

function arrival(holder) {
  const { path, delay_ms } = holder;
  if (path == null) return "time and way unknown";
  if (path === "own") return "took it from the client";
  const how = { tree: " along the tree", gossip: " by gossip" }[path];
  return `${delay_ms == null ? "time unknown" : `after ${duration(delay_ms)}`} · ${wayOf(holder).label}${holder.hops == null ? "" : how ?? ""}`;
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
