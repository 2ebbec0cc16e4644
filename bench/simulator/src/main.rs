//! Measures how much faster than real time the simulator runs a thousand idle nodes.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use tidings_proto::Config;
use tidings_sim::{World, WorldConfig};

const WARM_UP: Duration = Duration::from_secs(3);
const MEASURED: Duration = Duration::from_secs(20);
/// The simulator misses this if the idle work of a node grows with its cluster.
const SPEED_TARGET: f64 = 50.0;

fn main() -> ExitCode {
    let config = WorldConfig { checks: false, ..WorldConfig::default() };
    let mut world = World::converged(1, config, 1000, &Config::lan());
    world.run_for(WARM_UP);

    let inputs_before = world.inputs();
    let began = Instant::now();
    world.run_for(MEASURED);
    let seconds = began.elapsed().as_secs_f64();

    let speed = MEASURED.as_secs_f64() / seconds;
    let inputs_per_second = (world.inputs() - inputs_before) as f64 / seconds;
    println!("1,000 idle nodes: {speed:.0} times real time, {inputs_per_second:.0} inputs/s");

    if speed < SPEED_TARGET {
        eprintln!("FAILED: expected at least {SPEED_TARGET} times real time on an idle machine");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
