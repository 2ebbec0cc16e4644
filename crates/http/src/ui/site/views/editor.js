// Edits and deletes the value of a key. What the user has typed stays until it is saved or discarded.

import { useEffect, useRef, useState } from "../vendor/hooks.js";
import { Confirmation, WAITING, attempt, useOutcome } from "../changes.js";
import { Notice, Prose, Text, html } from "../parts.js";
import { useUnsaved } from "../route.js";
import { asText, fromBase64, utf8 } from "../text.js";
import { Value } from "../value.js";

export const versionOf = (entry) =>
  entry && (entry.Dot ? `${entry.Dot.writer}:${JSON.stringify(entry.Dot.seq)}` : JSON.stringify(entry.ModifyIndex));

// The last saved text of each key. A write can lose long after its answer, and a conflict keeps only its beginning.
const savedTexts = new Map();
const SAVED_TEXTS_MAX = 50;
// The next token may read the key, but must not get a value that the key no longer has.
addEventListener("token", () => savedTexts.clear());

// Without `text`, it forgets the key.
export function remember(id, text) {
  savedTexts.delete(id);
  if (text !== undefined) savedTexts.set(id, text);
  if (savedTexts.size > SAVED_TEXTS_MAX) savedTexts.delete(savedTexts.keys().next().value);
}

export function Editor({ entry, isRead, isFresh, mayWrite, id, name, cluster, change }) {
  const [draft, setDraft] = useState(null); // {text, began, sent}: the entry that it builds on, and the last value sent
  const [doomed, setDoomed] = useState(null); // the entry that the user is asked about
  const [outcome, setOutcome] = useOutcome();
  const tried = useRef(); // the last change: {seen, value, finish}
  useUnsaved(draft !== null);

  // If the key has expired or was deleted meanwhile, it comes back with the properties that it had.
  const model = entry ?? draft?.began;
  const bytes = fromBase64(model?.Value ?? "");
  const { text, lineEnd, obstacle } = editable(model, bytes);
  const [typed, stored] = [draft?.text ?? text, entry && asText(bytes)];
  // The user's own save is nobody else's change, even if its answer is late or lost.
  const base = !draft || (entry && stored === draft.sent) ? entry : draft.began;

  // If the answer to a change is lost, the key itself shows whether it was made.
  const hasLanded = outcome.isUnknown && isRead && versionOf(entry) !== versionOf(tried.current.seen) && stored === tried.current.value;
  useEffect(() => {
    if (hasLanded) setOutcome({ done: tried.current.finish() });
  }, [hasLanded]);
  // A draft outlasts a change of the token, but shows only to one that may read the key.
  if (!isRead) return null;

  function run(seen, value, word, send) {
    function finish() {
      remember(id, value);
      setDraft((now) => (value === undefined || now?.text === typed ? null : now));
      return { word, value };
    }
    if (outcome.isBusy) return;
    tried.current = { seen, value, finish };
    attempt(setOutcome, () => send().then(finish));
  }
  function show(next) {
    setDraft(next);
    if (!outcome.isBusy) setOutcome({});
  }
  const edit = (edited) => show({ ...draft, text: edited, began: base });
  function save(seen) {
    const sent = typed.replaceAll("\n", lineEnd);
    run(seen, sent, "Saved.", () => {
      setDraft({ text: typed, began: seen, sent });
      return change("PUT", seen, utf8(sent), model);
    });
  }
  function submit(event) {
    event.preventDefault();
    save(base);
  }
  function remove() {
    setDoomed(null);
    run(doomed, undefined, "Deleted.", () => change("DELETE", doomed));
  }

  const isText = draft !== null || (!obstacle && (entry || mayWrite));
  const { isBusy, done, error } = outcome;
  const result = done && !draft && (isFresh && done.value !== stored ? "The key has changed again since." : done.word);
  const saved = savedTexts.get(id);
  const isReplaced = saved !== undefined && saved !== stored && isFresh && !draft && !isBusy;
  // Overwrite is not where Save is, or a change just before the click would be lost unseen.
  return html`
    <form onSubmit=${submit}>
      ${isText
        ? html`<textarea id="value" aria-label="Value" spellcheck=${false} readonly=${!mayWrite} value=${typed}
            onInput=${({ target }) => edit(target.value)} rows=${Math.min(20, 2 + typed.split("\n").length)} />`
        : entry && html`<${Value} of=${bytes} />${mayWrite && html`<p class="hint">${obstacle}</p>`}`}
      <div class="buttons">
        ${isText && mayWrite && html`<button key="save" aria-disabled=${isBusy}>Save</button>`}
        ${draft && quiet("Discard", () => show(null))}
        ${entry && mayWrite && quiet("Delete", () => setDoomed(entry))}
        ${!mayWrite && html`<span class="hint">You may read this key, but not change it.</span>`}
        <span role="status">${isBusy ? WAITING : result}</span>
      </div>
      ${isReplaced && html`<div id="saved">
        <p class="warn" role="alert">The key no longer has the text that you saved. This page keeps that text until you reload it or change the token.</p>
        ${quiet("Bring my text back", () => edit(saved.replaceAll("\r\n", "\n")))}
      </div>`}
      ${versionOf(base) !== versionOf(entry) && html`<div id="other">
        <p class="warn" role="alert">
          ${entry ? "Somebody has changed this key" : "This key has expired or was deleted"} since you began to edit it.
          ${entry && " Its value is now:"}
        </p>
        ${entry && html`<${Value} of=${bytes} />`}
        ${mayWrite && quiet("Overwrite", () => save(entry))}
      </div>`}
    </form>
    ${doomed && html`<${Confirmation} confirm=${remove} cancel=${() => setDoomed(null)}>
      Delete the key <strong><${Text} of=${name} /></strong> on all members of the cluster <strong><${Text} of=${cluster} /></strong>?
      ${doomed.Session && " Its holder loses the lock."}
    <//>`}
    ${error && html`<${Notice}><${Prose} of=${error} /><//>`}`;
}

const quiet = (label, action) => html`<button key=${label} type="button" class="quiet" onClick=${action}>${label}</button>`;

// A text area has only line feeds. A value is edited only if that changes none of its other bytes.
function editable(entry, bytes) {
  const whole = asText(bytes);
  const lineEnd = whole?.includes("\r\n") ? "\r\n" : "\n";
  const text = whole?.replaceAll(lineEnd, "\n") ?? "";
  const isText = whole === text.replaceAll("\n", lineEnd) && !/[\0\r]/.test(text);
  const advice = entry?.Flags || entry?.LifetimeMs
    ? "Change it with a PUT over HTTP, and repeat its “flags” and “ttl” there."
    : "Change it with “tidings kv put KEY -”.";
  const obstacle = entry?.Kind ? "This value is a CRDT. Change it with “tidings kv update”."
    : !isText ? `${whole === null || whole.includes("\0") ? "This value is not plain text." : "This value has mixed line ends."} ${advice}`
    : typeof entry?.Flags === "number" && !Number.isSafeInteger(entry.Flags) ? "This browser cannot keep the flags of the key."
    : null;
  return { text, lineEnd, obstacle };
}
