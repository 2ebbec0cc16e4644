//! The alarms: problems that an operator should look at. All of the type follows from `table.rs`.

/// A row has the variant with its fields, its number and its name, and then expressions over the
/// fields: who misbehaves, if anybody; what separates two alarms of its kind, if that is neither
/// the source nor the whole text; and the text. Traces hash the number, so it is never reused.
macro_rules! alarms {
    ($(
        $(#[$doc:meta])*
        $variant:ident $({ $($(#[$field_doc:meta])* $field:ident: $type:ty,)* })?
            = $kind:literal, $name:literal
        { $(source: $source:expr,)? $(subject: $subject:expr,)? text: $text:expr, }
    )*) => {
        /// A problem that an operator should look at.
        #[derive(Clone, Debug, PartialEq)]
        #[non_exhaustive]
        pub enum Alarm {
            $($(#[$doc])* $variant $({ $($(#[$field_doc])* $field: $type,)* })?,)*
        }

        pub(super) const NUMBERED: &[(usize, &str)] = &[$(($kind, $name)),*];

        #[allow(unused_variables, reason = "an expression of a row may use any of its fields")]
        impl Alarm {
            /// A small number for each kind of alarm, so that each kind has its own rate limit.
            #[doc(hidden)]
            pub fn kind(&self) -> usize {
                match self {
                    $(Alarm::$variant { .. } => $kind,)*
                }
            }

            /// Which address or node misbehaves, for alarms about misbehaviour.
            pub fn source(&self) -> Option<String> {
                match self {
                    $(Alarm::$variant { $($($field),*)? } => given!($($source)?),)*
                }
            }

            /// Separates the alarms of one kind. It stays the same while the numbers in the text
            /// change, and however a node that misbehaves varies what it sends.
            #[doc(hidden)]
            pub fn subject(&self) -> String {
                let own: Option<String> = match self {
                    $(Alarm::$variant { $($($field),*)? } => given!($($subject)?),)*
                };
                own.or_else(|| self.source()).unwrap_or_else(|| self.to_string())
            }
        }

        #[allow(unused_variables, reason = "a text may use any of the fields")]
        impl fmt::Display for Alarm {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&match self {
                    $(Alarm::$variant { $($($field),*)? } => one_line($text),)*
                })
            }
        }
    };
}

macro_rules! given {
    () => {
        None
    };
    ($value:expr) => {
        Some($value.to_string())
    };
}

mod table;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use self::table::Alarm;
use self::table::NUMBERED;

impl Alarm {
    /// The last row has the highest number.
    #[doc(hidden)]
    pub const KINDS: usize = NUMBERED[NUMBERED.len() - 1].0 + 1;

    /// Indexed by [`Alarm::kind`].
    #[doc(hidden)]
    pub const NAMES: [&'static str; Alarm::KINDS] = {
        let (mut names, mut rest) = ([""; Alarm::KINDS], NUMBERED);
        while let [(kind, name), later @ ..] = rest {
            let known = names[*kind];
            assert!(known.is_empty() || known.eq_ignore_ascii_case(name), "a number has two names");
            (names[*kind], rest) = (name, later);
        }
        names
    };

    /// An alarm that is not raised again for this long has ended, unless its cause is known to last.
    #[doc(hidden)]
    pub const QUIET: Duration = Duration::from_secs(45);

    /// The kind of the alarm as logs and documents name it, such as `name_conflict`.
    pub fn name(&self) -> &'static str {
        Alarm::NAMES[self.kind()]
    }
}
