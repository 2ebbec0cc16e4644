// The tiles of the overview. They give figures, and leave it to the verdict to say what is wrong.
// A part of the product that is off has no tile, and is never asked.

import { SITE_PATIENCE_MS, SLOW_POLL_MS, path, usePoll } from "../agent.js";
import { verdictOf } from "../levels.js";
import { Answer, Bar, Card, Text, html } from "../parts.js";
import { link } from "../route.js";
import { count, expiry, many, size, some } from "../text.js";
import { holdersOf } from "./certificates.js";

export function Tiles({ cluster }) {
  // Each answer involves other members, so the tiles ask seldom, but at once after these changes.
  const { problems } = verdictOf(cluster);
  const version = JSON.stringify([cluster.members, problems.map((problem) => problem.name)]);

  const tiles = [
    cluster.consensus?.log && RAFT_LOG, cluster.ring && STORE, cluster.sites && SITES, cluster.signatures && CERTIFICATES,
  ].filter(Boolean);
  return tiles.length > 0 && html`<div id="tiles" class="wide">
    ${tiles.map((tile) => html`<${Tile} key=${tile.view} version=${version} now=${cluster.now_ms} ...${tile} />`)}
  </div>`;
}

function Tile({ title, view, url, describe, version, now }) {
  const found = usePoll(url, { version, every: SLOW_POLL_MS, patience: SITE_PATIENCE_MS });
  function show(answer) {
    const { part, whole, unit, lines } = describe(answer, now);
    return html`<div class="summary">
      <strong>${count(part)} of ${count(whole)}</strong> ${unit}
      <${Bar} share=${whole && part / whole} tone="figure" />
      ${lines.filter(Boolean).map((line) => html`<div class="more"><${Text} of=${line} /></div>`)}
    </div>`;
  }

  return html`<${Card} title=${html`<a href=${link(view)}>${title}</a>`}>
    <${Answer} of=${found} show=${show} />
  <//>`;
}

const RAFT_LOG = {
  title: "Raft log",
  view: "locks",
  url: path("tidings/consensus", { brief: "" }),
  describe({ leader, voters: listed, keys, sessions }) {
    const voters = listed.filter(({ role }) => role === "leader" || role === "follower");
    const working = voters.filter((voter) => !voter.trouble);
    const lines = leader === null ? [] : [`The leader is ${leader}.`, `${many(keys, "key")} · ${many(sessions, "session")}`];

    return { part: working.length, whole: voters.length, unit: "voters working", lines };
  },
};

const STORE = {
  title: "Store",
  view: "store",
  url: path("tidings/ring"),
  describe({ members, step, progress }) {
    const reports = members.map((member) => member.report).filter(Boolean);
    const bytes = reports.reduce((sum, report) => sum + report.bytes, 0);
    const lines = [`${size(bytes)}, counting each replica`, step && `The ring is changing: ${Math.floor(100 * progress)} %`];

    return { part: reports.length, whole: members.length, unit: "members answered", lines };
  },
};

const SITES = {
  title: "Sites",
  view: "sites",
  url: path("tidings/sites"),
  describe(sites) {
    const answered = sites.filter((site) => !site.fault).map((site) => site.name);
    return { part: answered.length, whole: sites.length, unit: "answered", lines: [some(answered)] };
  },
};

const CERTIFICATES = {
  title: "Certificates",
  view: "certificates",
  url: path("tidings/signatures"),
  describe(report, now) {
    const holders = holdersOf(report);
    const valid = holders.filter((holder) => holder.expires_ms > now);
    // Hosts that enrol renew their short certificates by themselves.
    const first = valid.find((holder) => report.issuers.every((issuer) => issuer.id !== holder.authority));
    const lines = [first && `The first ${expiry(first.expires_ms, now)}.`];

    return { part: valid.length, whole: holders.length, unit: "valid", lines };
  },
};
