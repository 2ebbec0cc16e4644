//! What the ports and the commands of the agent share. It listens on no port itself.
//!
//! A part uses only those in the rows below it.
//!
//! | Part | Job |
//! |---|---|
//! | `health` | Gathers the facts for the verdict, ends alarms, and announces problems. |
//! | `rollouts` | Stops the stage of a flag when its service fails. |
//! | `agent` | The state of a running agent, which the ports share. |
//! | `handlers` | Runs programs for queries, events and member changes. |
//! | `prepared` | Stores and runs prepared queries. |
//! | `enrolment` | Gets and renews the certificate of the node from issuers. |
//! | `joining` | Gives the node its seeds, also from a program. |
//! | `tags` | Combines the tags of settings and commands, and keeps the latter. |
//! | `acl` | Keeps policies, roles and tokens, and says what a secret allows. |
//! | `checks` | Keeps the registered services, and runs their health checks. |
//! | `launcher` | Starts those programs with the original limit of open files. |
//! | `reload_socket` | How `tidings reload` reaches an agent under systemd. |
//! | `backup` | The formats of snapshots and backups, and how they are taken and restored. |
//! | `verdict` | Judges the health of the cluster from facts that the agent has gathered. |
//! | `audit` | Writes the audit log. |
//! | `tls` | TLS for the ports, and the making of certificates. |
//! | `outbound` | Connects to other servers. |
//! | `api` | The shapes of the JSON that routes write and commands read. |
//! | `config` | The settings and flags of the agent. |
//! | `document` | Reads JSON, TOML and HCL as the users of Consul write them. |
//! | `traffic` | Counts and times the requests at the ports. |
//! | `refused` | Counts the commands that the Redis port lacks. |
//! | `children` | Runs programs within limits. |
//! | `connections` | Limits the connections of clients. |
//! | `memory` | Tells the node how much memory the process may use. |
//! | `log` | Writes the log, as text or as JSON. |
//! | `kept_name`, `last_run`, `versioned` | What the data directory knows of the earlier runs. |
//! | `failure`, `journal`, `os`, `text` | Errors, events, the system, and text. |

pub mod acl;
pub mod agent;
pub mod api;
pub mod audit;
pub mod backup;
pub mod checks;
mod children;
pub mod config;
pub mod connections;
pub mod document;
pub mod enrolment;
pub mod failure;
pub mod handlers;
pub mod health;
pub mod joining;
pub mod journal;
pub mod kept_name;
pub mod key_locks;
pub mod last_run;
pub mod launcher;
pub mod log;
pub mod memory;
pub mod os;
pub mod outbound;
pub mod prepared;
pub mod refused;
pub mod reload_socket;
pub mod rollouts;
pub mod tags;
pub mod text;
pub mod tls;
pub mod traffic;
pub mod verdict;
mod versioned;
