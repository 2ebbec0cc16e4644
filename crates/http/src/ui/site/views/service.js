// One service: its instances, the recent changes of their checks, and why an instance is out or gone.

import { encoded, path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import {
  Answer, Card, List, Output, Page, Row, Search, State, Text, Title, Toolbar, html, isMaintenance, joined,
  offsetOf, toneOf,
} from "../parts.js";
import { link } from "../route.js";
import { ago, clock, nodeName, visible } from "../text.js";
import { Departures } from "./departures.js";

// The agent of each listed instance is asked for its results.
const SHOWN = 20;

export const NEEDS = "An instance shows only with read on both its service and its node.";

export function Service({ cluster, name, parameters, search }) {
  const offset = offsetOf(parameters);
  const asked = { search: search || null, limit: SHOWN, offset, history: "" };
  const found = usePoll(path(`tidings/services/${encoded(name)}`, asked));
  const row = (it) => html`<${Instance} key=${`${it.node}/${it.id}`} of=${it} now=${cluster.now_ms} />`;
  const show = (instances) => html`<${Page} of=${instances} offset=${offset} total=${found.total} step=${SHOWN}
    row=${row} search=${search} none="It has no instance." />`;
  return html`
    <${Toolbar}>
      <${Title}><a href=${link("services")}>Services</a> / <${Text} of=${name} /><//>
      <${Search} label="Search instances" value=${search} />
    <//>
    <${Card} title="Instances" total=${found.total} wide>
      <${Answer} of=${found} show=${show} missing="No node offers this service." needs=${NEEDS} />
      <${Command} line=${command("why", [name], { service: true, history: true, search: search || null })} />
    <//>
    <${Departures} service=${name} search=${search} now=${cluster.now_ms} />`;
}

function Instance({ of: instance, now }) {
  const { node, id, address, tags, meta, checks, error, alive } = instance;
  const status = alive && checks.some((check) => isMaintenance(check.id)) ? "maintenance" : instance.status;
  const more = joined([address, id, ...tags].map((it) => html`<${Text} of=${it} />`));
  const pairs = Object.entries(meta ?? {}).map((it) => html`<${Text} of=${it.join("=")} />`);
  return html`<${Row} name=${node} href=${link("members", node)} state=${html`<${State} of=${status} />`} more=${more}>
    ${pairs.length > 0 && html`<span class="more">Meta: ${joined(pairs)}</span>`}
    ${status !== "passing" && html`<span class="line"><${Text} of=${reason({ alive, status, checks })} /></span>`}
    ${error && html`<span class="more">Its results are missing: <${Text} of=${error} /></span>`}
    ${alive && html`<ul class="inside">${checks.map((it) => html`<${Check} key=${it.id} of=${it} now=${now} />`)}</ul>`}
  <//>`;
}

function reason({ alive, status, checks }) {
  if (!alive) return "It is out because its agent has failed.";
  if (status === "maintenance") return "It is out for maintenance.";
  const names = checks.filter((it) => it.status === status).map((it) => `“${it.name}”`);
  const which = names.length === 1 ? `the check ${names[0]}` : `the checks ${names.join(", ")}`;
  return status === "warning"
    ? `It has a warning from ${which}, so clients that ask for passing instances skip it.`
    : `It is out because of ${which}.`;
}

export function Check({ of: { id, name, status, output, history = [], checkers = [], advice }, now }) {
  const changes = history.filter((it, place) => place > 0 && it.status !== history[place - 1].status);
  const square = (it) => html`<span class=${toneOf(it.status)}
    title=${visible(joined([clock(it.at_ms), it.status, it.output]).join(""))} />`;
  const latest = changes.at(-1) ?? history[0];
  const change = (it) => html`<li key=${it.at_ms}>
    ${clock(it.at_ms)} <${State} of=${it.status} /> <${Text} of=${it.output ?? ""} />
  </li>`;
  const checker = (it, place) => html`<li key=${place}>
    <${Text} of=${nodeName(it.node)} /> <${State} of=${it.status} /> <${Text} of=${it.output.trim()} />
  </li>`;
  return html`<${Row} name=${name} state=${html`<${State} of=${isMaintenance(id) ? "maintenance" : status} />`}>
    ${history.length > 0 && html`<span class="more">
      <span class="squares" aria-hidden="true">${history.map(square)}</span>
      ${latest.status} ${changes.length ? "since" : "at least since"} ${clock(latest.at_ms)}, ${ago(latest.at_ms, now)}
    </span>`}
    ${output && (status === "passing"
      ? html`<span class="more clipped"><${Text} of=${output.trim()} /></span>`
      : html`<${Output} of=${output} />`)}
    ${advice && html`<span class="more"><${Text} of=${advice} /></span>`}
    ${checkers.length > 0 && html`<ul class="more" aria-label="Checkers">${checkers.map(checker)}</ul>`}
    ${changes.length > 0 && html`<details class="more">
      <summary>Changes of the status</summary><ul>${changes.toReversed().map(change)}</ul>
    </details>`}
  <//>`;
}
