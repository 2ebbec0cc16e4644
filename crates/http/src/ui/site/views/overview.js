// The overview: problems, tiles, members by zone, alarms, traffic, spread time, and a search of everything.

import { path, usePoll } from "../agent.js";
import { Chart } from "../chart.js";
import { Command, command } from "../command.js";
import { toneOfFailed, verdictOf } from "../levels.js";
import { Answer, Card, Empty, LeftOut, Search, Text, Toolbar, html, toneOf } from "../parts.js";
import { link } from "../route.js";
import { count, duration, size } from "../text.js";
import { OtherProblems } from "../verdict.js";
import { Alarms } from "./alarms.js";
import { KeyList, keyspacesOf } from "./keys.js";
import { ExternalNodes, MemberList, Unlisted } from "./members.js";
import { Next } from "./next.js";
import { ServiceList } from "./services.js";
import { Tiles } from "./tiles.js";

const STATES = ["alive", "suspect", "failed", "left"];
const SHOWN = 6;

export function Overview({ cluster, search, isOld }) {
  const verdict = verdictOf(cluster);
  const all = (view) => html`<a href=${link(view, null, { search: search || null })}>All ${view}</a>`;
  const found = html`
    <${MemberList} cluster=${cluster} search=${search} limit=${SHOWN} action=${all("members")} />
    <${ServiceList} cluster=${cluster} search=${search} limit=${SHOWN} action=${all("services")} />
    <${KeyList} keyspace="kv" prefix="" search=${search} limit=${SHOWN} action=${() => all("keys")} wide />
    ${search && html`<${ExternalNodes} cluster=${cluster} search=${search} limit=${SHOWN} />`}
    ${keyspacesOf(cluster).some((name) => name !== "kv") &&
      html`<p class="wide when">These are keys of the keyspace kv. Search the other keyspaces under “All keys”.</p>`}`;
  const summary = () => html`
    <${Tiles} cluster=${cluster} />
    <${Zones} cluster=${cluster} action=${all("members")} />
    <${ServiceList} cluster=${cluster} search="" limit=${SHOWN} action=${all("services")} />
    <${History} expected=${cluster.spread_ms} />
    <${Alarms} cluster=${cluster} />
    ${verdict.level === "ok" && html`<${Next} cluster=${cluster} />`}`;
  return html`
    ${verdict && html`<${OtherProblems} of=${verdict} isOld=${isOld} />`}
    <${Toolbar}><${Search} label="Search members, services and keys" value=${search} /><//>
    ${cluster.limited && html`<p class="wide when">
      Problems, alarms and charts need a token with <code>agent</code> read.
    </p>`}
    ${search || cluster.limited ? found : summary()}`;
}

function Zones({ cluster, action }) {
  const { zones, zones_total, members, unlisted } = cluster;
  const tone = (status) => (status === "failed" ? toneOfFailed(cluster) : toneOf(status));
  const cell = (zone, status) => zone[status]
    ? html`<a class=${tone(status)} href=${link("members", null, { zone: zone.zone, status })}
        aria-label="${zone[status]} ${status} in ${zone.zone || "no zone"}">${count(zone[status])}</a>`
    : html`<span class="none">0</span>`;
  const row = (zone) => html`<tr key=${zone.zone}>
    <th scope="row">
      <a href=${link("members", null, { zone: zone.zone })}><${Text} of=${zone.zone || "no zone"} /></a>
      <div class="bar">${STATES.map((status) => zone[status] > 0 &&
        html`<span class=${tone(status)} style=${{ flexGrow: zone[status] }} />`)}</div>
    </th>
    ${STATES.map((status) => html`<td>${cell(zone, status)}</td>`)}
  </tr>`;
  const present = ({ alive, suspect, failed }) => alive + suspect + failed;
  const listed = zones.reduce((sum, zone) => sum + present(zone), unlisted);
  return html`<${Card} title="Members" total=${present(members)} action=${action}>
    ${zones.length === zones_total && listed < present(members) && html`<${LeftOut} />`}
    <table class="counts">
      <thead><tr><th scope="col">zone</th>${STATES.map((it) => html`<th scope="col">${it}</th>`)}</tr></thead>
      <tbody>
        ${zones.map(row)}
        ${unlisted > 0 && html`<tr>
          <th scope="row">not listed</th>
          ${STATES.map((it) => html`<td class=${it === "failed" ? tone(it) : "none"}>${it === "failed" ? count(unlisted) : 0}</td>`)}
        </tr>`}
      </tbody>
    </table>
    <${Unlisted} of=${cluster} />
    ${zones_total > zones.length && html`<${Empty}>${count(zones_total - zones.length)} more zones.<//>`}
    <${Command} line=${command("status")} />
  <//>`;
}

function History({ expected }) {
  const history = usePoll(path("tidings/history"));
  const traffic = ({ at_ms, sent_bytes_per_s: sent, received_bytes_per_s: received }) => at_ms.length
    ? html`<${Chart} label="Traffic" times=${at_ms} series=${{ sent, received }}
        unit=${(bytes) => `${size(bytes)}/s`} />`
    : html`<${Empty}>The first sample comes in a few seconds.<//>`;
  const spread = ({ at_ms, spread_p50_ms: median, spread_p99_ms: slow }) => median.some((it) => it != null)
    ? html`<${Chart} label="Spread time" times=${at_ms} series=${{ "99th percentile": slow, median }} unit=${duration} bars />`
    : html`<${Empty}>No update of another member has arrived lately.<//>`;
  const line = command("status", [], { history: true });
  return html`
    <${Card} title="Traffic of this agent">
      <${Answer} of=${history} show=${traffic} /><${Command} line=${line} />
    <//>
    <${Card} title="Spread time" action=${expected > 0 && html`<span>estimated · normal: under ${duration(expected)}</span>`}>
      <${Answer} of=${history} show=${spread} /><${Command} line=${line} />
    <//>`;
}
