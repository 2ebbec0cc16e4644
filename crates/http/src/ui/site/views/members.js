// All members, those in trouble first.

import { path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import { toneOfFailed } from "../levels.js";
import {
  Answer, Card, Empty, PAGE, Page, Row, Search, State, Tabs, Text, Toolbar, html, joined, offsetOf, tagsOf,
  toneOf,
} from "../parts.js";
import { changed, link } from "../route.js";
import { duration, many } from "../text.js";

export function Members({ cluster, parameters, search }) {
  const { status = null, zone } = parameters;
  const tab = (it) => [it ?? "all", changed({ status: it, offset: null }), it === status];
  const certificates = cluster.signatures && html`<a href=${link("certificates")}>Certificates</a>`;
  const inZone = zone != null && html`<span>
    ${zone ? html`in zone <${Text} of=${zone} />` : "without a zone"}${" · "}
    <a href=${changed({ zone: null, offset: null })}>All zones</a>
  </span>`;
  return html`
    <${Toolbar}>
      <${Tabs} label="States" of=${[null, "alive", "suspect", "failed", "left"].map(tab)} />
      <${Search} label="Search names, addresses and tags" value=${search} />
    <//>
    <${MemberList} cluster=${cluster} search=${search} status=${status} zone=${zone} limit=${PAGE}
      offset=${offsetOf(parameters)} action=${inZone || certificates} wide />
    ${status === null && zone == null && html`<${ExternalNodes} cluster=${cluster} search=${search} limit=${PAGE} />`}`;
}

// The first of them. The search finds the others.
export function ExternalNodes({ cluster, search, limit }) {
  const found = usePoll(path("tidings/members", { external: "", search: search || null, limit }));
  const show = (nodes) => html`<${Page} of=${nodes} total=${found.total} row=${(it) => row(it, [], cluster)} />`;
  return found.total > 0 && html`<${Card} title="External nodes" total=${found.total} wide>
    <${Answer} of=${found} show=${show} />
  <//>`;
}

// Without `offset`, it shows only the first page.
export function MemberList({ cluster, search, status, zone, limit, offset, ...card }) {
  const filter = { search: search || null, status, zone };
  const found = usePoll(path("tidings/members", { ...filter, limit, offset }));
  const rolesOf = useRoles(cluster);
  const show = (members) => html`<${Page} of=${members} offset=${offset} total=${found.total}
    row=${(it) => row(it, rolesOf(it), cluster)} search=${search} none="There is no such member." />`;
  return html`<${Card} title="Members" total=${found.total} ...${card}>
    <${Answer} of=${found} show=${show} />
    <${Unlisted} of=${cluster} />
    <${Command} line=${command("members", [], filter)} />
  <//>`;
}

export const Unlisted = ({ of: { unlisted } }) => unlisted > 0 && html`<${Empty}>
  This agent also misses ${many(unlisted, "member")} that it cannot list, because it has had no contact
  since its start, or for very long.
<//>`;

// Returns a function that names the roles of a member. Only the voters know which of them leads.
export function useRoles(cluster) {
  const log = usePoll(cluster.consensus?.log && path("tidings/consensus", { brief: "" }));
  const leader = log.error ? null : log.data?.leader;
  return ({ name, roles = [] }) => (name === leader ? ["leader", ...roles] : roles);
}

// A member that is alive is green only if its checks pass. An external node has nothing but its checks.
export function MemberState({ of: { status, condition }, cluster }) {
  if (status === "failed") return html`<${State} of=${status} tone=${toneOfFailed(cluster)} />`;
  if (!["alive", "external"].includes(status) || !condition) return html`<${State} of=${status} />`;
  return html`<${State} of=${`${status}, ${condition}${condition === "maintenance" ? "" : " check"}`} tone=${toneOf(condition)} />`;
}

function row(member, roles, cluster) {
  const { id, name, status, addr, release, rtt_ms, suppressed } = member;
  const rtt = status === "alive" && rtt_ms != null && `round trip ${duration(rtt_ms)}`;
  const more = [addr, release && `release ${release}`, rtt, suppressed && "flapping", ...tagsOf(member)].filter(Boolean);
  const badge = (role) => html`<span class="badge">${role}</span>${" "}`;
  return html`<${Row} key=${id ?? name} name=${name} href=${link("members", name)} state=${html`<${MemberState} of=${member} cluster=${cluster} />`}
    more=${[roles.map(badge), joined(more.map((it) => html`<${Text} of=${it} />`))]} />`;
}
