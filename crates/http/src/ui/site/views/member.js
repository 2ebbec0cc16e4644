// One member: its checks, its round trips, and each suspicion with its accusers and its end. Or one external node.

import { encoded, path, usePoll } from "../agent.js";
import { Chart } from "../chart.js";
import { Command, command } from "../command.js";
import { Lanes } from "../lanes.js";
import {
  Answer, Card, Empty, Facts, List, MemberLink, Row, Search, State, Text, Title, Toolbar, html, isMaintenance,
  joined, tagsOf,
} from "../parts.js";
import { link } from "../route.js";
import { ago, clock, contains, count, duration } from "../text.js";
import { MemberState, useRoles } from "./members.js";
import { Check } from "./service.js";

// By the outcome of a suspicion: its tone, and what has happened.
const OUTCOMES = new Map(Object.entries({
  open: ["warn", "It is still suspected"],
  refuted: ["good", "It refuted the suspicion"],
  answered: ["good", "It answered this agent"],
  "not confirmed": ["good", "Nobody confirmed the suspicion"],
  verdict: ["bad", "This agent declared it failed"],
  left: ["calm", "It left the cluster"],
  replaced: ["calm", "A new process took its name"],
  reported: ["bad", "Another member declared it failed"],
  unconfirmed: ["bad", "This agent declared it failed, although too few others confirmed that"],
}));
const CAUSES = new Map(Object.entries({ silence: "it did not answer", refused: "its port was closed" }));
const outcomeOf = ({ outcome }) => OUTCOMES.get(outcome) ?? ["warn", outcome];

export function Member({ cluster, name, search }) {
  const found = usePoll(path(`tidings/why/${encoded(name)}`, { external: "" }));
  const card = (show) => html`<${Answer} of=${found} show=${show} missing="This agent knows no member and no external node of this name." />`;
  const known = !found.error?.status && found.data;
  const isExternal = known?.status === "external";
  const rolesOf = useRoles(cluster);
  const now = cluster.now_ms;
  return html`
    <${Toolbar}>
      <${Title}><a href=${link("members")}>Members</a> / <${Text} of=${name} /><//>
      <${Search} label="Search checks, members, services" value=${search} />
    <//>
    <${Card} title=${isExternal ? "External node" : "Member"} wide=${!known || isExternal}>
      ${card((it) => facts(it, rolesOf(it), cluster))}<${Command} line=${command("why", [name])} />
    <//>
    ${known && html`
      ${!isExternal && html`<${Card} title="Round trips from this agent">${card((member) => roundTrips(member, cluster))}<//>`}
      ${known.checks.length > 0 && html`<${Card} title="Checks of the node" total=${known.checks.length} wide>
        ${card((node) => checks(node, search, now))}
      <//>`}
      ${!isExternal && html`<${Card} title="Time line" wide>${card((member) => timeLine(member, search, now))}<//>`}
      <${Card} title="Services" total=${found.data.services_total} wide>
        ${card((member) => html`<${Services} member=${member} search=${search} />`)}
      <//>`}`;
}

function facts(member, roles, cluster) {
  return html`<${Facts} of=${{
    state: html`<${MemberState} of=${member} cluster=${cluster} />${member.suppressed && ", flapping"}`,
    roles: joined(roles),
    address: member.addr,
    release: member.release && html`<${Text} of=${member.release} />`,
    tags: joined(tagsOf(member).map((it) => html`<${Text} of=${it} />`)),
    "round trip": joined([
      member.rtt_ms != null && `${duration(member.rtt_ms)} measured`,
      member.estimate_ms != null && `${duration(member.estimate_ms)} estimated`,
    ]),
    id: member.id,
  }} />`;
}

function checks({ status, checks: all, checks_error }, search, now) {
  const row = (check) => html`<${Check} key=${check.id} of=${check} now=${now} />`;
  return html`
    <${List} of=${all.filter((it) => contains(search, it.name, it.id))} row=${row} search=${search} />
    ${!["alive", "external"].includes(status) && html`<${Empty}>These are its last known results.<//>`}
    ${checks_error && html`<${Empty}>Their output is missing: <${Text} of=${checks_error} /><//>`}`;
}

function roundTrips({ name, round_trips: all }, cluster) {
  if (name === cluster.name) return html`<${Empty}>This member is the agent that serves the page.<//>`;
  if (!all.length) return html`<${Empty}>This agent has not measured one yet.<//>`;
  return html`<${Chart} label="Round trips" times=${all.map((it) => it.at_ms)}
    series=${{ "round trip": all.map((it) => it.ms) }} unit=${duration} />`;
}

function timeLine({ suspicions, changes }, search, now) {
  const matching = [
    ...suspicions.filter((it) => contains(search, "suspected", it.outcome, ...it.accusers.map((by) => by.name))),
    ...changes.filter((it) => contains(search, it.change)),
  ];
  const when = (it) => html`<span class="when">${clock(it.at_ms)} · ${ago(it.at_ms, now)}</span>`;
  const row = (it) => it.change
    ? html`<${Row} key=${it.change + it.at_ms} name=${it.change} state=${when(it)} />`
    : html`<${Row} key=${it.at_ms} name="suspected" state=${when(it)}>${steps(it)}<//>`;
  return html`
    ${suspicions.length + changes.length > 0 && drawing(suspicions, changes, now)}
    ${!suspicions.length && !search && html`<${Empty}>This agent knows of no suspicion of this member.<//>`}
    ${(matching.length > 0 || search) &&
      html`<${List} of=${matching.sort((a, b) => b.at_ms - a.at_ms)} row=${row} search=${search} />`}`;
}

function drawing(suspicions, changes, now) {
  const tone = (change) => (change === "failed" ? "bad" : change === "left" ? "calm" : "good");
  const states = changes.map(({ at_ms, change }, place) => (
    { from: at_ms, to: changes[place + 1]?.at_ms ?? now, tone: tone(change), title: `${change} at ${clock(at_ms)}` }));
  const cases = suspicions.map((it) => (
    { from: it.at_ms, to: it.ended_ms ?? now, tone: "warn", title: `${clock(it.at_ms)}: ${outcomeOf(it)[1]}` }));
  const start = Math.min(now - 60e3, ...[...states, ...cases].map((it) => it.from));
  return html`<${Lanes} label="When the member was alive, failed or suspected; the list below has the same"
    lanes=${[{ label: "state", marks: states }, { label: "suspected", marks: cases }]}
    start=${start} end=${now} tick=${clock} />
    <${Empty}>The state is green while it was alive, red while it had failed, and grey after it left.<//>`;
}

function steps(suspicion) {
  const { at_ms, accusers, ended_ms, outcome, refuted_incarnation } = suspicion;
  const after = (ms) => html`<span class="when">${ms != null && `+${duration(Math.max(0, ms - at_ms))}`}</span>`;
  const [tone, end] = outcomeOf(suspicion);
  const later = outcome !== "refuted" && refuted_incarnation != null ? " Later it refuted that." : "";
  return html`<ol class="steps">
    ${accusers.map((by) => html`<li>
      ${after(by.at_ms)}<span><${MemberLink} name=${by.name} /> suspected it: ${CAUSES.get(by.how) ?? by.how}.</span>
    </li>`)}
    <li>${after(ended_ms)}<span class=${tone}>${end}.${later}</span></li>
  </ol>`;
}

function Services({ member, search }) {
  // An instance in maintenance is critical too. Only its checks tell the two apart.
  const hasCritical = member.status === "alive" && member.services.some(({ status }) => status === "critical");
  const checks = usePoll(hasCritical && path(`health/node/${encoded(member.name)}`)).data ?? [];
  const isResting = (id) => hasCritical && checks.some((check) => isMaintenance(check.CheckID) && ["", id].includes(check.ServiceID));

  const row = ({ name, id, status }) => html`<${Row} key=${id} name=${name}
    href=${link("services", name, { search: member.name })} state=${html`<${State} of=${isResting(id) ? "maintenance" : status} />`}
    more=${id !== name && html`<${Text} of=${id} />`} />`;
  const hidden = member.services_total - member.services.length;
  return html`
    <${List} of=${member.services.filter((it) => contains(search, it.name, it.id))} row=${row}
      search=${search} none="It offers no service." />
    ${hidden > 0 && html`<${Empty}>${count(hidden)} more are neither listed nor searched. Look for them under Services.<//>`}`;
}
