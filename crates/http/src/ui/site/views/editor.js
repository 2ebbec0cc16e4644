// Edits and deletes the value of a key. What the user has typed stays until it is saved or discarded.

import { useState } from "../vendor/hooks.js";
import { Confirmation, attempt } from "../changes.js";
import { Notice, Prose, Text, html } from "../parts.js";
import { asText, fromBase64, utf8 } from "../text.js";
import { Value } from "../value.js";

export const versionOf = (entry) => entry && JSON.stringify(entry.Dot ? [entry.Dot.writer, entry.Dot.seq] : entry.ModifyIndex);

export function Editor({ entry, cluster, change }) {
  const [draft, setDraft] = useState(null); // {text, began}: the entry that the edit began with
  const [doomed, setDoomed] = useState(null); // the entry that the user is asked about
  const [outcome, setOutcome] = useState({});
  // If the key has expired or was deleted meanwhile, it comes back with the properties that it had.
  const model = entry ?? draft?.began;
  const bytes = fromBase64(model?.Value ?? "");
  const { text, lineEnd, obstacle } = editable(model, bytes);
  const isOutdated = draft !== null && versionOf(draft.began) !== versionOf(entry) && !outcome.isBusy;
  const run = (action) => outcome.isBusy || attempt(setOutcome, action);
  function edit({ target }) {
    setDraft({ text: target.value, began: draft ? draft.began : entry });
    setOutcome({});
  }
  function save(event) {
    event.preventDefault();
    run(async () => {
      await change("PUT", entry, utf8((draft?.text ?? text).replaceAll("\n", lineEnd)), model);
      setDraft((now) => (now === draft ? null : now));
      return "Saved.";
    });
  }
  function remove() {
    setDoomed(null);
    run(async () => {
      await change("DELETE", doomed);
      setDraft(null);
      return "Deleted.";
    });
  }
  const canEdit = !obstacle || draft !== null;
  const quiet = (label, action) => html`<button key=${label} type="button" class="quiet" onClick=${action}>${label}</button>`;
  return html`
    <form onSubmit=${save}>
      ${canEdit
        ? html`<textarea id="value" aria-label="Value" spellcheck=${false} onInput=${edit} value=${draft?.text ?? text}
            rows=${Math.min(20, 2 + (draft?.text ?? text).split("\n").length)} />`
        : html`<${Value} of=${bytes} /><p class="hint">${obstacle}</p>`}
      ${isOutdated && html`<p class="warn" role="alert">
        ${entry ? "Somebody has changed this key" : "This key has expired or was deleted"} since you began to edit it.
      </p>`}
      <div class="buttons">
        ${canEdit && html`<button key="save" aria-disabled=${outcome.isBusy}>${isOutdated ? "Overwrite" : "Save"}</button>`}
        ${draft && quiet("Discard", () => setDraft(null))}
        ${entry && quiet("Delete", () => setDoomed(entry))}
        <span role="status">${outcome.done}</span>
      </div>
    </form>
    ${doomed && html`<${Confirmation} confirm=${remove} cancel=${() => setDoomed(null)}>
      Delete this key on all members of the cluster <strong><${Text} of=${cluster} /></strong>?
      ${doomed.Session && " Its holder loses the lock."}
    <//>`}
    ${outcome.error && html`<${Notice}><${Prose} of=${outcome.error} /><//>`}`;
}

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
