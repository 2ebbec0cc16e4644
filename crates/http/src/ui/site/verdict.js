// The state of the cluster in one sentence, or in one for each kind of trouble.

import { count, many } from "./text.js";

export function verdict({ members, services, consensus, not_ready, owning }) {
  const { failed } = members;
  const nodes = members.alive + members.suspect + failed; // a suspect is alive until the verdict
  const ill = services.unhealthy;
  const troubles = [
    not_ready && `This agent is not ready: ${not_ready}.`,
    failed && `${count(failed)} of ${many(nodes, "node")} ${failed === 1 ? "has" : "have"} failed.`,
    failed && (owning === "no" || 2 * failed > nodes) && "This agent may be the one that is cut off.",
    ill && `${count(ill)} of ${many(services.total, "service")} ${ill === 1 ? "is" : "are"} not healthy.`,
    consensus?.log && lacksQuorum(consensus) && "Locks have no quorum.",
  ].filter(Boolean);
  if (troubles.length) return troubles.join(" ");
  const which = services.total === 1 ? "the service is" : "all services are";
  const offered = services.total ? `, and ${which} healthy` : "";
  return nodes === 1 ? `One node is alive${offered}.` : `All ${count(nodes)} nodes are alive${offered}.`;
}

// Only a voter knows whether there is a leader. Other agents count the voters that have failed.
const lacksQuorum = ({ has_leader, voters, absent }) =>
  has_leader == null ? 2 * absent.length >= voters.length : !has_leader;
