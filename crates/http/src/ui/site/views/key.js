// One key: its value, how its last write spread, and the writes that it has lost to conflicts.

import { useLayoutEffect, useRef, useState } from "../vendor/hooks.js";
import { encoded, isDots, path, request, usePoll } from "../agent.js";
import { WAITING, WRITE_PATIENCE_MS, attempt, useOutcome } from "../changes.js";
import { Command, command } from "../command.js";
import { Answer, Card, Empty, Facts, MemberLink, Notice, Prose, Search, Text, Toolbar, html } from "../parts.js";
import { link, replace, useUnsaved } from "../route.js";
import { ago, asText, clock, duration, fromBase64, size, utf8 } from "../text.js";
import { ConflictList } from "./conflicts.js";
import { Editor, remember, versionOf } from "./editor.js";
import { Folders, keyLink, keyspaceFlag, useMayWrite } from "./keys.js";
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
      .catch((error) => Promise.reject(error.code === "changed" ? outdated : error));
    if (data === false) throw outdated;
  }
  return { id: `${encoded(keyspace)}/${encoded(bytes)}`, keyspace, key, bytes, isStrong, url, route, change };
}

function StoredKey({ cluster, place, search }) {
  const { keyspace, key, bytes, isStrong } = place;
  const found = usePoll(place.url(place.route), { also: 404 });
  const entry = found.data?.[0];
  const mayWrite = useMayWrite(keyspace, bytes);
  const change = (...how) => place.change(...how).finally(found.again);
  return html`
    <${Toolbar}>
      <${Folders} keyspace=${keyspace} name=${key} />
      <${Search} label="Search members and conflicts" value=${search} />
    <//>
    <${Card} title="Value" wide>
      <${Answer} of=${found} show=${() => facts(entry, isStrong, cluster.now_ms)} />
      <${Editor} key="editor" entry=${entry} isRead=${Boolean(found.at) && mayWrite != null} isFresh=${!found.error}
        mayWrite=${mayWrite} id=${place.id} name=${key} cluster=${cluster.cluster} change=${change} />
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
    size: Kind ? null : size(atob(Value ?? "").length), // a value that merges stores more than it shows
    written: StampMs && html`${clock(StampMs)}, ${ago(StampMs, now)}${writer}`,
    stored: isStrong ? `in the Raft log, with the ModifyIndex ${ModifyIndex}; a majority of the voters has it` : null,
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
  const [outcome, setOutcome] = useOutcome();
  useLayoutEffect(() => {
    name.current.value = prefix;
    name.current.focus();
  }, []);
  const [isEdited, setIsEdited] = useState(false);
  const [named, setNamed] = useState(""); // the name, once the user has moved on to the value
  const isForbidden = useMayWrite(keyspace, named) === false;
  const [sent, setSent] = useState(null); // {place, text}
  // If the answer to the write is lost, the key itself shows whether it was made.
  const found = usePoll(outcome.isUnknown && sent.place.url(sent.place.route), { also: 404 }).data?.[0];
  const isCreated = outcome.done || (outcome.isUnknown && found && asText(fromBase64(found.Value ?? "")) === sent.text);
  useUnsaved(isEdited && !isCreated);
  useLayoutEffect(() => {
    if (!isCreated) return;
    remember(sent.place.id, sent.text);
    replace(keyLink(keyspace, sent.place.key));
  }, [isCreated]);
  function create(event) {
    event.preventDefault();
    if (outcome.isBusy) return;

    const [place, text] = [placeOf(cluster, keyspace, name.current.value), value.current.value];
    setSent({ place, text });
    attempt(setOutcome, () => place.change("PUT", undefined, utf8(text)).then(() => true));
  }
  return html`
    <${Toolbar}><${Folders} keyspace=${keyspace} name=${prefix} /><//>
    <${Card} title="New key" wide>
      <form onInput=${() => setIsEdited(true)} onSubmit=${create}>
        <label for="name">Key</label>
        <input id="name" ref=${name} required readonly=${outcome.isBusy} autocomplete="off" autocapitalize="off"
          onInput=${() => setNamed("")} onBlur=${({ target }) => setNamed(target.value)} />
        ${isForbidden && html`<p class="warn" role="alert">You may not write a key of this name.</p>`}
        <label for="value">Value</label>
        <textarea id="value" ref=${value} rows="6" readonly=${outcome.isBusy} spellcheck=${false} />
        <div class="buttons">
          <button aria-disabled=${outcome.isBusy} disabled=${isForbidden}>Create</button>
          <span role="status">${outcome.isBusy && WAITING}</span>
        </div>
      </form>
      ${outcome.error && html`<${Notice}><${Prose} of=${outcome.error} /><//>`}
      <${Command} line=${command("kv put", [`${prefix}KEY`, "VALUE"], keyspaceFlag(keyspace))} />
    <//>`;
}
