// Looks up one key of the store. A read involves a quorum of its owners, so it is never polled.

import { useLayoutEffect, useRef, useState } from "../vendor/hooks.js";
import { path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import { Answer, Card, Empty, Facts, MemberLink, Row, Text, html, joined } from "../parts.js";
import { changed } from "../route.js";
import { clock, count, duration, fromBase64, many, size } from "../text.js";
import { Value, excerpt } from "../value.js";

// The longest string fits in Base64. A set or a hash can be ten times as large.
const ANSWER_BYTES_MAX = 4 << 20;
const ELEMENTS_SHOWN = 100;
const ELEMENT_CHARACTERS_MAX = 200;
// The agent waits for silent owners before it says that there is no quorum.
const PATIENCE_MS = 15000;

const short = (base64) => excerpt(fromBase64(base64), ELEMENT_CHARACTERS_MAX).text || "(empty)";
// By the kind of a value: its name, the name of its parts, and the texts of one part's row.
const COLLECTIONS = new Map(Object.entries({
  set: ["set", "element", (element) => [short(element)]],
  sorted_set: ["sorted set", "element", ([element, score]) => [short(element), `score ${score}`]],
  hash: ["hash", "field", ([field, value]) => [short(field), short(value)]],
}));

export function Lookup({ parameters: { key, db }, mayHaveDatabases }) {
  const field = useRef();
  const [turn, setTurn] = useState(0);
  useLayoutEffect(() => {
    field.current.value = key ?? "";
  }, []);

  function submit(event) {
    event.preventDefault();
    const typed = Object.fromEntries(new FormData(event.target));
    if (typed.key === key && (typed.db ?? "") === (db ?? "")) setTurn(turn + 1);
    else location.assign(changed({ key: typed.key, db: typed.db || null }));
  }

  return html`<${Card} title="Look up a key" wide>
    <form id="lookup" class="buttons" onSubmit=${submit}>
      <input name="key" ref=${field} aria-label="Key" placeholder="A key, such as session/7" required
        autocomplete="off" autocapitalize="off" spellcheck=${false} />
      ${(mayHaveDatabases || db) && html`<input name="db" type="number" min="0" defaultValue=${db}
        aria-label="Database" placeholder="Database 0" />`}
      <button>Look up</button>
    </form>
    ${key != null && html`<${Found} key=${turn} name=${key} db=${db} />`}
  <//>`;
}

function Found({ name, db }) {
  const url = path("tidings/store/", { key: name, db, base64: "" });
  const found = usePoll(url, { once: true, also: 404, rawBytesMax: ANSWER_BYTES_MAX, patience: PATIENCE_MS });
  const placed = usePoll(path("tidings/ring/owners/", { key: name }), { once: true });
  const kind = found.headers?.get("x-tidings-kind");

  function show(text) {
    if (!kind) return html`<${Empty}>The store has no such key.<//>`;

    const { amount, body } = contents(kind, text);
    const left = found.headers.get("x-tidings-ttl-ms");
    return html`<${Facts} of=${{
      type: COLLECTIONS.get(kind)?.[0] ?? "string",
      size: amount,
      expires: left === null ? "never" : `in ${duration(Number(left))}`,
      "read at": clock(found.at),
    }} />${body}`;
  }

  return html`
    <div id="found"><${Answer} of=${found} show=${show} />${owners(placed)}</div>
    <${Command} line=${command("store get", [name], { db })} />`;
}

function contents(kind, text) {
  if (text === null) return { body: html`<${Empty}>This value is too large for the page. The command prints it.<//>` };

  if (!COLLECTIONS.has(kind)) {
    const bytes = fromBase64(text);
    return { amount: size(bytes.length), body: html`<div class="value"><${Value} of=${bytes} /></div>` };
  }

  const [, noun, textsOf] = COLLECTIONS.get(kind);
  const parts = kind === "hash" ? Object.entries(JSON.parse(text)) : JSON.parse(text);
  const row = ([name, more]) => html`<${Row} name=${name} more=${more && html`<${Text} of=${more} />`} />`;
  const body = html`
    <ul class="long" tabindex="0">${parts.slice(0, ELEMENTS_SHOWN).map(textsOf).map(row)}</ul>
    ${parts.length > ELEMENTS_SHOWN && html`<${Empty}>The command also prints the other ${count(parts.length - ELEMENTS_SHOWN)}.<//>`}`;
  return { amount: many(parts.length, noun), body };
}

function owners({ data, error }) {
  if (error) return html`<${Empty}>Its replicas are not shown: <${Text} of=${error.message} /><//>`;

  const owner = ({ name, alive }) => html`<${MemberLink} name=${name} />${!alive && html` <span class="bad">(down)</span>`}`;
  return data && html`<${Empty}>It belongs to partition ${data.partition}, which is on ${joined(data.owners.map(owner), ", ")}.<//>`;
}
