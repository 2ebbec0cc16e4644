// The certificates of the members, and the authorities and issuers that have signed them.

import { SLOW_POLL_MS, path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import { problemOf, toneOfProblem } from "../levels.js";
import {
  Answer, Card, Empty, Facts, List, PagedList, Prose, Row, Search, State, Text, Title, Toolbar, html,
} from "../parts.js";
import { link } from "../route.js";
import { contains, day, duration, expiry, many, some } from "../text.js";

export function Certificates({ cluster, parameters, search }) {
  const found = usePoll(path("tidings/signatures"), { every: SLOW_POLL_MS });
  const report = found.error?.status ? null : found.data;
  if (report?.mode === "off") {
    return html`<${Empty}>Signatures are off at this agent, so it has no certificate. The setting <code>signatures</code> turns them on.<//>`;
  }

  const holders = report ? holdersOf(report) : [];
  const matches = ({ name, flaw, signer, roles = [], services = [] }) => contains(search, name, flaw, signer, ...roles, ...services);
  const row = (holder) => (holder.flaw ? refused(holder, report.mode, cluster) : accepted(holder, cluster));
  const show = () => html`<${PagedList} of=${holders.filter(matches)} row=${row} parameters=${parameters} none="No member signs." />`;

  return html`
    <${Toolbar}>
      <${Title}><a href=${link("members")}>Members</a> / Certificates<//>
      <${Search} label="Search names, roles and signers" value=${search} />
    <//>
    <${Card} title="Members" total=${holders.length} wide>
      <${Answer} of=${found} show=${show} />
      <${Command} line=${command("certificates")} />
    <//>
    ${report && html`<${Trust} report=${report} search=${search} />`}`;
}

// Each member once: first those that are refused, then those whose certificate ends soonest.
export function holdersOf({ members, refused: flawed, issuers, lacking_roles, unlisted_services }) {
  const flawedNames = new Set(flawed.map((member) => member.name));
  const signers = new Map(issuers.map(({ id, name }) => [id, `intermediate CA ${name}`]));
  const described = (member) => ({
    ...member,
    signer: signers.get(member.authority) ?? `CA ${member.authority}`,
    lacks: [
      ...lacking_roles.filter(({ name }) => name === member.name).map(({ role }) => `the role ${role}`),
      ...unlisted_services.filter(({ node }) => node === member.name).map(({ service }) => `the service ${service}`),
    ],
  });

  const valid = members.filter((member) => !flawedNames.has(member.name)).map(described);
  return [...flawed, ...valid.sort((one, other) => one.expires_ms - other.expires_ms)];
}

function refused({ name, flaw, reason }, mode, cluster) {
  const tone = toneOfProblem(cluster, "uncertified") ?? "warn";
  const sentence = `It ${mode === "require" ? "is" : "would be"} refused because ${reason}.`;
  return html`<${Row} key=${name} name=${name} href=${link("members", name)} state=${html`<${State} of=${flaw} tone=${tone} />`}>
    <span class="line"><${Prose} of=${sentence} /></span>
  <//>`;
}

function accepted({ name, mode, signer, expires_ms, roles, services, lacks }, cluster) {
  // Hosts that enrol have short certificates, so only the member knows whether its own is due.
  const isDue = problemOf(cluster, "certificate_expires")?.members?.includes(name);
  const tone = expires_ms <= cluster.now_ms ? toneOfProblem(cluster, "certificate_expired") ?? "warn" : isDue ? "warn" : "good";

  const facts = [`until ${day(expires_ms)}`, signer, offers(services), mode === "warn" && "mode warn"];
  const badges = roles.map((role) => html`<span class="badge">${role}</span>${" "}`);
  return html`<${Row} key=${name} name=${name} href=${link("members", name)} more=${[badges, listed(facts)]}
    state=${html`<${State} of=${expiry(expires_ms, cluster.now_ms)} tone=${tone} />`}>
    ${lacks.length > 0 && html`<span class="line"><${Text} of="It offers what its certificate lacks: ${some(lacks)}." /></span>`}
  <//>`;
}

function Trust({ report: { mode, authorities, revoked, issuers }, search }) {
  const matching = revoked.filter((name) => contains(search, name));
  const facts = {
    mode,
    "signing CAs": authorities.map((id) => html`<div><code>${id}</code></div>`),
    revoked: html`<${Text} of=${some(matching) || (revoked.length ? many(revoked.length, "other name") : "none")} />`,
  };

  return html`
    <${Card} title="What this agent trusts" wide=${issuers.length === 0}><${Facts} of=${facts} /><//>
    ${issuers.length > 0 && html`<${Card} title="Intermediate CAs" total=${issuers.length}><${List} of=${issuers} row=${issuer} /><//>`}`;
}

function issuer({ id, name, authority, names, except, services, lifetime_ms, revoked }) {
  const facts = [`for ${some(names)}`, except.length > 0 && `except ${some(except)}`, offers(services), `CA ${authority}`];
  const state = revoked ? "revoked" : `certificates last ${duration(lifetime_ms)}`;
  return html`<${Row} key=${id} name=${name} state=${html`<span class="when">${state}</span>`} more=${listed(facts)} />`;
}

const offers = (services) => services.length > 0 && `may offer ${some(services)}`;
const listed = (facts) => html`<${Text} of=${facts.filter(Boolean).join(" · ")} />`;
