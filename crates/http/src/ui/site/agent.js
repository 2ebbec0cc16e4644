// Requests to the agent, and the hook that keeps their answers current.

import { useEffect, useRef, useState } from "./vendor/hooks.js";
import { hex } from "./text.js";

export const POLL_MS = 2000;
export const SLOW_POLL_MS = 10000; // for long lists, and for answers that involve many members
const REFUSED_POLL_MS = 60000; // each refusal is a line in the audit log
const PATIENCE_MS = 5000;
// The agent may wait for a silent gateway of its own site, and then for a silent site.
export const SITE_PATIENCE_MS = 10000;
// The agent's own words for this are those that clients of Consul expect.
const UNKNOWN_TOKEN = "The agent does not know this token. It is mistyped, was deleted, or has expired.";

let token = sessionStorage.getItem("token");
export const hasToken = () => token !== null;

export function setToken(entered) {
  token = entered;
  if (token === null) sessionStorage.removeItem("token");
  else sessionStorage.setItem("token", token);
  dispatchEvent(new Event("token"));
}

// Calls `forget` whenever the token changes.
export function useForgetting(forget) {
  useEffect(() => {
    addEventListener("token", forget);
    return () => removeEventListener("token", forget);
  }, []);
}

// Text or bytes as one part of a URL.
export function encoded(part) {
  if (!(part instanceof Uint8Array)) return encodeURIComponent(part);
  const plain = (byte) => /[\w.-]/.test(String.fromCharCode(byte));
  return [...part].map((it) => (plain(it) ? String.fromCharCode(it) : `%${hex(it)}`)).join("");
}

// Browsers remove these parts from a path, even if they are encoded.
export const isDots = (part) => part === "." || part === "..";

// Paths are relative, so the page also works below a prefix of a proxy.
export function path(route, parameters = {}) {
  const pairs = Object.entries(parameters).flatMap(([name, values]) => [values].flat().map((value) => [name, value]));
  const given = pairs.filter(([, value]) => value != null);
  const query = given.map(([name, value]) => `${name}=${encoded(value)}`).join("&");
  return `v1/${route}${query && "?"}${query}`;
}

// An error has a `status`, `isFiltered` and perhaps a `code` only if the agent has answered. `also` is a status that is no error.
// With `rawBytesMax`, `data` is the text of the answer, or null if that is longer.
export async function request(url, { method, body, also, rawBytesMax, patience = PATIENCE_MS } = {}) {
  const headers = hasToken() ? { Authorization: `Bearer ${token}` } : {};
  const signal = AbortSignal.timeout(patience);
  let answer, text;
  try {
    answer = await fetch(url, { method, body, headers, signal, cache: "no-store" });
    text = await (rawBytesMax && answer.ok ? textWithin(answer, rawBytesMax) : answer.text());
  } catch (cause) {
    throw new Error("The agent does not answer.", { cause });
  }
  const isFiltered = ["x-consul-results-filtered-by-acls", "x-tidings-needs-token"].some((name) => answer.headers.has(name));
  if (!answer.ok && answer.status !== also) {
    const code = answer.headers.get("x-tidings-error");
    const message = code === "unknown_token" ? UNKNOWN_TOKEN : text.trim().slice(0, 500) || `HTTP status ${answer.status}`;
    throw Object.assign(new Error(message), { status: answer.status, code, isFiltered });
  }
  const total = Number(answer.headers.get("x-tidings-total"));
  const data = rawBytesMax ? text : JSON.parse(text || "null", keepDigits);
  return { data, total, isFiltered, warning: answer.headers.get("x-tidings-warning"), headers: answer.headers };
}

async function textWithin(answer, bytesMax) {
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  while (text.length <= bytesMax) {
    const { done, value } = await reader.read();
    if (done) return text;
    text += value;
  }

  await reader.cancel();
  return null;
}

// JavaScript would round integers of 64 bits. `JSON.stringify` writes these as they came.
function keepDigits(_, value, context) {
  const isRounded = Number.isInteger(value) && !Number.isSafeInteger(value);
  return isRounded && context?.source ? JSON.rawJSON(context.source) : value;
}

// Asks for `url` at once, and then again and again while the page is visible; `once` asks only
// when `url`, `version` or the token changes. After an error, the last `data` stays, with its time `at`.
// A refusal and a new token drop it, unless it `stays`. Without a `url`, it asks nothing.
export function usePoll(url, { once, version, stays, every = POLL_MS, ...options } = {}) {
  const [state, setState] = useState({});
  const again = useRef(null);
  useForgetting(() => stays || setState({}));
  useEffect(() => {
    if (!url) return;
    let timer;
    let turn = 0;
    async function ask() {
      clearTimeout(timer);
      const mine = ++turn;
      const answer = await request(url, options).catch((error) => ({ error }));
      if (mine !== turn) return;
      const fresh = answer.error ? answer : { ...answer, url, at: Date.now(), error: null };
      // A refusal replaces the list, so the number of its rows goes too.
      const isKept = stays || answer.error?.status !== 403;
      setState((old) => ({ ...(old.url === url && isKept && old), ...(answer.error?.status && { total: 0 }), ...fresh }));
      if (!once) timer = setTimeout(askIfSeen, answer.error?.status === 403 ? REFUSED_POLL_MS : every);
    }
    const askIfSeen = () => document.hidden || ask();
    again.current = ask;
    if (!once) document.addEventListener("visibilitychange", askIfSeen);
    addEventListener("token", ask);
    ask();
    return () => {
      turn++;
      clearTimeout(timer);
      removeEventListener("token", ask);
      document.removeEventListener("visibilitychange", askIfSeen);
    };
  }, [url, version]);
  return { ...state, again: () => again.current() };
}
