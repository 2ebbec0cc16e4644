// Turns numbers, times and other people's text into what a reader sees.

export const count = (number) => number.toLocaleString("en");
export const many = (number, thing) => `${count(number)} ${thing}${number === 1 ? "" : "s"}`;

// The name of a problem or of an alarm.
export const inWords = (name) => name.replaceAll("_", " ");

// The agent puts this in place of a node that the token may not read.
export const nodeName = (name) => (name === "<hidden>" ? "a hidden member" : name);

const NAMES_SHOWN = 10;

export function some(names) {
  const rest = names.length - NAMES_SHOWN;
  return names.slice(0, NAMES_SHOWN).join(", ") + (rest > 0 ? ` and ${rest} more` : "");
}

// The first of many tags, and the number of the others.
export const firstTags = (tags) => (tags.length > 20 ? [...tags.slice(0, 20), `${count(tags.length - 20)} more`] : tags);

const rounded = (number) => count(Number(number.toPrecision(number < 100 ? 2 : 3)));

export function duration(ms) {
  if (ms < 999.5) return `${rounded(ms)} ms`;
  if (ms < 100e3) return `${rounded(ms / 1e3)} s`;
  if (ms < 6e6) return `${Math.round(ms / 60e3)} min`;
  return ms < 48 * 3600e3 ? `${Math.round(ms / 3600e3)} h` : `${Math.round(ms / 86400e3)} days`;
}

export function size(bytes) {
  if (bytes < 999.5) return `${Math.round(bytes)} B`;
  const power = Math.min(4, Math.floor(Math.log10(bytes / 0.9995) / 3));
  return `${rounded(bytes / 1e3 ** power)} ${"kMGT"[power - 1]}B`;
}

export const clock = (ms) => new Date(ms).toLocaleTimeString("en-GB");
export const day = (ms) => new Date(ms).toLocaleDateString("en-GB", { dateStyle: "medium" });
export const expiry = (ms, now) => (ms > now ? `expires in ${duration(ms - now)}` : "expired");

// Both times come from the agent's clock, because the browser's may differ.
export function ago(ms, now) {
  return now - ms < 2000 ? "just now" : `${duration(Math.floor((now - ms) / 1000) * 1000)} ago`;
}

// Control characters, and those that are invisible or reorder the text around them.
export const HIDDEN = /[\p{Cc}\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/gu;

const escaped = (character) => `\\u{${character.codePointAt(0).toString(16)}}`;
export const visible = (text) => text.replace(HIDDEN, escaped);
export const visibleLines = (text) =>
  text.replaceAll("\r\n", "\n").replace(HIDDEN, (it) => ("\n\t".includes(it) ? it : escaped(it)));

export const contains = (search, ...texts) =>
  texts.some((text) => text?.toLowerCase().includes(search.toLowerCase()));

export const utf8 = (text) => new TextEncoder().encode(text);
export const fromBase64 = (text) => Uint8Array.from(atob(text), (it) => it.charCodeAt(0));

// Returns null if the bytes are not UTF-8.
export function asText(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

export const hex = (byte) => byte.toString(16).padStart(2, "0");
