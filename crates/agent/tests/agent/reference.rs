//! Generates pages of the manual from the tables that the program uses, and fails if one is stale.
//! `REWRITE=1 cargo test -p tidings-agent --test agent reference::` writes them anew.

mod alarms;
mod commands;
#[path = "../../../tidy/tests/generated/mod.rs"]
mod generated;
mod markdown;
mod scenarios;
mod settings;

use self::generated::check_or_rewrite;

#[test]
fn the_page_of_commands_is_current() {
    check_or_rewrite("reference/commands.md", "Commands", &commands::page());
}

#[test]
fn the_page_of_settings_is_current() {
    check_or_rewrite("reference/settings.md", "Settings", &settings::page());
}

#[test]
fn the_page_of_alarms_is_current() {
    check_or_rewrite("reference/alarms.md", "Health status and alarms", &alarms::page());
}

#[test]
fn the_page_of_scenario_keys_is_current() {
    check_or_rewrite("reference/scenarios.md", "Scenario files", &scenarios::page());
}
