// What all views are made of. Preact makes every string a text node, so markup in it has no effect.

import { useContext, useLayoutEffect, useRef } from "./vendor/hooks.js";
import htm from "./vendor/htm.js";
import { createContext, h } from "./vendor/preact.js";
import { hasToken } from "./agent.js";
import { changed, link, replace } from "./route.js";
import { clock, count, visible, visibleLines } from "./text.js";

export const html = htm.bind(h);
export const PAGE = 50;

const TONES = new Map(Object.entries({
  alive: "good", passing: "good", warning: "warn", suspect: "warn", leaving: "warn", left: "calm", maintenance: "calm",
  external: "calm",
}));
export const toneOf = (status) => TONES.get(status) ?? "bad";
export const isMaintenance = (checkId) => /^(_node_maintenance$|_service_maintenance:)/.test(checkId);

export const Text = ({ of }) => html`<bdi>${visible(of)}</bdi>`;
export const Output = ({ of }) => html`<pre tabindex="0">${visibleLines(of)}</pre>`;
export const State = ({ of, tone }) => html`<span class="state ${tone ?? toneOf(of)}">${of}</span>`;
export const Empty = ({ children }) => html`<p class="empty">${children}</p>`;
export const Notice = ({ children }) => html`<p class="notice" role="alert">${children}</p>`;
export const MemberLink = ({ name }) => html`<a href=${link("members", name)}><${Text} of=${name} /></a>`;

// A command or a setting in backticks. Quoted names match too, so that their backticks stay text.
const MARKED = /("(?:[^"\\]|\\.)*"|(?<=^|[ (])`(?:tidings [^`]+|[a-z_-]+)`)/;

// A sentence of the agent, which may contain anybody's names.
export function Prose({ of }) {
  const shown = (part, place) => (place % 2 && part[0] === "`" ? html`<code>${part.slice(1, -1)}</code>` : part);
  return html`<bdi>${visible(of).split(MARKED).map(shown)}</bdi>`;
}

// Commands stand between backticks. The agent puts no name into a remedy that contains one.
export function Advice({ of }) {
  const parts = of.split("`").map((part) => html`<${Text} of=${part} />`);
  return html`<span class="line">
    <strong>What to do:</strong> ${parts.map((part, place) => (place % 2 ? html`<code>${part}</code>` : part))}
  </span>`;
}

export const Bar = ({ share, tone }) => html`<div class="bar">
  <span class=${tone} style=${{ flexGrow: share }} /><span class="rest" style=${{ flexGrow: 1 - share }} />
</div>`;

export const joined = (parts, between = " · ") =>
  parts.filter(Boolean).flatMap((part, place) => (place ? [between, part] : [part]));

export const tagsOf = (member) =>
  Object.entries(member.tags).filter(([tag]) => !tag.startsWith(".")).map((it) => it.join("="));

export function Card({ title, total, wide, action, children }) {
  return html`<section class=${wide ? "wide" : null}>
    <header><h2>${title} <span>${total ? count(total) : ""}</span></h2>${action}</header>
    ${children}
  </section>`;
}

// One line of a list: a name, its state, and details below them.
export function Row({ name, href, state, more, children }) {
  const shown = html`<${Text} of=${name} />`;
  return html`<li class="row">
    ${href ? html`<a class="name" href=${href}>${shown}</a>` : html`<span class="name">${shown}</span>`}
    ${state ?? html`<span />`}
    ${more && html`<span class="more">${more}</span>`}
    ${children}
  </li>`;
}

export function Facts({ of }) {
  const known = Object.entries(of).filter(([, value]) => value != null && value.length !== 0);
  return html`<dl>${known.map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>`;
}

// Whether rights may have shortened an answer. A list must then not claim that nothing exists.
const IsFiltered = createContext(false);

const forbidden = () => (hasToken() ? "your token may not read" : "you may not read without a token");

export const LeftOut = ({ isRemote, needs }) => html`<${Empty}>
  This leaves out what ${forbidden()}${isRemote && ", and what that site does not share"}. ${needs}
<//>`;

// Shows the answer of `usePoll` through the function `show`, or why there is none.
// `missing` says that what was asked for does not exist, and `needs` which rights would show more.
export function Answer({ of, show, missing, needs }) {
  if (of.error?.status === 404 && missing) {
    return html`<${Empty}>${of.error.isFiltered ? html`If this exists, it is among what ${forbidden()}. ${needs}` : missing}<//>`;
  }
  if (of.error?.status) return html`<${Notice}><${Prose} of=${of.error.message} /><//>`;
  if (!of.at) return of.error ? html`<${Notice}>${of.error.message}<//>` : html`<${Empty}>Loading…<//>`;
  return html`
    ${of.error && html`<p class="notice lag">No answer from the agent. This is from ${clock(of.at)}.</p>`}
    ${of.isFiltered && html`<${LeftOut} isRemote=${of.isRemote} needs=${needs} />`}
    <div key="answer" class=${of.error ? "old" : null}>
      <${IsFiltered.Provider} value=${of.isFiltered}>${show(of.data)}<//>
    </div>`;
}

export function List({ of, row, none, search }) {
  const isFiltered = useContext(IsFiltered);
  if (of.length) return html`<ul>${of.map(row)}</ul>`;
  if (isFiltered && !search) return null;
  return search ? html`<p class="empty unmatched">Nothing matches “<${Text} of=${search} />”.</p>` : html`<${Empty}>${none}<//>`;
}

export const offsetOf = (parameters) => Math.max(0, Number.parseInt(parameters.offset) || 0);

// For a list that the agent sends whole.
export function PagedList({ of, parameters, ...list }) {
  const offset = offsetOf(parameters) < of.length ? offsetOf(parameters) : 0; // a search may not be in the URL
  return html`<${Page} of=${of.slice(offset, offset + PAGE)} offset=${offset} total=${of.length} search=${parameters.search} ...${list} />`;
}

// Some rows of a list of `total`. Without `offset`, they are the first, and no link leads to the others.
export function Page({ of, offset, total, step = PAGE, ...list }) {
  if (!offset && of.length >= total) return html`<${List} of=${of} ...${list} />`;

  const to = (first) => changed({ offset: first > 0 ? first : null });
  const [first, last] = [offset ?? 0, (offset ?? 0) + of.length];
  const previous = Math.min(first - step, step * Math.floor((total - 1) / step));
  return html`
    ${of.length ? html`<${List} of=${of} ...${list} />` : html`<${Empty}>The list ends before this page.<//>`}
    <${Pages} text=${of.length ? `${count(first + 1)} to ${count(last)} of ${count(total)}` : `${count(total)} in all`}
      previous=${offset > 0 && to(previous)} next=${offset != null && last < total && to(last)} />`;
}

export const Pages = ({ text, previous, next }) => html`<nav class="pages" aria-label="Pages">
  <span>${text}</span>
  ${previous && html`<a key="previous" href=${previous}>Previous</a>`}
  ${next && html`<a key="next" href=${next}>Next</a>`}
</nav>`;

const keepInUrl = (search) => replace(changed({ search: search || null, offset: null, after: null }));

export function Search({ label, value, keep = keepInUrl }) {
  const [field, timer] = [useRef(), useRef()];
  useLayoutEffect(() => {
    if (!timer.current && field.current.value.trim() !== value) field.current.value = value;
  }, [value]);
  // The browser reports a change as it removes the field. A plain effect would end too late for that.
  useLayoutEffect(() => cancel, []);
  function cancel() {
    clearTimeout(timer.current);
    timer.current = null;
  }
  function apply() {
    cancel();
    keep(field.current.value.trim());
  }
  function typed() {
    clearTimeout(timer.current);
    timer.current = setTimeout(apply, 150);
  }
  return html`<input id="search" type="search" ref=${field} aria-label=${label} placeholder=${label}
    aria-keyshortcuts="/" autocomplete="off" onInput=${typed} onChange=${() => timer.current && apply()} />`;
}

// Links of which one is the present choice, as [label, URL, whether it is chosen].
export function Tabs({ label, of }) {
  return html`<nav class="tabs" aria-label=${label}>${of.map(([text, href, chosen]) =>
    html`<a href=${href} aria-current=${chosen ? "page" : null}><${Text} of=${text} /></a>`)}</nav>`;
}

export const Toolbar = ({ children }) => html`<div class="toolbar wide">${children}</div>`;
export const Title = ({ children }) => html`<h2 class="title">${children}</h2>`;
