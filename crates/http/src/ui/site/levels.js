// How serious a fault is. The verdict decides that, so that one fault has one colour in all views.

export const LEVELS = new Map(Object.entries({
  ok: { tone: "good", word: "OK" },
  warning: { tone: "warn", word: "Warning" },
  critical: { tone: "bad", word: "Critical" },
}));

// A token without `agent` read gets none.
export const verdictOf = ({ verdict }) => verdict?.cluster ?? verdict;

// The worst problem that has one of these names, or includes one.
export function problemOf(cluster, ...names) {
  const isMeant = ({ name, includes = [] }) => [name, ...includes].some((own) => names.includes(own));
  return verdictOf(cluster)?.problems.find(isMeant);
}

export const toneOfProblem = (cluster, ...names) => LEVELS.get(problemOf(cluster, ...names)?.level)?.tone;

// A failed member need not be a problem: autoscalers end hosts all the time.
export const toneOfFailed = (cluster) =>
  toneOfProblem(cluster, "members_failed", "cut_off", "not_ready") ?? (cluster.limited ? "warn" : "calm");
