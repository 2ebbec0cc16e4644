// What all changes have in common: the question before a delete, and the report of the outcome.

import { useEffect, useRef, useState } from "./vendor/hooks.js";
import { useForgetting } from "./agent.js";
import { html } from "./parts.js";

// A write may wait for an election, or for the disk of a second host.
export const WRITE_PATIENCE_MS = 15000;

export const WAITING = "Waiting for the agent…";

// The state that `attempt` reports. It is about one token, so the next one does not see it.
export function useOutcome() {
  const [outcome, setOutcome] = useState({});
  useForgetting(() => setOutcome(({ isBusy }) => ({ isBusy })));
  return [outcome, setOutcome];
}

// Runs a change, and reports it as {isBusy}, and then as {done} or {error, isUnknown}.
export async function attempt(report, change) {
  report({ isBusy: true });
  try {
    report({ done: await change() });
  } catch (error) {
    const isUnknown = error.cause || (error.status >= 500 && error.code !== "no_quorum");
    const advice = ["denied", "needs_token", "unknown_token"].includes(error.code) ? " Enter another one with “Change token”." : "";
    const verdict = isUnknown ? "The change may or may not have been made" : "Nothing was changed";
    report({ error: `${verdict}: ${error.message.replace(/\.?$/, ".")}${advice}`, isUnknown });
  }
}

// The children are the question. The harmless answer comes first, and so has the focus.
export function Confirmation({ confirm, cancel, children }) {
  const dialog = useRef();
  useEffect(() => dialog.current.showModal(), []);
  const close = () => dialog.current.close();
  return html`<dialog ref=${dialog} aria-labelledby="question"
      onClose=${() => (dialog.current.returnValue ? confirm() : cancel())}>
    <p id="question">${children}</p>
    <div class="buttons">
      <button class="quiet" onClick=${close}>Keep it</button>
      <button class="danger" onClick=${() => dialog.current.close("yes")}>Delete it</button>
    </div>
  </dialog>`;
}
