// The cluster's verdict: its summary above every view, its problems, and the alarms behind them.

import { Command, command } from "./command.js";
import { Card, List, Row, State, Text, html } from "./parts.js";
import { ago, clock, many, some } from "./text.js";

const LEVELS = new Map(Object.entries({
  ok: ["good", "OK"], warning: ["warn", "Warning"], critical: ["bad", "Critical"],
}));

export function Headline({ of: { level, summary, problems }, isBrief }) {
  const [tone, word] = LEVELS.get(level) ?? ["calm"];
  return html`<div id="verdict" role="status" class="${tone} ${isBrief ? "brief" : ""}">
    ${word && html`<span class="level">${word}</span>`}
    <h1><${Text} of=${summary} /></h1>
    ${isBrief && problems?.length > 0 && html`<a href="#/">See ${many(problems.length, "problem")}</a>`}
  </div>`;
}

export function Problems({ of }) {
  const row = ({ name, level, what, cost, next, members = [] }) => html`
    <${Row} name=${name} state=${html`<${State} of=${level} />`}>
      <span class="line"><${Text} of=${what} /> <${Text} of=${cost} /></span>
      ${members.length > 1 && html`<span class="line">Reported by <${Text} of=${some(members)} />.</span>`}
      <${Advice} of=${next} />
    <//>`;
  return of.length > 0 && html`<${Card} title="Problems" total=${of.length} wide>
    <ul id="problems">${of.map(row)}</ul>
    <${Command} line=${command("status")} />
  <//>`;
}

export function Alarms({ cluster: { alarms, warnings, now_ms } }) {
  const all = [...alarms, ...warnings.map((text) => ({ alarm: "warning", text }))];
  const [open, ended] = [all.filter((it) => !it.ended_ms), all.filter((it) => it.ended_ms)];
  const when = ({ began_ms, ended_ms }) => ended_ms
    ? html`<span class="when">${clock(began_ms)} to ${clock(ended_ms)} · ended ${ago(ended_ms, now_ms)}</span>`
    : html`<${State} of=${began_ms ? `open, began ${ago(began_ms, now_ms)}` : "open"} tone="warn" />`;
  // Some alarms end with the beginning of their remedy, because the agent's log has nothing else.
  const cause = ({ text, remedy }) => text.replace(/: ([^:]+)$/, (end, advice) => (remedy?.startsWith(advice) ? "" : end));
  const row = (it) => html`<${Row} name=${it.alarm} state=${when(it)}>
    <span class="line"><${Text} of=${cause(it)} /></span>
    ${!it.ended_ms && it.remedy && html`<${Advice} of="${it.remedy}." />`}
  <//>`;
  return html`<${Card} title="Alarms" total=${open.length} wide>
    <div id="open" class="long" tabindex=${open.length ? 0 : null}>
      <${List} of=${open} row=${row} none="This agent has no open alarm." />
    </div>
    ${ended.length > 0 && html`<details id="ended">
      <summary>${many(ended.length, "ended alarm")}</summary><ul>${ended.map(row)}</ul>
    </details>`}
  <//>`;
}

// Commands stand between backticks. The agent puts no name there that contains one.
function Advice({ of }) {
  const parts = of.split("`").map((it) => html`<${Text} of=${it} />`);
  return html`<span class="line">
    <strong>What to do:</strong> ${parts.map((it, place) => (place % 2 ? html`<code>${it}</code>` : it))}
  </span>`;
}
