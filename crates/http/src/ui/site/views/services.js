// All services, with their instances counted by health.

import { SLOW_POLL_MS, path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import { toneOfFailed } from "../levels.js";
import { Answer, Card, PAGE, Page, Row, Search, State, Text, Toolbar, html, offsetOf } from "../parts.js";
import { link } from "../route.js";
import { count, firstTags } from "../text.js";
import { Departures } from "./departures.js";
import { NEEDS } from "./service.js";

export function Services({ cluster, parameters, search }) {
  return html`
    <${Toolbar}><${Search} label="Search names and tags" value=${search} /><//>
    <${ServiceList} cluster=${cluster} search=${search} limit=${PAGE} offset=${offsetOf(parameters)} wide />
    <${Departures} search=${search} now=${cluster.now_ms} every=${SLOW_POLL_MS} />`;
}

// Without `offset`, it shows only the first page.
export function ServiceList({ cluster, search, limit, offset, ...card }) {
  const filter = { search: search || null };
  const found = usePoll(path("tidings/services", { ...filter, limit, offset }));
  const show = (services) => html`<${Page} of=${services} offset=${offset} total=${found.total}
    row=${(service) => row(service, cluster, found.isFiltered)} search=${search} none="No service is registered." />`;
  return html`<${Card} title="Services" total=${found.total} ...${card}>
    <${Answer} of=${found} show=${show} needs=${NEEDS} />
    <${Command} line=${command("services", [], filter)} />
  <//>`;
}

function toneOfService({ passing, warning, critical, avoided }, cluster) {
  if (warning || avoided) return "warn";
  if (!passing && !critical) return "calm";
  if (!critical) return "good";
  if (!passing) return "bad";

  // Instances also count as critical in maintenance, and on a host whose loss is no problem.
  const isProblem = cluster.failing_checks?.instances > 0 || toneOfFailed(cluster) !== "calm";
  return isProblem ? "warn" : "calm";
}

function row(service, cluster, isFiltered) {
  const { name, tags, passing, warning, critical, avoided } = service;
  const all = passing + warning + critical;
  const text = !all && isFiltered ? "instances hidden" : passing < all ? `${count(passing)} of ${count(all)} passing` : `${count(all)} passing`;
  const silent = avoided ? `, ${count(avoided)} not answering` : "";
  const state = html`<${State} of=${text + silent} tone=${toneOfService(service, cluster)} />`;
  return html`<${Row} key=${name} name=${name} href=${link("services", name)} state=${state}
    more=${tags.length > 0 && html`<${Text} of=${firstTags(tags).join(" · ")} />`} />`;
}
