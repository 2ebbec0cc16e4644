// Edits and deletes the value of a key. What the user has typed stays until it is saved or discarded.

import { useState } from "../vendor/hooks.js";
import { Confirmation, WAITING, attempt } from "../changes.js";
import { Notice, Prose, Text, html } from "../parts.js";
import { useUnsaved } from "../route.js";
import { asText, fromBase64, utf8 } from "../text.js";
import { Value } from "../value.js";

export const versionOf = (entry) =>
  entry && (entry.Dot ? `${entry.Dot.writer}:${JSON.stringify(entry.Dot.seq)}` : JSON.stringify(entry.ModifyIndex));

export function Editor({ entry, isRead, isFresh, name, cluster, change }) {
  const [draft, setDraft] = useState(null); // {text, began, sent}: the entry that it builds on, and the last value sent
  const [doomed, setDoomed] = useState(null); // the entry that the user is asked about
  const [outcome, setOutcome] = useState({});
  useUnsaved(draft !== null);
  // A draft outlasts a change of the token, but shows only to one that may read the key.
  if (!isRead) return null;

  // If the key has expired or was deleted meanwhile, it comes back with the properties that it had.
  const model = entry ?? draft?.began;
  const bytes = fromBase64(model?.Value ?? "");
  const { text, lineEnd, obstacle } = editable(model, bytes);
  const [typed, stored] = [draft?.text ?? text, entry && asText(bytes)];
  // The user's own save is nobody else's change, even if its answer is late or lost.
  const base = !draft || (entry && stored === draft.sent) ? entry : draft.began;

  const run = (action) => outcome.isBusy || attempt(setOutcome, action);
  function edit({ target }) {
    setDraft({ ...draft, text: target.value, began: base });
    if (!outcome.isBusy) setOutcome({});
  }
  const save = (seen) => run(async () => {
    const sent = typed.replaceAll("\n", lineEnd);
    setDraft({ text: typed, began: seen, sent });
    await change("PUT", seen, utf8(sent), model);
    setDraft((now) => (now?.text === typed ? null : now));
    return { word: "Saved.", value: sent };
  });
  function submit(event) {
    event.preventDefault();
    save(base);
  }
  function remove() {
    setDoomed(null);
    run(async () => {
      await change("DELETE", doomed);
      setDraft(null);
      return { word: "Deleted." };
    });
  }

  const canEdit = !obstacle || draft !== null;
  const { isBusy, done, error } = outcome;
  const result = done && !draft && (isFresh && done.value !== stored ? "The key has changed again since." : done.word);
  // Overwrite is not where Save is, or a change just before the click would be lost unseen.
  return html`
    <form onSubmit=${submit}>
      ${canEdit
        ? html`<textarea id="value" aria-label="Value" spellcheck=${false} onInput=${edit} value=${typed}
            rows=${Math.min(20, 2 + typed.split("\n").length)} />`
        : html`<${Value} of=${bytes} /><p class="hint">${obstacle}</p>`}
      <div class="buttons">
        ${canEdit && html`<button key="save" aria-disabled=${isBusy}>Save</button>`}
        ${draft && quiet("Discard", () => setDraft(null))}
        ${entry && quiet("Delete", () => setDoomed(entry))}
        <span role="status">${isBusy ? WAITING : result}</span>
      </div>
      ${versionOf(base) !== versionOf(entry) && html`<div id="other">
        <p class="warn" role="alert">
          ${entry ? "Somebody has changed this key" : "This key has expired or was deleted"} since you began to edit it.
          ${entry && " Its value is now:"}
        </p>
        ${entry && html`<${Value} of=${bytes} />`}
        ${quiet("Overwrite", () => save(entry))}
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
