//! The sums and the index on each disk equal its records.

use crate::world::World;

pub(super) fn check(world: &World) -> Option<String> {
    world.machines.iter().find_map(|machine| {
        let flaw = match tidings_store::audit(Box::new(machine.disk.clone()?)) {
            Ok(true) => return None,
            Ok(false) => "it has stored no sums".to_owned(),
            Err(error) => error.to_string(),
        };
        Some(format!("{}: {flaw}", machine.name))
    })
}
