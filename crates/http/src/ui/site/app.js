// The frame of every view: navigation, the verdict, the token, and whether the agent still answers.

import { useEffect, useRef, useState } from "./vendor/hooks.js";
import { render } from "./vendor/preact.js";
import { POLL_MS, hasToken, isDots, path, setToken, usePoll } from "./agent.js";
import { Command, command } from "./command.js";
import { verdictOf } from "./levels.js";
import { SiteMenu, useSites } from "./menu.js";
import { Card, Empty, Notice, Tabs, Text, html } from "./parts.js";
import { link, useRoute } from "./route.js";
import { clock, visible } from "./text.js";
import { Headline } from "./verdict.js";
import { Acls } from "./views/acls.js";
import { Certificates } from "./views/certificates.js";
import { Conflicts } from "./views/conflicts.js";
import { Flags } from "./views/flags.js";
import { Key } from "./views/key.js";
import { BuiltIn, Keys, isBuiltIn } from "./views/keys.js";
import { Locks } from "./views/locks.js";
import { Member } from "./views/member.js";
import { Members } from "./views/members.js";
import { Overview } from "./views/overview.js";
import { OnlyAtHome, REMOTE_VIEWS } from "./views/remote.js";
import { Service } from "./views/service.js";
import { Services } from "./views/services.js";
import { Sites } from "./views/sites.js";
import { Store } from "./views/store.js";

const TABS = [["Overview", ""], ["Services", "services"], ["Members", "members"], ["KV", "keys"],
  ["Flags", "flags"], ["Locks", "locks"], ["Store", "store"], ["ACLs", "tokens"]];
// These tabs appear only if that field of the overview is true.
const OPTIONAL = { store: "ring", tokens: "acl" };
// By the first part of the URL: the view, the view of one item, and the tab if it is another one.
const VIEWS = new Map(Object.entries({
  "": { all: Overview },
  services: { all: Services, one: Service },
  members: { all: Members, one: Member },
  nodes: { all: Members, one: Member, tab: "members" }, // for old links
  certificates: { all: Certificates, tab: "members" },
  keys: { all: Keys },
  key: { all: Key, tab: "keys" },
  conflicts: { all: Conflicts, tab: "keys" },
  flags: { all: Flags },
  locks: { all: Locks },
  store: { all: Store },
  ring: { all: Store, tab: "store" }, // for old links
  tokens: { all: Acls },
  roles: { all: Acls, tab: "tokens" },
  policies: { all: Acls, tab: "tokens" },
  sites: { all: Sites },
}));
const Unknown = () => html`<${Empty}>There is no such view. <a href="#/">Go to the overview.</a><//>`;
const Unnameable = ({ view, name, site, parameters: { keyspace } }) => html`<${Card} title=${name ?? keyspace} wide>
  <${Empty}>Browsers cannot ask for this name. The command shows it.<//>
  <${Command} line=${site ? command("services", [name], { dc: site })
    : name ? command("why", [name], { service: view === "services" || null }) : command("kv list", [], { keyspace })} />
<//>`;

function Page() {
  const route = useRoute();
  const [changesToken, setChangesToken] = useState(false);
  // The view stays while the page is locked, so that a mistyped token loses nothing that was typed.
  const poll = usePoll(path("tidings/overview"), { stays: true });
  const cluster = poll.data;
  const isLocked = poll.error?.status === 403;
  const isOld = useIsOld(poll.at) || Boolean(poll.error);
  const sites = useSites(cluster, route.parameters.site);
  const site = sites.other;
  const verdict = headlineOf(poll, isOld, site);
  const tab = VIEWS.get(route.view)?.tab ?? route.view;
  const isOffered = ([, view]) => (site ? REMOTE_VIEWS.has(view) : !OPTIONAL[view] || cluster?.[OPTIONAL[view]]);
  const tabs = TABS.filter(isOffered);
  useEffect(() => {
    const place = route.name ?? route.parameters.key ?? TABS.find(([, it]) => it && it === tab)?.[0];
    const where = isLocked ? [] : site ? [site] : [cluster?.cluster, sites.own];
    document.title = [...where, place, verdict.summary, "Tidings"].filter(Boolean).map(visible).join(" · ");
  });
  function enter(token) {
    setToken(token);
    setChangesToken(false);
  }
  return html`
    <header class="top">
      <a id="product" href="#/">Tidings</a>
      <div id="where">
        ${cluster && !isLocked && (cluster.sites || site) && html`<${SiteMenu} sites=${sites} view=${REMOTE_VIEWS.has(tab) ? tab : "services"} />`}
        ${cluster && !isLocked && html`<span class="clipped"><${Source} cluster=${cluster} sites=${sites} /></span>`}
      </div>
      <span id="live">
        <span>${cluster && !isLocked && (isOld ? "not live" : html`live${!site && html`<span class="version"> · version ${cluster.version}</span>`}`)}</span>
        ${(hasToken() || cluster?.acl) && !isLocked && html` <button class="plain" aria-expanded=${changesToken}
          onClick=${() => setChangesToken(!changesToken)}>Change token</button>`}
      </span>
      <${Tabs} label="Views" of=${tabs.map(([name, view]) => [name, link(view, null, { site }), view === tab])} />
    </header>
    <${Headline} of=${verdict} isBrief=${(route.view || cluster?.limited) && !isOld} />
    ${(isLocked || changesToken) && html`<${TokenForm} refusal=${poll.error} enter=${enter} />`}
    ${isOld && !isLocked && html`<${Notice}>
      ${poll.error?.status && html`<${Text} of=${poll.error.message} />${" "}`}
      ${cluster && `What you see is from ${clock(poll.at)} and may be wrong by now. `}
      The page keeps trying.
    <//>`}
    ${cluster && html`<${View} key="view" route=${route} cluster=${cluster} site=${site} isOld=${isOld} hidden=${isLocked} />`}`;
}

function Source({ cluster, sites: { own, other } }) {
  if (other) return html`through agent <${Text} of=${cluster.name} />${own && html` of <${Text} of=${own} />`}`;
  return html`Cluster <strong><${Text} of=${cluster.cluster} /></strong>, agent <${Text} of=${cluster.name} />`;
}

// The cluster's verdict, or why the page has none.
function headlineOf({ data, error }, isOld, site) {
  if (error?.status === 403) return { summary: hasToken() ? "This agent does not accept your token." : "This agent needs a token." };
  if (error) return { summary: "This page has lost its agent." };
  if (!data) return { summary: "Loading…" };
  if (isOld) return { summary: "Waiting for the agent…" };
  if (site) return { summary: `You are reading the site ${site}. For its health status and for changes, open one of its own agents.` };
  return data.limited ? { summary: "This token may not read the health status." } : { ...verdictOf(data), failing: data.failing_checks };
}

// An answer also grows old without an error: while a request hangs, or the page is hidden.
function useIsOld(at) {
  const [expired, setExpired] = useState(null);
  useEffect(() => {
    const timer = setTimeout(() => setExpired(at), 2.5 * POLL_MS);
    return () => clearTimeout(timer);
  }, [at]);
  return at !== undefined && expired === at;
}

function componentOf({ view, name, parameters: { keyspace = "kv" } }, site) {
  const known = (site ? REMOTE_VIEWS : VIEWS).get(view)?.[name === null ? "all" : "one"];
  if (site && (!known || keyspace !== "kv")) return OnlyAtHome;
  if (isBuiltIn(keyspace)) return BuiltIn;
  return isDots(name) || isDots(keyspace) ? Unnameable : known ?? Unknown;
}

function View({ route, cluster, site, isOld, hidden }) {
  const { view, name, parameters, place } = route;
  const Shown = hidden && !view ? Empty : componentOf(route, site);
  const [main, before] = [useRef(), useRef(place)];
  useEffect(() => {
    if (before.current === place) return;
    before.current = place;
    // The link that led here may be gone, and the keyboard would start again at the top.
    if (document.activeElement === document.body) main.current.focus({ preventScroll: true });
  }, [place]);
  return html`<main ref=${main} tabindex="-1" data-view=${view} class=${isOld ? "old" : null} hidden=${hidden}>
    <${Shown} key=${place} cluster=${cluster} site=${site} view=${view} name=${name} parameters=${parameters}
      search=${parameters.search ?? ""} isOld=${isOld} />
  </main>`;
}

function TokenForm({ refusal, enter }) {
  const field = useRef();
  const [mistake, setMistake] = useState(null);
  useEffect(() => field.current.focus(), []);
  function submit(event) {
    event.preventDefault();
    const token = field.current.value.trim();
    const canSend = !/[^!-~]/.test(token); // the browser cannot send other characters in a header
    setMistake(canSend ? null : "A token has only English letters, digits and symbols, without spaces.");
    if (canSend) enter(token);
  }
  const isExpected = !hasToken() && ["denied", "needs_token"].includes(refusal?.code);
  return html`<form id="access" onSubmit=${submit}>
    <label for="token">Your token, which decides what you can see and change:</label>
    <input id="token" ref=${field} type="password" autocomplete="current-password" required />
    <div class="buttons">
      <button>Continue</button>
      ${hasToken() && html`<button type="button" class="quiet" onClick=${() => enter(null)}>Forget token</button>`}
    </div>
    <p id="refusal" role="alert">${mistake ?? (isExpected ? "" : refusal?.message)}</p>
  </form>`;
}

addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target.matches("input, textarea")) return;
  event.preventDefault();
  document.getElementById("search")?.focus();
});
render(html`<${Page} />`, document.getElementById("page"));
