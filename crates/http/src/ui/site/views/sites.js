// All sites with their gateways. Each poll asks every site.

import { SITE_PATIENCE_MS, path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import { toneOfProblem } from "../levels.js";
import { Answer, Card, List, Prose, Row, Search, State, Text, Toolbar, html, joined } from "../parts.js";
import { link } from "../route.js";
import { contains, count, duration, many } from "../text.js";

export function Sites({ cluster, search }) {
  const found = usePoll(path("tidings/sites"), { patience: SITE_PATIENCE_MS });
  const matches = (site) => contains(search, site.name, ...site.gateways.flatMap((it) => [it.name, it.addr]));
  const troubleFirst = (a, b) => Boolean(b.fault) - Boolean(a.fault);
  const show = (sites) => html`
    ${summary(sites)}
    <${List} of=${sites.filter(matches).sort(troubleFirst)} row=${(it) => row(it, it === sites[0], cluster)} search=${search} />`;
  return html`
    <${Toolbar}><${Search} label="Search sites and gateways" value=${search} /><//>
    <${Card} title="Sites" total=${found.data?.length} wide>
      <${Answer} of=${found} show=${show} />
      <${Command} line=${command("sites")} />
    <//>`;
}

function summary(sites) {
  const answered = sites.filter((it) => !it.fault);
  const total = (field) => answered.reduce((sum, it) => sum + it[field], 0);
  return html`<div class="summary">
    ${`${count(answered.length)} of ${many(sites.length, "site")} answered: ${members(total("alive"), total("failed"))}.`}
  </div>`;
}

const members = (alive, failed) => `${many(alive, "member")} alive${failed ? `, ${count(failed)} failed` : ""}`;

function row({ name, gateways, round_trip_ms, alive, failed, fault }, isOwn, cluster) {
  const shown = gateways.filter((it) => (it.is_namesake ? it.status === "alive" : it.status !== "left"));
  const isWeak = shown.some(troubleOf);
  const toneOfFault = toneOfProblem(cluster, "site_unreachable", "site_conflict", "gateways_lost") ?? "warn";
  const [text, tone] = fault ? ["unreachable", toneOfFault] : [members(alive, failed), isWeak ? "warn" : failed ? "calm" : "good"];
  const more = joined([
    isOwn && "this site",
    !fault && round_trip_ms != null && `round trip ${duration(round_trip_ms)}`,
    many(shown.filter((it) => !it.is_namesake).length, "gateway"),
  ]);
  const href = link("services", null, { site: isOwn ? null : name });
  return html`<${Row} key=${name} name=${name} href=${href} state=${html`<${State} of=${text} tone=${tone} />`} more=${more}>
    ${shown.map(gateway)}
    ${fault && html`<span class="line"><strong>Why:</strong> <${Prose} of=${fault} /></span>`}
  <//>`;
}

// The pool is slow to notice a silent gateway, so "alive" would promise too much.
const troubleOf = ({ status, is_namesake }) =>
  is_namesake ? "belongs to a second cluster with this name, and gets no requests" : status !== "alive" && status;

const gateway = (it) => html`<span class="more">
  ${joined([html`<${Text} of=${it.name} /> at ${it.addr}`, troubleOf(it) && html`<span class="warn">${troubleOf(it)}</span>`])}
</span>`;
