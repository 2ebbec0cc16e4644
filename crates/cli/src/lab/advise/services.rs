//! What services cost in a cluster with signatures, scaled from the measurements with real agents.

/// The memory and the traffic to plan for.
pub(super) fn costs(nodes: u64) -> String {
    let memory_mb = (nodes * INSTANCES_PER_NODE * INSTANCE_BYTES).div_ceil(1_000_000);
    let change_kb = ((nodes - 1) * CHANGE_BYTES).div_ceil(1000);

    format!(
        "services: with the signatures of `tidings setup` and {INSTANCES_PER_NODE} instances on \
         each node, allow {memory_mb} MB for them on every agent. A change of health sends about \
         {change_kb} kB in the whole cluster. Each hop checks its signature, which the times \
         below leave out (see docs/operating/sizing.md)"
    )
}

const INSTANCES_PER_NODE: u64 = 20;
/// The memory of an instance on another agent. A test compares it with bench/fleet/results.md.
const INSTANCE_BYTES: u64 = 2900;
/// The traffic of a change for each member, from the same page.
const CHANGE_BYTES: u64 = 600;
