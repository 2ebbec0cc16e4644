//! Runs the real program on free ports of loopback, and checks what scripts and clients rely on.

mod acl_commands;
mod acl_forgotten;
mod advise;
mod aggregates;
mod answers;
mod attacks;
mod backup;
mod blocking;
#[cfg(target_os = "linux")]
mod bounds;
mod broadcast;
mod browse;
#[cfg(target_os = "linux")]
mod chaos;
mod cli;
mod cluster;
mod connections;
mod consul_agent;
mod consul_parameters;
mod consul_programs;
mod coordinates;
mod data_dir;
#[cfg(target_os = "linux")]
mod disk;
mod dns;
mod everything;
mod expiry;
mod external;
#[cfg(target_os = "linux")]
mod fairness;
mod flags;
mod guard;
#[cfg(target_os = "linux")]
mod handlers;
#[cfg(target_os = "linux")]
mod history;
mod http;
mod https;
mod json_log;
mod key_indexes;
mod keys;
mod kill;
mod kubernetes;
mod kv;
mod leaving;
mod lifecycle;
#[cfg(target_os = "linux")]
mod linearizable;
#[cfg(target_os = "linux")]
mod lock_command;
#[cfg(target_os = "linux")]
mod memory;
mod mirror;
mod misuse;
mod moving;
mod names;
#[cfg(target_os = "linux")]
mod network;
mod node_checks;
mod old_health;
mod operations;
mod overload;
mod overview;
mod plan;
mod queries;
mod receipts;
mod redis;
mod reference;
mod registration;
mod releases;
#[cfg(target_os = "linux")]
mod rollback;
mod rolling;
mod service_files;
mod services;
mod sessions;
mod setup;
mod signatures;
mod sim_epidemic;
mod sim_paper;
mod sim_reconcile;
mod sim_run;
mod site_commands;
mod starting;
mod store;
mod strong;
mod support;
#[cfg(target_os = "linux")]
mod systemd;
mod tls;
mod tokens;
mod typed;
mod unround;
mod validate;
mod values;
mod verdict;
mod voters;
