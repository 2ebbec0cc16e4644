// One key: its value, how its last write spread, and the writes that it has lost to conflicts.

import { useLayoutEffect, useRef, useState } from "../vendor/hooks.js";
import { encoded, isDots, path, request, usePoll } from "../agent.js";
import { WAITING, WRITE_PATIENCE_MS, attempt } from "../changes.js";
import { Command, command } from "../command.js";
import { Answer, Card, Empty, Facts, MemberLink, Notice, Prose, Search, Text, Toolbar, html } from "../parts.js";
import { link, useUnsaved } from "../route.js";
import { ago, clock, duration, fromBase64, size, utf8 } from "../text.js";
import { ConflictList } from "./conflicts.js";
import { Editor, versionOf } from "./editor.js";
import { Folders, keyLink, keyspaceFlag } from "./keys.js";
import { Spread } from "./spread.js";

export function Key({ cluster, parameters: { keyspace = "kv", key, key64, prefix = "" }, search }) {
  if (!key) return html`<${NewKey} cluster=${cluster} keyspace=${keyspace} prefix=${prefix} />`;
  return html`<${StoredKey} cluster=${cluster} place=${placeOf(cluster, keyspace, key, key64)} search=${search} />`;
}

// Where a key is stored, and how it is read and changed there.
function placeOf(cluster, keyspace, key, key64) {
  const bytes = /^([\w+/]{4})*([\w+/]{2}==|[\w+/]{3}=)?$/.test(key64 || "?") ? fromBase64(key64) : utf8(key);
  const isStrong = keyspace === "kv" && cluster.strong_prefixes.some((it) => it === "/" || key.startsWith(it));
  const url = (route, parameters) => isDots(key)
    ? path(route === "kv" ? "kv/" : route, { ...parameters, key })
    : path(`${route}/${encoded(bytes)}`, parameters);
  const route = isStrong ? "kv" : `tidings/kv/${encoded(keyspace)}`;
  // Changes the key only if it is still `seen`. A concurrent write at another agent becomes a conflict.
  // A write gives the key the flags and the lifetime of `kept`.
  async function change(method, seen, body, kept) {
    const outdated = new Error(seen ? "Somebody has changed this key in the meantime." : "This key exists already.");
    const parameters = {
      ...(isStrong ? { cas: versionOf(seen) ?? 0 } : { version: versionOf(seen) ?? "none" }),
      flags: kept?.Flags ? JSON.stringify(kept.Flags) : null,
      ttl: kept?.LifetimeMs ? `${kept.LifetimeMs}ms` : null,
    };
    const { data } = await request(url(route, parameters), { method, body, patience: WRITE_PATIENCE_MS })
      .catch((error) => Promise.reject(/^the key (has changed|exists)/.test(error.message) ? outdated : error));
    if (data === false) throw outdated;
  }
  return { keyspace, key, bytes, isStrong, url, route, change };
}

function StoredKey({ cluster, place, search }) {
  const { keyspace, key, bytes, isStrong } = place;
  const found = usePoll(place.url(place.route), { also: 404 });
  const entry = found.data?.[0];
  const change = (...how) => place.change(...how).finally(found.again);
  return html`
    <${Toolbar}>
      <${Folders} keyspace=${keyspace} name=${key} />
      <${Search} label="Search members and conflicts" value=${search} />
    <//>
    <${Card} title="Value" wide>
      <${Answer} of=${found} show=${() => facts(entry, isStrong, cluster.now_ms)} />
      <${Editor} key="editor" entry=${entry} isRead=${Boolean(found.at)} isFresh=${!found.error} name=${key}
        cluster=${cluster.cluster} change=${change} />
      <${Command} line=${command("kv get", [bytes], keyspaceFlag(keyspace))} />
    <//>
    ${found.at && !isStrong && html`
      <${Spread} key="spread ${versionOf(entry)}" place=${place} cluster=${cluster} search=${search} />
      <${ConflictList} keyspace=${keyspace} name=${bytes} search=${search} now=${cluster.now_ms} />`}`;
}

function facts(entry, isStrong, now) {
  if (!entry) return html`<${Empty}>This key does not exist.<//>`;
  const { Value, StampMs, Member, Kind, Flags, LifetimeMs, Session, ModifyIndex } = entry;
  const writer = Member && html` by <${MemberLink} name=${Member} />`;
  return html`<${Facts} of=${{
    size: size(atob(Value ?? "").length),
    written: StampMs && html`${clock(StampMs)}, ${ago(StampMs, now)}${writer}`,
    stored: isStrong ? `in the Raft log, at index ${ModifyIndex}; a majority of the voters has it` : null,
    "locked by": Session && html`<${Holder} key=${Session} id=${Session} />`,
    kind: Kind,
    flags: Flags ? JSON.stringify(Flags) : null,
    TTL: LifetimeMs && `${duration(LifetimeMs)}, which restarts when you save`,
  }} />`;
}

function Holder({ id }) {
  const session = usePoll(path(`session/info/${id}`)).data?.[0];
  return html`${session && html`<${MemberLink} name=${session.Node} />, with `}the session${" "}
    <a href=${link("locks", null, { search: id })}><${Text} of=${session?.Name || id} /></a>`;
}

function NewKey({ cluster, keyspace, prefix }) {
  const [name, value] = [useRef(), useRef()];
  const [outcome, setOutcome] = useState({});
  useLayoutEffect(() => {
    name.current.value = prefix;
    name.current.focus();
  }, []);
  const [isEdited, setIsEdited] = useState(false);
  useUnsaved(isEdited && !outcome.done);
  useLayoutEffect(() => {
    if (outcome.done) location.replace(outcome.done);
  }, [outcome.done]);
  function create(event) {
    event.preventDefault();
    if (outcome.isBusy) return;

    const key = name.current.value;
    attempt(setOutcome, async () => {
      await placeOf(cluster, keyspace, key).change("PUT", undefined, utf8(value.current.value));
      return keyLink(keyspace, key);
    });
  }
  return html`
    <${Toolbar}><${Folders} keyspace=${keyspace} name=${prefix} /><//>
    <${Card} title="New key" wide>
      <form onInput=${() => setIsEdited(true)} onSubmit=${create}>
        <label for="name">Key</label>
        <input id="name" ref=${name} required readonly=${outcome.isBusy} autocomplete="off" autocapitalize="off" />
        <label for="value">Value</label>
        <textarea id="value" ref=${value} rows="6" readonly=${outcome.isBusy} spellcheck=${false} />
        <div class="buttons">
          <button aria-disabled=${outcome.isBusy}>Create</button><span role="status">${outcome.isBusy && WAITING}</span>
        </div>
      </form>
      ${outcome.error && html`<${Notice}><${Prose} of=${outcome.error} /><//>`}
      <${Command} line=${command("kv put", [`${prefix}KEY`, "VALUE"], keyspaceFlag(keyspace))} />
    <//>`;
}
