// The keys and folders of a keyspace.

import { SLOW_POLL_MS, encoded, path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import {
  Answer, Card, Empty, List, Notice, PAGE, Pages, Prose, Row, Search, Tabs, Text, Title, Toolbar, html, joined,
} from "../parts.js";
import { changed, link } from "../route.js";
import { count, size } from "../text.js";

// The agent counts no keys, so the page asks for this many and counts them itself.
const COUNTED_MAX = 1000;

export const keyLink = (keyspace, key, key64) => link("key", null, { keyspace, key, key64 });
export const folderLink = (keyspace, prefix, site) => link("keys", null, { keyspace, prefix: prefix || null, site });
export const keyspaceFlag = (keyspace) => ({ keyspace: keyspace === "kv" ? null : keyspace });

// The agent keeps its own records in these keyspaces. For each: what they are, and their view.
const BUILT_IN = new Map([["flags", ["the feature flags", "flags"]], ["external-services", ["the external services", "services"]]]);
export const isBuiltIn = (keyspace) => BUILT_IN.has(keyspace);
export const keyspacesOf = (cluster) => cluster.keyspaces.filter((name) => !isBuiltIn(name));

export function BuiltIn({ parameters: { keyspace } }) {
  const [what, view] = BUILT_IN.get(keyspace);
  return html`<${Empty}>The agent keeps ${what} in this keyspace. <a href=${link(view)}>Go to the ${view}.</a><//>`;
}

// Whether this key may be written, or undefined until that is known. If the agent cannot say it, the write will.
export function useMayWrite(keyspace, key) {
  const url = key && path(`tidings/browse/${encoded(keyspace)}`, { prefix: key, limit: 1 });
  const found = usePoll(url, { every: SLOW_POLL_MS });
  if (!url) return undefined;
  return found.error?.status === 403 ? false : found.url === url ? found.data.may_write : found.error && true;
}

export function Keys({ cluster, parameters: { keyspace = "kv", prefix = "", after }, search }) {
  const keyspaces = [...new Set(["kv", keyspace, ...keyspacesOf(cluster)])].sort();
  const create = html`<a href=${link("key", null, { keyspace, prefix: prefix || null })}>New key</a>`;
  const action = ({ data: page, error }) => html`<span>${joined([
    html`<a href=${link("conflicts")}>Conflicts</a>`,
    // The first key of an unknown keyspace creates it.
    page ? (page.may_write_below ? create : "You may not write here.") : error?.status === 404 && create,
  ])}</span>`;
  return html`
    ${keyspaces.length > 1 && html`<${Toolbar}>
      <${Tabs} label="Keyspaces" of=${keyspaces.map((it) => [it, folderLink(it), it === keyspace])} />
    <//>`}
    <${Toolbar}>
      <${Folders} keyspace=${keyspace} name=${prefix} />
      <${Search} label="Search the keys below this folder" value=${search} />
    <//>
    <${KeyList} keyspace=${keyspace} prefix=${prefix} search=${search} after=${after ?? ""}
      limit=${PAGE} action=${action} wide />`;
}

// A key or a prefix as the title, with a link to each folder.
export function Folders({ keyspace, name, site }) {
  const parts = name.match(/[^/]*\/|[^/]+/g) ?? [];
  const part = (text, place) => text.endsWith("/")
    ? html`<a href=${folderLink(keyspace, parts.slice(0, place + 1).join(""), site)}><${Text} of=${text} /></a>`
    : html`<${Text} of=${text} />`;
  return html`<${Title}>
    <a href=${folderLink(keyspace, "", site)}><${Text} of=${keyspace} /></a>${name && ": "}${parts.map(part)}
  <//>`;
}

// `after` has the beginnings of all pages after the first up to this one, with dots between them.
// Without it, only the first page is shown. `action` is a function of what `usePoll` has found.
export function KeyList({ keyspace, prefix, search, after, limit, action, ...card }) {
  const filter = { search: search || null };
  const url = (parameters) => path(`tidings/browse/${encoded(keyspace)}`, { ...filter, prefix, ...parameters });
  const starts = after ? after.split(".") : [];
  const found = usePoll(url({ after: starts.at(-1), limit }));
  const isPart = starts.length > 0 || Boolean(found.data?.next);
  const counting = url({ limit: COUNTED_MAX });
  const counted = usePoll(isPart && counting, { every: SLOW_POLL_MS });
  const all = counted.url === counting && counted.data;
  const total = all ? `${all.next ? "at least " : ""}${count(all.items.length)}` : "…";
  const page = (beginnings) => changed({ after: beginnings.join(".") || null });
  const row = ({ key, key_b64, folder, strong, bytes, preview, kind }) => {
    const about = !folder && joined([strong && "strong", kind, bytes != null && size(bytes)]);
    return html`<${Row} key=${[folder, key, key_b64].join()} name=${key.slice(prefix.length) || key}
      href=${folder ? folderLink(keyspace, key) : keyLink(keyspace, key, key_b64)}
      state=${html`<span class="when">${about || "folder"}</span>`}>
      ${preview && html`<span class="more clipped"><${Text} of=${preview.replace(/\s+/g, " ")} /></span>`}
    <//>`;
  };
  const show = ({ items, next, warning }) => html`
    ${warning && html`<${Notice}><${Prose} of=${warning} /><//>`}
    <${List} of=${items} row=${row} search=${!isPart && search} none=${isPart ? "This page has no keys." : "There are no keys here."} />
    ${isPart && html`<${Pages} text="${after == null ? "" : `Page ${starts.length + 1} · `}${count(items.length)} of ${total}"
      previous=${after && page(starts.slice(0, -1))} next=${after != null && next && page([...starts, next])} />`}`;
  return html`<${Card} title="Keys" action=${action(found)} ...${card}>
    <${Answer} of=${found} show=${show} />
    <${Command} line=${command("kv list", prefix ? [prefix] : [], { ...filter, ...keyspaceFlag(keyspace) })} />
  <//>`;
}
