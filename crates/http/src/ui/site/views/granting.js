// Creates a token, a role or a policy, and shows the secret of a new token once.

import { useEffect, useLayoutEffect, useRef, useState } from "../vendor/hooks.js";
import { path, request, usePoll } from "../agent.js";
import { WAITING, WRITE_PATIENCE_MS, attempt, useOutcome } from "../changes.js";
import { Answer, Card, Notice, Prose, Text, html } from "../parts.js";
import { useUnsaved } from "../route.js";

const EXAMPLE_RULES = 'key_prefix "shop/" { policy = "write" }\nservice "shop" { policy = "read" }';

export function NewRecord({ noun, created, cancel }) {
  const form = useRef();
  const [outcome, setOutcome] = useOutcome();
  const [isEdited, setIsEdited] = useState(false);
  useUnsaved(isEdited);
  useLayoutEffect(() => form.current.elements[0].focus(), []);

  function submit(event) {
    event.preventDefault();
    if (outcome.isBusy) return;

    const body = JSON.stringify(recordOf(new FormData(form.current)));
    attempt(setOutcome, async () => {
      created(await request(path(`acl/${noun}`), { method: "PUT", body, patience: WRITE_PATIENCE_MS }));
    });
  }

  return html`<${Card} title="New ${noun}" wide>
    <form ref=${form} autocomplete="off" onInput=${() => setIsEdited(true)} onSubmit=${submit}>
      ${noun !== "token" && html`<${Field} name="Name" label="Name" required autocapitalize="off" />`}
      <${Field} name="Description" label="Description (optional)" />
      ${noun === "policy"
        ? html`<label for="Rules">Rules, in HCL or JSON</label>
            <textarea id="Rules" name="Rules" rows="6" required spellcheck=${false} placeholder=${EXAMPLE_RULES} />`
        : html`<${Choices} name="Policies" list="policies" />`}
      ${noun === "token" && html`
        <${Choices} name="Roles" list="roles" />
        <${Field} name="ExpirationTTL" label="TTL, such as 8h (without one, the token never expires)" />`}
      <div class="buttons">
        <button aria-disabled=${outcome.isBusy}>Create</button>
        <button type="button" class="quiet" onClick=${cancel}>Cancel</button>
        <span role="status">${outcome.isBusy && WAITING}</span>
      </div>
    </form>
    ${outcome.error && html`<${Notice}><${Prose} of=${outcome.error} /><//>`}
  <//>`;
}

// The fields of the form have the names that the API expects.
function recordOf(fields) {
  const record = Object.fromEntries(fields);
  for (const name of ["Policies", "Roles"]) {
    if (fields.has(name)) record[name] = fields.getAll(name).map((id) => ({ ID: id }));
  }
  return record;
}

const Field = ({ name, label, ...attributes }) =>
  html`<label for=${name}>${label}</label><input id=${name} name=${name} ...${attributes} />`;

function Choices({ name, list }) {
  const found = usePoll(path(`acl/${list}`), { once: true });
  const byName = (one, other) => one.Name.localeCompare(other.Name);
  const choice = (record) => html`<label key=${record.ID}>
    <input type="checkbox" name=${name} value=${record.ID} /><${Text} of=${record.Name} />
  </label>`;
  const show = (records) => records.length
    ? html`<div class="choices">${records.toSorted(byName).map(choice)}</div>`
    : html`<span class="none">There are no ${list} yet.</span>`;

  return html`<fieldset><legend>${name}</legend><${Answer} of=${found} show=${show} /></fieldset>`;
}

// The secret is only in memory. The next user of this tab must not find it, not even with "Back".
export function Secret({ of: token, forget }) {
  const shown = useRef();
  useEffect(() => {
    shown.current.focus();
    getSelection().selectAllChildren(shown.current);

    const listening = new AbortController();
    for (const type of ["token", "pagehide"]) addEventListener(type, forget, { signal: listening.signal });
    return () => listening.abort();
  }, []);

  return html`<${Card} title="The secret of the new token" wide>
    <div class="summary">
      Copy it now. Agents keep only its hash, so you cannot see it again.
      <pre id="secret" ref=${shown} tabindex="0">${token.SecretID}</pre>
      <button onClick=${forget}>I have copied it</button>
    </div>
  <//>`;
}
