//! Reads HCL 1, the language of Consul's files, with a library for HCL 2.
//!
//! HCL 1 needs no separators, allows quoted and repeated names, and has no templates. So the text is
//! first rewritten, line for line, as one object of HCL 2 in which every name is unique.

use hcl::{Expression, ObjectKey};
use serde_json::map::Entry;
use serde_json::{Map, Value};

/// A block is an object. Repeated blocks and lists form one list, and of repeated single values the
/// last one counts. Returns the document, and the paths of the values that were replaced.
pub fn parse(text: &str) -> Result<(Value, Vec<String>), String> {
    let body = hcl::parse(&rewrite(text)?).map_err(|error| match error {
        hcl::Error::Parse(error) => {
            format!("line {}: {}", error.location().line(), error.message())
        }
        error => error.to_string(),
    })?;
    let file = body.into_attributes().next().ok_or("expected attributes or blocks")?;
    let mut replaced = Vec::new();
    Ok((value(file.expr, "", &mut replaced)?, replaced))
}

/// Where the rewriting is within an object or a list.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    BeforeName,
    AfterName,
    InValue,
    InList,
}

/// An object or a list that is not closed yet.
struct Open {
    place: Place,
    /// The labels of the current block. Each has opened one more object.
    labels: usize,
    /// The offset of its bracket.
    at: usize,
}

fn rewrite(text: &str) -> Result<String, String> {
    let error = |at: usize, what: &str| {
        let line = 1 + text[..at].matches('\n').count();
        format!("line {line}: {what}{}", crate::text::lookalike_near(text, at))
    };
    let mut out = "file = {".to_owned();
    let mut open = vec![Open { place: Place::BeforeName, labels: 0, at: 0 }];
    let (mut end, mut line_ends) = (0, 0);
    while end < text.len() {
        let at = end;
        let (length, token) = token(&text[at..]).map_err(|what| error(at, what))?;
        end += length;
        // HCL 2 allows the end of a line only between items.
        if open.last().is_some_and(|it| matches!(it.place, Place::BeforeName | Place::InList)) {
            out.push_str(&"\n".repeat(std::mem::take(&mut line_ends)));
        }
        line_ends += text[at..end].matches('\n').count();
        if let Some(token) = token {
            put(&token, at, &mut open, &mut out).map_err(|what| error(at, what))?;
        }
    }
    match &open[..] {
        [Open { place: Place::BeforeName, .. }] => Ok(out + "}"),
        [_, .., last] => Err(error(last.at, "this bracket is never closed")),
        _ => Err(error(text.trim_end().len(), "expected a value")),
    }
}

/// Writes one token, with the signs that HCL 2 needs around it.
fn put(token: &str, at: usize, open: &mut Vec<Open>, out: &mut String) -> Result<(), &'static str> {
    let (is_top, is_sign) = (open.len() == 1, "{}[]=,".contains(token));
    let name = || match token.strip_prefix('"') {
        Some(quoted) => format!("\"{at} {quoted} = "),
        None => format!("\"{at} {token}\" = "),
    };
    let current = open.last_mut().ok_or("expected the end of the file")?;
    match (current.place, token) {
        (Place::BeforeName, ",") => {}
        (Place::BeforeName, "}") if !is_top => return close(token, open, out),
        (Place::InList, "]") => return close(token, open, out),
        (Place::BeforeName, _) if is_sign => return Err("expected a name"),
        (Place::BeforeName, _) => {
            out.push_str(&name());
            current.place = Place::AfterName;
        }
        (Place::AfterName, "=") if current.labels == 0 => current.place = Place::InValue,
        (Place::AfterName, _) if !is_sign => {
            out.push_str(&format!("{{{}", name()));
            current.labels += 1;
        }
        (_, "{") | (Place::InValue | Place::InList, "[") => {
            out.push_str(token);
            let place = if token == "{" { Place::BeforeName } else { Place::InList };
            open.push(Open { place, labels: 0, at });
        }
        (Place::AfterName, _) => return Err("expected = or { after a name"),
        (Place::InList, ",") => out.push(','),
        _ if is_sign => return Err("expected a value"),
        _ => {
            out.push_str(&literal(token)?);
            end_value(current, out);
        }
    }
    Ok(())
}

fn close(bracket: &str, open: &mut Vec<Open>, out: &mut String) -> Result<(), &'static str> {
    out.push_str(bracket);
    open.pop();
    end_value(open.last_mut().ok_or("expected a name")?, out);
    Ok(())
}

fn end_value(current: &mut Open, out: &mut String) {
    if current.place == Place::InList {
        return out.push(' ');
    }
    out.push_str(&"}".repeat(std::mem::take(&mut current.labels)));
    out.push(',');
    current.place = Place::BeforeName;
}

/// A string, a number or a truth value in HCL 2.
fn literal(token: &str) -> Result<String, &'static str> {
    let lower = token.to_lowercase();
    let whole = match (lower.strip_prefix("0x"), lower.strip_prefix('0')) {
        (Some(digits), _) => u64::from_str_radix(digits, 16).ok(),
        (_, Some(digits)) => u64::from_str_radix(digits, 8).ok(),
        _ => None,
    };
    match whole {
        Some(number) => Ok(number.to_string()),
        None if token.starts_with('"') => Ok(token.to_owned()),
        None if ["true", "false"].contains(&&*lower) || lower.parse::<f64>().is_ok() => Ok(lower),
        None => Err("expected a number, true, false or a string in double quotes"),
    }
}

/// The length of the first token, and the token unless it is a space or a comment.
fn token(text: &str) -> Result<(usize, Option<String>), &'static str> {
    let until = |is_end: fn(char) -> bool| text.find(is_end).unwrap_or(text.len());
    let length = match text.as_bytes() {
        [b'#', ..] | [b'/', b'/', ..] => return Ok((until(|c| c == '\n'), None)),
        [b'/', b'*', ..] => {
            return Ok((text[2..].find("*/").ok_or("this comment never ends")? + 4, None));
        }
        [b'"', ..] => return string(text).map(|(length, string)| (length, Some(string))),
        [b'<', b'<', ..] => return heredoc(text).map(|(length, string)| (length, Some(string))),
        [b'{' | b'}' | b'[' | b']' | b'=' | b',', ..] => 1,
        _ if text.starts_with(char::is_whitespace) => {
            return Ok((until(|c| !c.is_whitespace()), None));
        }
        _ => until(|c| !c.is_alphanumeric() && !"_-+.".contains(c)),
    };
    match length {
        0 => Err("expected a name, a value or a bracket"),
        _ => Ok((length, Some(text[..length].to_owned()))),
    }
}

/// Between `${` and `}`, quotes and backslashes are ordinary characters.
fn string(text: &str) -> Result<(usize, String), &'static str> {
    // Several escapes can form one character, so this collects bytes.
    let (mut bytes, mut braces, mut at) = (Vec::new(), 0, 1);
    while let Some(&byte) = text.as_bytes().get(at) {
        match byte {
            b'\n' if braces == 0 => break,
            b'"' if braces == 0 => {
                let mut out = '"'.to_string();
                String::from_utf8_lossy(&bytes).chars().for_each(|c| put_char(c, &mut out));
                return Ok((at + 1, out + "\""));
            }
            b'\\' if braces == 0 => {
                at += unescape(&text[at + 1..], &mut bytes).ok_or(ESCAPE_EXPECTED)?;
            }
            _ => {
                braces += usize::from(byte == b'{' && (braces > 0 || text[..at].ends_with('$')));
                braces -= usize::from(byte == b'}' && braces > 0);
                bytes.push(byte);
            }
        }
        at += 1;
    }
    Err("this string never ends")
}

const ESCAPE_EXPECTED: &str =
    r"expected an escape such as \n, \x41 or \u00e9, or \\ for a backslash";

/// Reads what follows a backslash, which is one of Go's escapes or a slash. Returns its length.
fn unescape(text: &str, bytes: &mut Vec<u8>) -> Option<usize> {
    let number = |digits: std::ops::Range<usize>, radix| {
        text.get(digits)?.chars().try_fold(0, |sum, c| Some(sum * radix + c.to_digit(radix)?))
    };
    let (length, byte) = match *text.as_bytes().first()? {
        letter @ (b'u' | b'U') => {
            let length = if letter == b'u' { 5 } else { 9 };
            bytes.extend(char::from_u32(number(1..length, 16)?)?.to_string().bytes());
            return Some(length);
        }
        b'x' => (3, u8::try_from(number(1..3, 16)?).ok()?),
        b'0'..=b'7' => (3, u8::try_from(number(0..3, 8)?).ok()?),
        b'a' => (1, 0x07),
        b'b' => (1, 0x08),
        b'f' => (1, 0x0c),
        b'n' => (1, b'\n'),
        b'r' => (1, b'\r'),
        b't' => (1, b'\t'),
        b'v' => (1, 0x0b),
        sign @ (b'\\' | b'"' | b'/') => (1, sign),
        _ => return None,
    };
    bytes.push(byte);
    Some(length)
}

/// The lines between `<<END` and `END`. After `<<-END`, they lose the indentation of that last line.
fn heredoc(text: &str) -> Result<(usize, String), &'static str> {
    let mut lines = text.split_inclusive('\n');
    let first = lines.next().unwrap_or_default();
    let marker = first.trim_start_matches(['<', '-']).trim();
    let content: Vec<&str> = lines.take_while(|line| line.trim() != marker).collect();
    let length = first.len() + content.iter().map(|line| line.len()).sum::<usize>();
    let last = text[length..].lines().next().ok_or("this text never ends")?;
    let indent = &last[..last.len() - last.trim_start().len()];
    let indent = if first.starts_with("<<-") { indent } else { "" };
    let mut out = '"'.to_string();
    for line in content {
        line.strip_prefix(indent).unwrap_or(line).chars().for_each(|c| put_char(c, &mut out));
    }
    Ok((length + last.len(), out + "\""))
}

/// Writes a character of a string so that it begins no template and no escape.
fn put_char(c: char, out: &mut String) {
    match c {
        '$' | '%' | '"' | '\\' | '\0'..' ' => out.push_str(&format!("\\u{:04x}", u32::from(c))),
        c => out.push(c),
    }
}

fn value(expression: Expression, path: &str, replaced: &mut Vec<String>) -> Result<Value, String> {
    let unknown =
        || format!("{path:?}: expected a string, a number, true, false, a list or a block");
    Ok(match expression {
        Expression::Bool(flag) => flag.into(),
        Expression::String(text) => text.into(),
        Expression::Number(number) => serde_json::to_value(number).map_err(|_| unknown())?,
        Expression::Array(items) => {
            items.into_iter().map(|item| value(item, path, replaced)).collect::<Result<_, _>>()?
        }
        Expression::Object(items) => {
            let mut object = Map::new();
            for (key, item) in items {
                let ObjectKey::Expression(Expression::String(key)) = key else {
                    return Err(unknown());
                };
                let (_offset, name) = key.split_once(' ').ok_or_else(unknown)?;
                let path = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
                let new = value(item, &path, replaced)?;
                match object.get_mut(name) {
                    Some(old) if is_single(old) && is_single(&new) && !is_list(&path) => {
                        *old = new;
                        replaced.push(path);
                    }
                    _ => add(&mut object, name, new),
                }
            }
            object.into()
        }
        _ => return Err(unknown()),
    })
}

fn is_single(value: &Value) -> bool {
    !value.is_array() && !value.is_object()
}

/// Whether a field is a list of strings, which can be given one by one.
fn is_list(path: &str) -> bool {
    let path = path.to_lowercase().replace('_', "");
    let (parent, name) = path.rsplit_once('.').unwrap_or(("", path.as_str()));
    match parent.rsplit('.').next() {
        Some("header") => true,
        Some("meta" | "nodemeta") => false,
        _ => ["tags", "args", "scriptargs", "retryjoin", "startjoin", "recursors"].contains(&name),
    }
}

fn add(object: &mut Map<String, Value>, name: &str, new: Value) {
    let list = |value| match value {
        Value::Array(items) => items,
        value => vec![value],
    };
    match object.entry(name) {
        Entry::Vacant(entry) => drop(entry.insert(new)),
        Entry::Occupied(mut entry) => {
            let mut items = list(entry.get_mut().take());
            items.extend(list(new));
            entry.insert(items.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(text: &str) -> Result<Value, String> {
        super::parse(text).map(|(document, _)| document)
    }

    #[test]
    fn strings_have_the_escapes_of_go() {
        let read = |written: &str| parse(&format!("x = \"{written}\""));
        for (written, meant) in [
            (r"\x41\101\u0041\U0001F600", "AAA😀"),
            (r"\a\b\f\n\r\t\v\\\/", "\x07\x08\x0c\n\r\t\x0b\\/"),
            (r"\xc3\xa9 \303\251 \xff", "é é \u{fffd}"),
            (r"\x24{a} \x22", "${a} \""),
        ] {
            assert_eq!(read(written).unwrap()["x"], meant, "{written}");
        }
        for bad in [r"\q", r"\x4", r"\x+4", r"\400", r"\ud800", r"\UFFFFFFFF", r"\é", r"\xé"] {
            assert!(read(bad).unwrap_err().starts_with("line 1: expected an escape"), "{bad}");
        }
    }

    #[test]
    fn the_last_of_repeated_values_counts_except_in_lists() {
        let text = r#"s { port = 1 port = 2 tags = "a" tags = "b" header { X = "c" X = "d" } }"#;
        let service = json!({ "port": 2, "tags": ["a", "b"], "header": { "X": ["c", "d"] } });
        let expected = (json!({ "s": service }), vec!["s.port".to_owned()]);
        assert_eq!(super::parse(text), Ok(expected));
    }

    #[test]
    fn all_spellings_of_hcl_1_give_the_same_document() {
        let expected = json!({ "service": { "name": "a", "port": 80, "tags": ["x", "y"] } });
        for text in [
            "service {\n  name = \"a\"\n  port = 80\n  tags = [\"x\", \"y\"]\n}\n",
            r#"service { name = "a" port = 80 tags = ["x", "y",] }"#,
            r#"service = { name = "a", port = 0x50, tags = ["x"], tags = ["y"], },"#,
            "# a\n\"service\" // b\n{ /* c\n */ \"name\" =\n\"a\" port=0120\ntags=[\n\"x\", # }\n\"y\"\n]}",
        ] {
            assert_eq!(parse(text).unwrap(), expected, "{text}");
        }
        assert_eq!(parse("# nothing\n").unwrap(), json!({}));
    }

    #[test]
    fn repeated_blocks_form_a_list_and_labels_nest() {
        let document = parse(r#"a { x = -1 } a { x = 1.5 } b "c" d { e.f-g = TRUE }"#).unwrap();
        let nested = json!({ "c": { "d": { "e.f-g": true } } });
        assert_eq!(document, json!({ "a": [{ "x": -1 }, { "x": 1.5 }], "b": nested }));
    }

    #[test]
    fn strings_are_no_templates() {
        for (written, meant) in [
            (r#""${HOME:-x} $${y} %{z} 100%""#, "${HOME:-x} $${y} %{z} 100%"),
            (r#""${f("a")} \"b\" \\ \n \u00e9 # //""#, "${f(\"a\")} \"b\" \\ \n é # //"),
            ("<<EOF\n{\"a\": \"${b}\\n\"}\n  c\nEOF\n", "{\"a\": \"${b}\\n\"}\n  c\n"),
            ("<<-EOF\n    a\n  b\n  EOF", "  a\nb\n"),
        ] {
            assert_eq!(parse(&format!("x = {written}")).unwrap()["x"], meant, "{written}");
        }
    }

    #[test]
    fn errors_name_the_line() {
        for (text, expected) in [
            ("a {\n b = \"c\n}", "line 2: this string never ends"),
            ("\na {\n b = 1\n", "line 2: this bracket is never closed"),
            ("a = 1\n}", "line 2: expected a name"),
            ("\n\na = web", "line 3: expected a number"),
            ("/*\n*/ a = <<E\nx\nE\nb = [1 2]", "line 5: "),
            ("a =\n", "line 1: expected a value"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.starts_with(expected), "{text}: {error}");
        }
        assert!(parse(&format!("a = {}{}", "[".repeat(9999), "]".repeat(9999))).is_err());
    }

    #[test]
    fn the_corpus_causes_no_panic_wherever_it_ends() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/hcl");
        let mut accepted = 0;
        for file in std::fs::read_dir(folder).unwrap() {
            let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
            (0..text.len()).filter_map(|end| text.get(..end)).for_each(|start| drop(parse(start)));
            accepted += usize::from(parse(&text).is_ok());
        }
        assert!(accepted > 0);
    }

    #[test]
    fn random_text_causes_no_panic() {
        let pieces: Vec<&str> = "{|}|[|]|=|,|\"|\\|${|<<-E\n|E|\n| |é|a|0|-|#|/*|*/|x|1|b=\"c\"|d{"
            .split('|')
            .collect();
        let mut accepted = 0;
        for seed in 0..20_000u32 {
            let hash = blake3::hash(&seed.to_le_bytes());
            let choices = &hash.as_bytes()[..1 + seed as usize % 12];
            let text: String =
                choices.iter().map(|&n| pieces[usize::from(n) % pieces.len()]).collect();
            if let Ok(document) = parse(&text) {
                assert_eq!(parse(&format!("# }}\n{text}\n# {{")), Ok(document), "{text:?}");
                accepted += 1;
            }
        }
        assert!(accepted > 100, "{accepted}");
    }
}
