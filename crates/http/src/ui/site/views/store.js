// The store: a lookup, its members, their shares, and how far a change of the layout has come.

import { path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import { toneOfProblem } from "../levels.js";
import { Answer, Bar, Card, Empty, List, Prose, Row, Search, State, Text, Toolbar, html, joined } from "../parts.js";
import { link } from "../route.js";
import { contains, count, many, size } from "../text.js";
import { Lookup } from "./lookup.js";

const STEPS = new Map(Object.entries({
  copying: "The new replicas are copying their partitions",
  switching: "Reads are moving to the new replicas",
  releasing: "The members that leave are handing over their records",
}));

export function Store({ cluster, parameters, search }) {
  const found = usePoll(path("tidings/ring"));
  const matches = (it) => contains(search, it.name, it.zone);
  const toneOfFault = toneOfProblem(cluster, "store_no_quorum", "store_copies_missing", "store_full") ?? "warn";
  const show = (ring) => html`
    ${summary(ring)}
    <${List} of=${ring.members.filter(matches)} row=${(listed) => member(listed, toneOfFault)} search=${search} />
    ${ring.warnings.length > 0 && html`<${Empty}>
      ${joined(ring.warnings.map((text) => html`<${Prose} of=${text} />`), html`<br />`)}
    <//>`}`;
  const offers = found.data?.offers ?? [];
  return html`
    <${Lookup} parameters=${parameters} mayHaveDatabases=${found.data?.databases || found.error?.status === 403} />
    <${Toolbar}><${Search} label="Search members and zones" value=${search} /><//>
    <${Card} title="Ring" total=${found.data?.members.length} wide>
      <${Answer} of=${found} show=${show} />
      <${Command} line=${command("ring status")} />
    <//>
    ${offers.length > 0 && html`<${Card} title="Agents that can join" total=${offers.length} wide>
      <${List} of=${offers.filter(matches)} row=${offer} search=${search} />
      <${Command} line=${command("ring plan")} />
    <//>`}`;
}

function summary({ epoch, copies, step, progress, without_quorum, missing_copies, partitions }) {
  const share = (part) => `${count(part)} of ${count(partitions)} partitions`;
  const state = without_quorum ? `${share(without_quorum)} have no quorum.` : "Every partition has a quorum.";
  const all = copies === 1 ? "one replica" : `${copies} replicas`;
  const held = !missing_copies ? `Each key has ${all}.`
    : missing_copies > without_quorum && `${share(missing_copies)} have fewer than ${all} in service.`;
  return html`<div class="summary">
    ${state} ${held} The ring is in epoch ${epoch}. The bars show each member's share of the partitions.
    ${step && html`<p>${STEPS.get(step) ?? step}: ${Math.floor(100 * progress)} %.</p><${Bar} share=${progress} tone="figure" />`}
  </div>`;
}

function member({ id, name, zone, weight, partitions, share, leaving, silent, report }, toneOfFault) {
  const [text, tone] = silent ? [silent, toneOfFault]
    : report.damaged ? ["corrupt", toneOfFault]
    : report.full ? ["full", "bad"]
    : report.lacking ? ["may have lost writes", toneOfFault]
    : leaving ? ["leaving", "warn"]
    : report.to_copy ? [`${many(report.to_copy, "partition")} to copy`, "warn"]
    : report.ready ? ["ready", "good"] : ["starting", "warn"];
  const held = report && [
    many(report.keys, "key"),
    size(report.bytes),
    report.disk_bytes != null && `${size(report.disk_bytes)} on disk, ${size(report.free_bytes)} free`,
    report.tombstones > 0 && many(report.tombstones, "tombstone"),
    report.strays > 0 && `${many(report.strays, "record")} to hand over`,
    report.hints > 0 && many(report.hints, "hint"),
  ];
  const more = joined([...placeOf(zone, weight), many(partitions, "partition"), ...(held ?? [])]);
  return html`<${Row} key=${id} name=${name} href=${link("members", name)} more=${more}
    state=${html`<${State} of=${text} tone=${tone} />`}><${Bar} share=${share} tone=${tone} /><//>`;
}

const placeOf = (zone, weight) => [zone && html`zone <${Text} of=${zone} />`, weight !== 1 && `weight ${weight}`];

const offer = ({ name, zone, weight }) =>
  html`<${Row} key=${name} name=${name} href=${link("members", name)} more=${joined(placeOf(zone, weight))} />`;
