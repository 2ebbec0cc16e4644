//! One setting of the agent, and the macro with which a struct of settings declares its rows.

use std::path::Path;

use super::Settings;
use super::kinds::{Form, Kind};

/// Everything about one setting, whatever its source.
pub(super) struct Row {
    /// The key in the file, with its section.
    pub(super) key: &'static str,
    /// What the manual says about it.
    pub(super) about: &'static str,
    pub(super) expected: &'static str,
    pub(super) form: Form,
    pub(super) effect: Effect,
    pub(super) flag: Option<Flag>,
    /// Whether the agent publishes a hash of the file that this setting names.
    pub(super) has_fingerprint: bool,
    pub(super) read: Box<dyn Fn(&mut Settings, &str) -> Option<()> + Send + Sync>,
    pub(super) show: Box<dyn Fn(&Settings) -> String + Send + Sync>,
    /// Gives the first settings the value of the second.
    pub(super) copy: Box<dyn Fn(&mut Settings, &Settings) + Send + Sync>,
    pub(super) path: Box<dyn Fn(&Settings) -> Option<&Path> + Send + Sync>,
}

/// When a change takes effect.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Effect {
    Restart,
    Reload,
    /// In the first step of a reload, unless signatures are turned on or off, which needs a restart.
    SignedReload,
}

pub(super) struct Flag {
    /// With its two dashes.
    pub(super) name: &'static str,
    /// The placeholder for its value, which a switch lacks.
    pub(super) value: &'static str,
    pub(super) help: &'static str,
    pub(super) may_be_empty: bool,
}

/// Declares a struct of settings, its `Default`, and its `rows()`. The brackets say where it lies
/// in [`Settings`].
///
/// A field has its type, and its default unless that is the type's. After `=>` stand its key, its
/// kind, its [`Effect`], and calls of the methods of [`Row`]. After `rows:` stand rows that are
/// declared elsewhere. A field with neither is no setting of its own.
macro_rules! settings {
    (
        $(#[$attribute:meta])*
        pub struct $name:ident [$($parent:ident).*] {$(
            $(#[$doc:meta])*
            $visibility:vis $field:ident: $type:ty $(= $default:expr)?
            $(=> {
                $key:literal, $kind:expr, $effect:ident $(, $method:ident($($argument:expr),*))*
            })?
            $(, rows: $rows:expr)?;
        )*}
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug)]
        pub struct $name {
            $($(#[$doc])* $visibility $field: $type,)*
        }

        impl Default for $name {
            fn default() -> $name {
                $name { $($field: settings!(@default $($default)?),)* }
            }
        }

        impl $name {
            #[allow(clippy::vec_init_then_push)] // a field may have any number of rows
            pub(super) fn rows() -> Vec<super::row::Row> {
                use super::Settings;
                use super::row::{Effect, Row};
                let mut rows = Vec::new();
                fn part(all: &Settings) -> &$name {
                    &(*all)$(.$parent)*
                }
                fn part_mut(all: &mut Settings) -> &mut $name {
                    &mut (*all)$(.$parent)*
                }

                $(
                    $(rows.push(
                        Row::new($key, $kind, Effect::$effect, |all| &part(all).$field, |all| {
                            &mut part_mut(all).$field
                        })$(.$method($($argument),*))*
                    );)?
                    $(rows.extend($rows);)?
                )*
                rows
            }
        }
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
}
pub(super) use settings;

impl Row {
    /// A setting that is one field.
    pub(super) fn new<T: Clone + 'static>(
        key: &'static str,
        kind: Kind<T>,
        effect: Effect,
        field: fn(&Settings) -> &T,
        field_mut: fn(&mut Settings) -> &mut T,
    ) -> Row {
        let Kind { expected, form, read, show, path } = kind;
        let read = move |all: &mut Settings, text: &str| read(text).map(|it| *field_mut(all) = it);
        Row {
            form,
            effect,
            copy: Box::new(move |to, from| field_mut(to).clone_from(field(from))),
            path: Box::new(move |all| path(field(all))),
            ..Row::joint(key, expected, read, move |all| show(field(all)))
        }
    }

    /// A setting that concerns several fields. Its change needs a restart.
    pub(super) fn joint(
        key: &'static str,
        expected: &'static str,
        read: impl Fn(&mut Settings, &str) -> Option<()> + Send + Sync + 'static,
        show: impl Fn(&Settings) -> String + Send + Sync + 'static,
    ) -> Row {
        Row {
            key,
            about: "",
            expected,
            form: Form::Text,
            effect: Effect::Restart,
            flag: None,
            has_fingerprint: false,
            read: Box::new(read),
            show: Box::new(show),
            copy: Box::new(|_, _| unreachable!("a reload leaves this setting as it is")),
            path: Box::new(|_| None),
        }
    }

    pub(super) fn about(self, about: &'static str) -> Row {
        Row { about, ..self }
    }

    pub(super) fn flag(self, name: &'static str, value: &'static str, help: &'static str) -> Row {
        Row { flag: Some(Flag { name, value, help, may_be_empty: true }), ..self }
    }

    /// A flag without a value, which turns the setting on.
    pub(super) fn switch(self, name: &'static str, help: &'static str) -> Row {
        assert!(self.form == Form::Switch, "{name} needs a value");
        self.flag(name, "", help)
    }

    /// For a flag that protects something. A variable that is not set must not turn it off.
    pub(super) fn not_empty(self) -> Row {
        Row { flag: self.flag.map(|flag| Flag { may_be_empty: false, ..flag }), ..self }
    }

    pub(super) fn fingerprint(self) -> Row {
        Row { has_fingerprint: true, ..self }
    }
}
