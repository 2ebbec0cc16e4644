// Shows stored bytes of any kind and size as a limited amount of text.

import { Output, html } from "./parts.js";
import { asText, hex } from "./text.js";

const CHARACTERS_MAX = 10000;

// Text stays text, and other bytes become hexadecimal. An ellipsis follows what is cut.
export function excerpt(bytes, limit = CHARACTERS_MAX) {
  const digits = () => Array.from(bytes.subarray(0, limit), hex).join(" ");
  const text = asText(bytes) ?? digits();
  const isCut = text.length > limit;
  return { text: isCut ? `${text.slice(0, limit)} …` : text, isCut };
}

export function Value({ of: bytes }) {
  const { text, isCut } = excerpt(bytes);
  const notes = [
    bytes.length === 0 && "The value is empty.",
    asText(bytes) === null && "These bytes are not UTF-8, so you see them in hexadecimal.",
    isCut && "This is only the beginning of the value.",
  ].filter(Boolean);

  return html`
    ${text && html`<${Output} of=${text} />`}
    ${notes.length > 0 && html`<p class="hint">${notes.join(" ")}</p>`}`;
}
