// This agent's alarms and warnings. The verdict has judged the alarms, so they stay folded away.

import { Command, command } from "../command.js";
import { problemOf } from "../levels.js";
import { Advice, Card, Empty, Prose, Row, html } from "../parts.js";
import { ago, clock, inWords, many } from "../text.js";

export function Alarms({ cluster }) {
  const { alarms, warnings, now_ms } = cluster;
  const row = (alarm) => html`<${Row} name=${inWords(alarm.alarm)} state=${html`<span class="when">${when(alarm, now_ms)}</span>`}>
    <span class="line"><${Prose} of=${cause(alarm)} /></span>
    ${!alarm.ended_ms && alarm.remedy && !problemOf(cluster, alarm.alarm) && html`<${Advice} of="${alarm.remedy}." />`}
  <//>`;
  const fold = (state, listed) => listed.length > 0 && html`<details key=${state} id=${state} class="alarms">
    <summary>${many(listed.length, `${state} alarm`)}</summary><ul>${listed.map(row)}</ul>
  </details>`;

  return html`<${Card} title="Alarms of this agent" wide>
    ${alarms.length + warnings.length === 0 && html`<${Empty}>There has been none since it started.<//>`}
    ${warnings.length > 0 && html`<ul class="long" tabindex="0">
      ${warnings.map((text) => html`<li class="row"><span><${Prose} of=${text} /></span></li>`)}
    </ul>`}
    ${fold("open", alarms.filter((alarm) => !alarm.ended_ms))}
    ${fold("ended", alarms.filter((alarm) => alarm.ended_ms))}
    <${Command} line=${command("status", [], { all: true })} />
  <//>`;
}

const when = ({ began_ms, ended_ms }, now) =>
  (ended_ms ? `${clock(began_ms)} to ${clock(ended_ms)} · ended ${ago(ended_ms, now)}` : `began ${ago(began_ms, now)}`);

// The text is written for the agent's log, so it may end with the beginning of its remedy.
const cause = ({ text, remedy }) => text.replace(/: ([^:]+)$/, (end, advice) => (remedy?.startsWith(advice) ? "" : end));
