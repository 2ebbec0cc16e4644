// The menu of sites in the header. The chosen site is the parameter `site` of the URL.

import { useLayoutEffect, useRef } from "./vendor/hooks.js";
import { SITE_PATIENCE_MS, SLOW_POLL_MS, path, usePoll } from "./agent.js";
import { Text, html } from "./parts.js";
import { link } from "./route.js";

// Returns the `names` of all sites, the agent's `own`, and the `other` one if the URL names one.
export function useSites(cluster, named) {
  const url = (cluster?.sites || named) && path("catalog/datacenters");
  const found = usePoll(url, { every: SLOW_POLL_MS, patience: SITE_PATIENCE_MS });
  const [own, ...others] = found.data ?? [];
  const isOther = named && named.toLowerCase() !== own?.toLowerCase();

  // The agent sorts them by round trip, which would move them under the pointer.
  const names = own ? [own, ...others.sort()] : [];
  return { names, own, other: isOther ? named : null, again: found.again };
}

// `view` is one that exists in every site.
export function SiteMenu({ sites: { names, own, other, again }, view }) {
  const menu = useRef();
  useLayoutEffect(() => {
    function close(event) {
      const isMeant = event.type === "click" ? !event.target.closest("#sites summary") : event.key === "Escape";
      if (isMeant) menu.current.open = false;
    }

    const listening = new AbortController();
    for (const type of ["click", "keydown"]) addEventListener(type, close, { signal: listening.signal });
    return () => listening.abort();
  }, []);

  const chosen = other ?? own;
  const choice = (name) => html`<li key=${name}>
    <a href=${link(view, null, { site: name === own ? null : name })} aria-current=${name === chosen ? "true" : null}>
      <${Text} of=${name} />${name === own && " (this agent)"}
    </a>
  </li>`;

  return html`<details id="sites" ref=${menu} onToggle=${(event) => event.target.open && again()}>
    <summary class="clipped">Site <strong><${Text} of=${chosen ?? "…"} /></strong></summary>
    <ul>${names.map(choice)}<li><a href=${link("sites")}>All sites and gateways</a></li></ul>
  </details>`;
}
