// Lists and deletes tokens, roles and policies.

import { useState } from "../vendor/hooks.js";
import { SLOW_POLL_MS, encoded, hasToken, path, request, usePoll } from "../agent.js";
import { Confirmation, WRITE_PATIENCE_MS, attempt, useOutcome } from "../changes.js";
import { Command, command } from "../command.js";
import {
  Answer, Card, Empty, Notice, Output, PagedList, Prose, Row, Search, Tabs, Text, Toolbar, html, joined,
} from "../parts.js";
import { link } from "../route.js";
import { contains, expiry } from "../text.js";
import { NewRecord, Secret } from "./granting.js";

// By the view, whose name is also that of the list's route. `loss` is what a delete costs.
const KINDS = {
  tokens: { title: "Tokens", noun: "token", loss: "Clients that use it lose their access." },
  roles: { title: "Roles", noun: "role", loss: "All tokens with this role lose its policies." },
  policies: { title: "Policies", noun: "policy", loss: "Its rules, including those that deny, stop applying to all tokens and roles." },
};
// The management policy and the anonymous token cannot be deleted.
const BUILT_IN = ["00000000-0000-0000-0000-000000000001", "00000000-0000-0000-0000-000000000002"];

const idOf = (record) => record.AccessorID ?? record.ID;
const nameOf = (record) => record.Name ?? (record.Description || record.AccessorID);
const isDescribedToken = (record) => Boolean(record.AccessorID && record.Description);

export function Acls(properties) {
  if (properties.cluster.acl) return html`<${Records} ...${properties} />`;
  return html`<${Empty}>ACLs are off at this agent. The setting <code>acl_default_policy</code> turns them on.<//>`;
}

function Records({ cluster, view, parameters }) {
  const { title, noun } = KINDS[view];
  const found = usePoll(path(`acl/${view}`), { every: SLOW_POLL_MS });
  const own = usePoll(noun === "token" && hasToken() && path("acl/token/self"), { once: true });
  const isOwn = (record) => hasToken() && idOf(record) === own.data?.AccessorID;

  const [search, setSearch] = useState(""); // not in the URL, because somebody may paste a secret
  const [isCreating, setIsCreating] = useState(false);
  const [issued, setIssued] = useState(null); // the new token, as long as its secret is shown
  const [doomed, setDoomed] = useState(null);
  const [outcome, setOutcome] = useOutcome();

  function created({ data: record, warning }) {
    setIsCreating(false);
    setIssued(record.SecretID ? record : null);
    setOutcome({ done: { text: `Created the ${noun} “${nameOf(record)}”.`, warning } });
    found.again();
  }

  async function remove() {
    setDoomed(null);
    await attempt(setOutcome, async () => {
      const url = path(`acl/${noun}/${encoded(idOf(doomed))}`);
      const { warning } = await request(url, { method: "DELETE", patience: WRITE_PATIENCE_MS });
      // A warning asks the user to repeat the delete, but its row is gone by then.
      const repeat = command(`acl ${noun} delete`, [idOf(doomed)], { force: true });
      return { text: `Deleted the ${noun} “${nameOf(doomed)}”.`, warning, repeat };
    });
    found.again();
    scrollTo(0, 0); // the outcome stands above the list
  }

  const matches = (record) => contains(search, record.Name, record.Description, idOf(record), ...grantsOf(record));
  const byName = (one, other) => nameOf(one).localeCompare(nameOf(other));
  const row = (record) => html`<${Record} key=${idOf(record)} of=${record} noun=${noun} isOwn=${isOwn(record)}
    now=${cluster.now_ms} remove=${cluster.manages && (() => setDoomed(record))} />`;
  const show = (records) => html`<${PagedList} of=${records.filter(matches).sort(byName)} row=${row}
    parameters=${{ ...parameters, search }} none=${`There are no ${view}.`} />`;

  const isListed = found.at && !found.error?.status;
  const action = isListed && (cluster.manages
    ? !isCreating && !issued && html`<button class="plain" onClick=${() => setIsCreating(true)}>New ${noun}</button>`
    : html`<span>Changes need <code>acl</code> write.</span>`);
  return html`
    <${Toolbar}>
      <${Tabs} label="ACLs" of=${Object.entries(KINDS).map(([name, kind]) => [kind.title, link(name), name === view])} />
      <${Search} label="Search ${view}" value=${search} keep=${setSearch} />
    <//>
    ${isCreating && html`<${NewRecord} noun=${noun} created=${created} cancel=${() => setIsCreating(false)} />`}
    ${issued && html`<${Secret} of=${issued} forget=${() => setIssued(null)} />`}
    <${Card} title=${title} total=${isListed && found.data.length} action=${action} wide>
      <${Outcome} of=${outcome} />
      <${Answer} of=${found} show=${show} />
      <${Command} line=${command(`acl ${noun} list`)} />
    <//>
    ${doomed && html`<${Confirmation} confirm=${remove} cancel=${() => setDoomed(null)}>
      ${question(doomed, KINDS[view], cluster)}
      ${isOwn(doomed) && html` <span class="bad">This page uses that token, so you lose your access too.</span>`}
    <//>`}`;
}

// Several tokens can have one description, so the question also has the accessor.
const question = (record, { noun, loss }, cluster) => html`
  Delete the ${noun} <strong><${Text} of=${nameOf(record)} /></strong>${isDescribedToken(record) && ` (${record.AccessorID})`}
  ${" "}in the cluster <strong><${Text} of=${cluster.cluster} /></strong>? ${loss} You cannot undo this.`;

const Outcome = ({ of: { isBusy, done, error } }) => html`
  ${(isBusy || done) && html`<p class="notice good" role="status"><${Text} of=${done?.text ?? "Deleting…"} /></p>`}
  ${done?.warning && html`<${Notice}>
    Warning: <${Prose} of=${done.warning} />${done.repeat && html`<code class="command">${done.repeat}</code>`}
  <//>`}
  ${error && html`<${Notice}><${Prose} of=${error} /><//>`}`;

function Record({ of: record, noun, isOwn, now, remove }) {
  const grants = grantsOf(record);
  const facts = [
    record.Name && record.Description,
    isDescribedToken(record) && `accessor ${record.AccessorID}`,
    ...grants,
    noun !== "policy" && grants.length === 0 && "no policy",
    record.Datacenters?.length > 0 && `only in ${record.Datacenters.join(", ")}`,
    record.ExpirationTime && expiry(Date.parse(record.ExpirationTime), now),
  ].filter(Boolean);

  const action = BUILT_IN.includes(idOf(record))
    ? html`<span class="when">built in</span>`
    : remove && html`<button class="plain" aria-label="Delete ${nameOf(record)}" onClick=${remove}>Delete</button>`;
  const badge = isOwn && html`<span class="badge">your token</span>${" "}`;
  return html`<${Row} name=${nameOf(record)} state=${action || null} more=${[badge, joined(facts.map((fact) => html`<${Text} of=${fact} />`))]}>
    ${noun === "policy" && html`<${Rules} of=${record} />`}
  <//>`;
}

const grantsOf = ({ Roles = [], Policies = [], ServiceIdentities = [], NodeIdentities = [], TemplatedPolicies = [] }) => [
  ...Roles.map((role) => `role ${role.Name}`),
  ...Policies.map((policy) => `policy ${policy.Name}`),
  ...ServiceIdentities.map((identity) => `service identity ${identity.ServiceName}`),
  ...NodeIdentities.map((identity) => `node identity ${identity.NodeName}`),
  ...TemplatedPolicies.map((policy) => `templated policy ${policy.TemplateName} ${policy.TemplateVariables?.name ?? ""}`.trim()),
];

// The list lacks the rules, so they are read when the user opens them.
function Rules({ of: policy }) {
  const [isOpen, setIsOpen] = useState(false);
  const found = usePoll(isOpen && path(`acl/policy/${encoded(policy.ID)}`), { once: true, version: policy.Hash });
  const show = ({ Rules: rules }) => (rules ? html`<${Output} of=${rules} />` : "This policy has no rules.");

  return html`<details onToggle=${({ target }) => setIsOpen(target.open)}>
    <summary class="more">Rules</summary>
    ${isOpen && html`<${Answer} of=${found} show=${show} />`}
  </details>`;
}
