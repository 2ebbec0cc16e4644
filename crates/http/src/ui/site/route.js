// The URL of a view: `#/VIEW/NAME?PARAMETERS`. It holds all that is needed to show the view again.

import { useEffect, useState } from "./vendor/hooks.js";

export function useRoute() {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const follow = () => setHash(location.hash);
    addEventListener("hashchange", follow);
    follow();
    return () => removeEventListener("hashchange", follow);
  }, []);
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
  return { view, name: name ? decoded(name) : null, parameters };
}

function decoded(name) {
  try {
    return decodeURIComponent(name);
  } catch {
    return name; // typed by hand, with a bare percent sign
  }
}
