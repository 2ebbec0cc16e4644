// The URL of a view: `#/VIEW/NAME?PARAMETERS`. It holds all that is needed to show the view again.

import { useLayoutEffect, useState } from "./vendor/hooks.js";

let unsavedForms = 0;
const scrolled = new Map(); // by the URL, how far down the user had got
// Each entry of the history has its position, so that the page can undo a step of any length.
let position = history.state?.position ?? 0;
const markVisited = () => history.replaceState({ position, isVisited: true }, "");

// Goes to a URL without adding an entry to the history.
export function replace(url) {
  history.replaceState({ position }, "", url);
  dispatchEvent(new Event("hashchange"));
}

// While this is true, the user is asked before the view is left.
export function useUnsaved(isUnsaved) {
  useLayoutEffect(() => {
    unsavedForms += Number(isUnsaved);
    return () => (unsavedForms -= Number(isUnsaved));
  }, [isUnsaved]);
}

addEventListener("beforeunload", (event) => unsavedForms && event.preventDefault());
history.scrollRestoration = "manual"; // the browser would try before the lists have arrived

export function useRoute() {
  const [{ hash, top }, setShown] = useState({ hash: location.hash });
  useLayoutEffect(() => {
    function follow() {
      const [from, to] = [parse(hash), parse(location.hash)];
      const reached = history.state?.position ?? position + 1;
      if (unsavedForms && from.place !== to.place && !confirm("Leave this page, and lose what you have not saved?")) {
        history.replaceState({ ...history.state, position: reached }, "");
        return reached === position ? replace(hash || "#/") : history.go(position - reached);
      }

      position = reached;
      scrolled.set(hash, scrollY);
      const isOnlySearch = from.place === to.place && from.parameters.search !== to.parameters.search;
      setShown({ hash: location.hash, top: history.state?.isVisited ? scrolled.get(location.hash) : isOnlySearch ? scrollY : 0 });
      markVisited();
    }

    const listening = new AbortController();
    markVisited();
    addEventListener("hashchange", follow, { signal: listening.signal });
    // A link to the present URL wipes the state of its entry.
    addEventListener("popstate", () => !history.state && location.hash === hash && markVisited(), { signal: listening.signal });
    return () => listening.abort();
  }, [hash]);

  // The page keeps room for the rows that are still on their way.
  useLayoutEffect(() => {
    Object.assign(document.body.style, { minHeight: top ? `${top + innerHeight}px` : "", overflowAnchor: top ? "none" : "" });
    scrollTo(0, top ?? 0);
  }, [hash]);
  return parse(hash);
}

export function link(view, name, parameters = {}) {
  const given = Object.entries(parameters).filter(([, value]) => value != null);
  const query = given.length ? `?${new URLSearchParams(given)}` : "";
  return `#/${view}${name == null ? "" : `/${encodeURIComponent(name)}`}${query}`;
}

// The link to the present view with other parameters; `null` removes one.
export function changed(parameters) {
  const route = parse(location.hash);
  return link(route.view, route.name, { ...route.parameters, ...parameters });
}

function parse(hash) {
  const [, view, name, query] = hash.match(/^#?\/?([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/s);
  const parameters = Object.fromEntries(new URLSearchParams(query));
  parameters.search &&= parameters.search.trim();

  // A view keeps its state as long as this stays the same.
  const { site, keyspace, prefix, key, key64, db } = parameters;
  const place = JSON.stringify([site, view, name, keyspace, prefix, key, key64, db]);
  return { view, name: name ? decoded(name) : null, parameters, place };
}

function decoded(name) {
  try {
    return decodeURIComponent(name);
  } catch {
    return name; // typed by hand, with a bare percent sign
  }
}
