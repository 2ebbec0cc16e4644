// All members, those in trouble first.

import { path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import {
  Answer, Card, List, PAGE, Pages, Row, Search, State, Tabs, Text, Toolbar, html, joined, offsetOf, tagsOf,
} from "../parts.js";
import { changed, link } from "../route.js";
import { duration } from "../text.js";

export function Nodes({ parameters, search }) {
  const { status = null, zone } = parameters;
  const tab = (it) => [it ?? "all", changed({ status: it, offset: null }), it === status];
  const action = zone != null && html`<span>
    ${zone ? html`in zone <${Text} of=${zone} />` : "without a zone"}${" · "}
    <a href=${changed({ zone: null, offset: null })}>All zones</a>
  </span>`;
  return html`
    <${Toolbar}>
      <${Tabs} label="States" of=${[null, "alive", "suspect", "failed", "left"].map(tab)} />
      <${Search} label="Search names, addresses and tags" value=${search} />
    <//>
    <${NodeList} search=${search} status=${status} zone=${zone} limit=${PAGE}
      offset=${offsetOf(parameters)} action=${action} wide />`;
}

// Without `offset`, it shows only the first page.
export function NodeList({ search, status, zone, limit, offset, ...card }) {
  const filter = { search: search || null, status, zone };
  const found = usePoll(path("tidings/members", { ...filter, limit, offset }));
  const show = (members) => html`
    <${List} of=${members} row=${row} search=${search} none="There is no such node." />
    ${offset != null && html`<${Pages} offset=${offset} total=${found.total} />`}`;
  return html`<${Card} title="Nodes" total=${found.total} ...${card}>
    <${Answer} of=${found} show=${show} />
    <${Command} line=${command("members", [], filter)} />
  <//>`;
}

function row(member) {
  const { id, name, status, addr, rtt_ms, suppressed } = member;
  const rtt = status === "alive" && rtt_ms != null && `round trip ${duration(rtt_ms)}`;
  const more = [addr, rtt, suppressed && "flapping", ...tagsOf(member)].filter(Boolean);
  return html`<${Row} key=${id} name=${name} href=${link("nodes", name)} state=${html`<${State} of=${status} />`}
    more=${joined(more.map((it) => html`<${Text} of=${it} />`))} />`;
}
