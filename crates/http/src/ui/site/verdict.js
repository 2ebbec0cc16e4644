// The cluster's verdict: its headline above every view, and its problems on the overview.

import { LEVELS } from "./levels.js";
import { Advice, Card, Prose, State, Text, html } from "./parts.js";
import { link } from "./route.js";
import { inWords, many, nodeName, some } from "./text.js";

// The headline is about the worst problem, so the rest of that problem stands here too.
export function Headline({ of: { level, summary, problems = [], failing }, isBrief }) {
  const { tone = "calm", word } = LEVELS.get(level) ?? {};
  const [worst] = problems;

  return html`<div id="verdict" class="${tone} ${isBrief ? "brief" : ""}">
    <div role="status">
      ${word && html`<span class="level">${word}</span>`}
      <h1><${Prose} of=${summary} /></h1>
      ${worst && isBrief && html`<span class="links">
        <${PageLink} of=${worst} /><a href="#/">See ${many(problems.length, "problem")}</a>
      </span>`}
      ${!worst && failing && html`<span class="links">
        ${failing.nodes > 0 && html`<a href=${link("members")}>Open the members</a>`}
        ${failing.instances > 0 && html`<a href=${link("services")}>Open the services</a>`}
      </span>`}
    </div>
    ${worst && !isBrief && html`<${Explanation} of=${worst} heading=${summary} />`}
  </div>`;
}

// While the answer is old, the headline says that instead, and the worst problem would be lost.
export function OtherProblems({ of: { problems }, isOld }) {
  const others = isOld ? problems : problems.slice(1);
  const row = (problem) => html`<li key=${problem.name} class="row">
    <strong><${Prose} of=${problem.headline ?? problem.what} /></strong>
    <${State} of=${problem.level} />
    <${Explanation} of=${problem} heading=${problem.headline ?? problem.what} />
  </li>`;

  return others.length > 0 && html`<${Card} title=${isOld ? "Last known problems" : "Other problems"} total=${others.length} wide>
    <ul id="problems">${others.map(row)}</ul>
  <//>`;
}

// The views for the problems whose names begin with these words.
const PAGES = [
  ["service_", "services", "the services"], ["members_", "members", "the members"], ["cut_off", "members", "the members"],
  ["consensus_", "locks", "the voters"], ["store_", "store", "the store"], ["site_", "sites", "the sites"],
  ["certificate_", "certificates", "the certificates"],
];

// Leads to the service or member that the remedy asks about, or else to the view of the problem.
function PageLink({ of: { name, subject } }) {
  const about = subject?.service ?? subject?.member;
  if (about) return html`<a href=${link(subject.service ? "services" : "members", about)}>Open <${Text} of=${about} /></a>`;

  const [, view, label] = PAGES.find(([beginning]) => name.startsWith(beginning)) ?? [];
  return view && html`<a href=${link(view)}>Open ${label}</a>`;
}

function Explanation({ of: problem, heading }) {
  const { name, what, cost, next, members = [], includes = [] } = problem;
  const reporters = members.length > 1 ? ` · reported by ${some(members.map(nodeName))}` : "";
  const names = html`<span class="more"><${Text} of="Kind: ${[name, ...includes].map(inWords).join(", ")}${reporters}" /></span>`;
  const details = what !== heading && html`<div class="line"><${Prose} of=${what} /></div>`;
  // The text of joined problems tells again, one by one, what their heading sums up.
  const isFolded = details && includes.length > 0;

  return html`<div class="explanation">
    ${!isFolded && details}
    <span class="line"><${Prose} of=${cost} /></span>
    <${Advice} of=${next} />
    <span class="links"><${PageLink} of=${problem} /></span>
    ${isFolded ? html`<details><summary class="more">Details</summary>${details}${names}</details>` : names}
  </div>`;
}
