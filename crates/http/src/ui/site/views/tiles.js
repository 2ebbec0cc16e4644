// The tiles of the overview. A part of the product that is off has no tile, and is never asked.

import { SITE_PATIENCE_MS, SLOW_POLL_MS, path, usePoll } from "../agent.js";
import { Answer, Card, State, Text, html } from "../parts.js";
import { link } from "../route.js";
import { count, many, size, some } from "../text.js";

export function Tiles({ cluster }) {
  // Each answer involves other members, so the tiles ask seldom, but at once after these changes.
  const { problems } = cluster.verdict.cluster ?? cluster.verdict;
  const version = JSON.stringify([cluster.members, problems.map((problem) => problem.name)]);

  const tiles = [cluster.consensus?.log && RAFT_LOG, cluster.ring && STORE, cluster.sites && SITES].filter(Boolean);
  return tiles.length > 0 && html`<div id="tiles" class="wide">
    ${tiles.map((tile) => html`<${Tile} key=${tile.view} version=${version} ...${tile} />`)}
  </div>`;
}

function Tile({ title, view, label, url, describe, version }) {
  const found = usePoll(url, { version, every: SLOW_POLL_MS, patience: SITE_PATIENCE_MS });
  function show(answer) {
    const { state: [text, tone], lines } = describe(answer);
    return html`<div class="summary">
      <${State} of=${text} tone=${tone} />
      ${lines.filter(Boolean).map((line) => html`<div class="more"><${Text} of=${line} /></div>`)}
    </div>`;
  }

  return html`<${Card} title=${title} action=${html`<a href=${link(view)}>${label}</a>`}>
    <${Answer} of=${found} show=${show} />
  <//>`;
}

const RAFT_LOG = {
  title: "Raft log",
  view: "locks",
  label: "Voters and locks",
  url: path("tidings/consensus", { brief: "" }),
  describe({ leader, voters: listed, keys, sessions }) {
    const voters = listed.filter(({ role }) => role === "leader" || role === "follower");
    const working = voters.filter((voter) => !voter.trouble);
    const share = `${working.length} of ${many(voters.length, "voter")} working`;
    if (leader === null) return { state: ["No leader", "bad"], lines: [share] };

    return {
      state: [share, working.length < voters.length ? "warn" : "good"],
      lines: [`The leader is ${leader}.`, `${many(keys, "key")} · ${many(sessions, "session")}`],
    };
  },
};

const STORE = {
  title: "Store",
  view: "store",
  label: "Keys and ring",
  url: path("tidings/ring"),
  describe({ members, without_quorum, missing_copies, step, progress }) {
    const reports = members.map((member) => member.report).filter(Boolean);
    const bytes = reports.reduce((sum, report) => sum + report.bytes, 0);
    const state = without_quorum ? [`No quorum for ${many(without_quorum, "partition")}`, "bad"]
      : reports.some((report) => report.full) ? ["A member is full", "bad"]
      : missing_copies ? [`Too few copies of ${many(missing_copies, "partition")}`, "warn"]
      : step ? [`The ring is changing: ${Math.floor(100 * progress)} %`, "warn"]
      : ["Every partition has a quorum", "good"];

    const answered = `${reports.length} of ${many(members.length, "member")} answered.`;
    return { state, lines: [answered, `${size(bytes)} of data, counting each copy`] };
  },
};

const SITES = {
  title: "Sites",
  view: "sites",
  label: "All sites",
  url: path("tidings/sites"),
  describe(sites) {
    const answered = sites.filter((site) => !site.fault);
    const lost = sites.filter((site) => site.fault);
    const names = (label, listed) => listed.length > 0 && `${label}: ${some(listed.map((site) => site.name))}`;

    return {
      state: [`${count(answered.length)} of ${many(sites.length, "site")} answered`, lost.length ? "bad" : "good"],
      lines: [names("Unreachable", lost), names("Reachable", answered)],
    };
  },
};
