// A drawing of moments and periods on a common axis, in one lane for each kind.

import { html } from "./parts.js";
import { visible } from "./text.js";

// A lane is {label, marks}. A mark is {from, to, tone, title}, and a dot if it has no `to`.
export function Lanes({ label, lanes, start, end, tick }) {
  const share = (value) => 100 * Math.min(1, Math.max(0, (value - start) / (end - start)));
  const mark = ({ from, to = from, tone, title }) => {
    const style = { left: `${share(from)}%`, right: `${100 - share(to)}%` };
    return html`<span class="mark ${tone}" style=${style} title=${visible(title)} />`;
  };
  return html`<figure class="lanes" role="img" aria-label=${label}>
    ${lanes.map((lane) => html`<span>${lane.label}</span><div class="lane">${lane.marks.map(mark)}</div>`)}
    <span />
    <div class="axis">${[start, (start + end) / 2, end].map((it) => html`<span>${tick(it)}</span>`)}</div>
  </figure>`;
}
