// The store: a lookup, its members, their shares, and how far a change of the layout has come.

import { path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import { Answer, Card, List, Notice, Row, Search, State, Text, Toolbar, html, joined } from "../parts.js";
import { link } from "../route.js";
import { contains, count, many, size } from "../text.js";
import { Lookup } from "./lookup.js";

const STEPS = new Map(Object.entries({
  copying: "The new owners are copying their partitions",
  switching: "Reads are moving to the new owners",
  releasing: "The members that leave are handing over their records",
}));

export function Store({ parameters, search }) {
  const found = usePoll(path("tidings/ring"));
  const matches = (it) => contains(search, it.name, it.zone);
  const show = (ring) => html`
    ${summary(ring)}
    ${ring.warnings.map((text) => html`<${Notice}><${Text} of=${text} /><//>`)}
    <${List} of=${ring.members.filter(matches)} row=${member} search=${search} />`;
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
  const state = without_quorum
    ? html`<span class="bad">${count(without_quorum)} of ${count(partitions)} partitions have no quorum.</span>`
    : "Every partition has a quorum.";
  const all = copies === 1 ? "one copy" : `${copies} copies`;
  const held = missing_copies
    ? html`<span class="warn">${count(missing_copies)} of ${count(partitions)} partitions have fewer than ${all} in service.</span>`
    : `Each key has ${all}.`;
  return html`<div class="summary">
    ${state} ${held} The ring is in epoch ${epoch}.
    ${step && html`<p>${STEPS.get(step) ?? step}: ${Math.floor(100 * progress)} %.</p>${bar(progress, "warn")}`}
  </div>`;
}

const bar = (share, tone) => html`<div class="bar">
  <span class=${tone} style=${{ flexGrow: share }} /><span class="rest" style=${{ flexGrow: 1 - share }} />
</div>`;

function member({ id, name, zone, weight, partitions, share, leaving, silent, report }) {
  const [text, tone] = silent ? [silent, "bad"]
    : report.damaged ? ["damaged", "bad"]
    : report.full ? ["full", "bad"]
    : report.lacking ? ["may have lost writes", "bad"]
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
    state=${html`<${State} of=${text} tone=${tone} />`}>${bar(share, tone)}<//>`;
}

const placeOf = (zone, weight) => [zone && html`zone <${Text} of=${zone} />`, weight !== 1 && `weight ${weight}`];

const offer = ({ name, zone, weight }) =>
  html`<${Row} key=${name} name=${name} href=${link("members", name)} more=${joined(placeOf(zone, weight))} />`;
