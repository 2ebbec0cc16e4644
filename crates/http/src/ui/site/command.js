// The command that prints what a view shows, quoted so that it is safe to paste into a shell.

import { html } from "./parts.js";
import { HIDDEN, asText, hex, utf8 } from "./text.js";

// `words` are fixed. `operands` and the values of `flags` are text or bytes from anywhere.
export function command(words, operands = [], flags = {}) {
  // Commands take no path, so below that of a proxy the page knows no address for them.
  const addr = location.pathname !== "/" ? "AGENT"
    : location.protocol === "https:" ? `https://${location.hostname}:${location.port || 443}` : location.host;
  const isDefault = /^(127\.0\.0\.1|localhost):8500$/.test(addr);
  const all = Object.entries({ ...flags, "http-addr": isDefault ? null : addr });
  const options = all.filter(([, value]) => value != null).map(([name, value]) => {
    return value === true ? `--${name}` : `--${name}${isDashed(value) ? "=" : " "}${quoted(value)}`;
  });
  const rest = operands.some(isDashed)
    ? [...options, "--", ...operands.map(quoted)]
    : [...operands.map(quoted), ...options];
  return ["tidings", words, ...rest].join(" ");
}

export function quoted(word) {
  const text = typeof word === "string" ? word : asText(word);
  if (text !== null && /^[\w@%+:,./-][\w@%+:,./=-]*$/.test(text)) return text;
  if (text !== null && text.search(HIDDEN) < 0) return `'${text.replaceAll("'", "'\\''")}'`;
  // Pasted control characters would act on the terminal.
  const plain = (byte) => /[\w ./-]/.test(String.fromCharCode(byte));
  const bytes = [...(text === null ? word : utf8(text))];
  return `$'${bytes.map((it) => (plain(it) ? String.fromCharCode(it) : `\\x${hex(it)}`)).join("")}'`;
}

const isDashed = (word) => word[0] === "-" || word[0] === "-".charCodeAt(0);

export const Command = ({ line }) => html`<footer><code class="command">${line}</code></footer>`;
