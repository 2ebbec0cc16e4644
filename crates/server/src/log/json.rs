//! Writes each line of the log as one JSON object, with the keys that Consul's log has.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt;
use std::panic::PanicHookInfo;
use std::sync::mpsc::SyncSender;

use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::Item;

pub(super) struct JsonLines {
    pub(super) queue: SyncSender<Item>,
}

#[derive(Default)]
struct LineFields(Map<String, Value>);

impl<S: Subscriber> Layer<S> for JsonLines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let level = *event.metadata().level();
        let mut fields = LineFields::default();
        event.record(&mut fields);
        super::enqueue(&self.queue, level, fields.into_line(level).into_bytes());
    }
}

/// A line that has only a message.
pub(super) fn line(level: Level, message: &str) -> String {
    let mut fields = LineFields::default();
    fields.set("message", message);
    fields.into_line(level)
}

pub(super) fn report_panic(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let mut message = format!("thread {} {panic}", thread.name().unwrap_or("without a name"));

    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        message += &format!("\n{backtrace}");
    }
    super::print_failure(&message);
}

impl LineFields {
    fn set(&mut self, name: &str, value: impl Into<Value>) {
        let key = if name == "message" { "@message" } else { name };
        self.0.insert(key.to_owned(), value.into());
    }

    fn into_line(mut self, level: Level) -> String {
        self.set("@level", level.as_str().to_ascii_lowercase());
        self.set("@module", "agent");
        self.set("@timestamp", format!("{:.6}", jiff::Timestamp::now()));

        let mut line = String::new();
        for character in Value::Object(self.0).to_string().chars() {
            // JSON allows these in strings, but terminals and some readers of lines act on them.
            if matches!(character, '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}') {
                line += &format!("\\u{:04x}", u32::from(character));
            } else {
                line.push(character);
            }
        }
        line + "\n"
    }
}

impl Visit for LineFields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.set(field.name(), format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.set(field.name(), value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.set(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.set(field.name(), value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.set(field.name(), value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.set(field.name(), value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_stays_one_string_on_one_line() {
        for text in ["007", "{\"a\":1}", "\",\"@level\":\"x", "a\r\n\\b\x1b[0m\0\u{85}\u{2028}"] {
            let line = line(Level::WARN, text);
            assert!(line.strip_suffix('\n').unwrap().bytes().all(|byte| byte.is_ascii_graphic()));

            let read: Value = serde_json::from_str(&line).unwrap();
            assert_eq!([&read["@level"], &read["@message"]], ["warn", text]);
        }
    }
}
