//! The patterns of `SCAN MATCH` and of users: `*`, `?`, `[a-c]`, `[^a]` and `\`, on bytes.

/// A pattern for many or long texts. It follows all ways to match at once, with one bit for each
/// element, so a byte of text costs one step for every 64 elements.
pub struct Pattern {
    words: Vec<Word>,
    /// The bit after the last element, in the last word.
    end: u64,
    /// The elements that may take the next byte.
    reached: Vec<u64>,
}

/// 64 elements of a pattern.
struct Word {
    /// Those that take each byte.
    taking: [u64; 256],
    after_star: u64,
}

impl Pattern {
    pub fn new(mut pattern: &[u8]) -> Pattern {
        let mut words = vec![Word::EMPTY];
        let mut bit: u64 = 1;
        while let [first, after @ ..] = pattern {
            let word = words.last_mut().expect("there is always one");
            if *first == b'*' {
                word.after_star |= bit;
                pattern = after;
                continue;
            }

            pattern = word.add(pattern, bit);
            bit = bit.rotate_left(1);
            if bit == 1 {
                words.push(Word::EMPTY);
            }
        }
        Pattern { reached: vec![0; words.len()], words, end: bit }
    }

    pub fn matches(&mut self, text: &[u8]) -> bool {
        self.reached.fill(0);
        self.reached[0] = 1;

        for &byte in text {
            let mut carry = 0;
            let mut any = 0;
            for (reached, word) in self.reached.iter_mut().zip(&self.words) {
                let taken = *reached & word.taking[usize::from(byte)];
                *reached = taken << 1 | carry | *reached & word.after_star;
                carry = taken >> 63;
                any |= *reached;
            }
            if any == 0 {
                return false;
            }
        }
        self.reached.last().is_some_and(|reached| reached & self.end != 0)
    }
}

impl Word {
    const EMPTY: Word = Word { taking: [0; 256], after_star: 0 };

    /// Gives this bit to the first element of a pattern, and returns the rest.
    fn add<'a>(&mut self, pattern: &'a [u8], bit: u64) -> &'a [u8] {
        if !b"?[\\".contains(&pattern[0]) {
            self.taking[usize::from(pattern[0])] |= bit;
            return &pattern[1..];
        }

        // If the element takes no byte, nothing matches, so the rest is dropped.
        let mut rest = &[][..];
        for byte in 0..=u8::MAX {
            if let Some(after) = step(pattern, byte) {
                self.taking[usize::from(byte)] |= bit;
                rest = after;
            }
        }
        rest
    }
}

/// For one short text. It needs no memory, but takes up to the product of both lengths in steps.
pub fn matches(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // Where to go on if the last star has to take one byte more.
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        if matches!(pattern, [b'*']) {
            return true;
        }
        if let [b'*', rest @ ..] = pattern {
            (pattern, retry) = (rest, Some((rest, text)));
            continue;
        }
        let [byte, after @ ..] = text else { return pattern.is_empty() };
        match (step(pattern, *byte), retry) {
            (Some(rest), _) => (pattern, text) = (rest, after),
            (None, Some((rest, [_, later @ ..]))) => {
                (pattern, text, retry) = (rest, later, Some((rest, later)));
            }
            (None, _) => return false,
        }
    }
}

/// The rest of the pattern, if its first element takes this byte.
fn step(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let (takes, rest) = match pattern {
        [] => return None,
        [b'?', rest @ ..] => (true, rest),
        [b'[', b'^', class @ ..] => {
            let (has, rest) = class_has(class, byte);
            (!has, rest)
        }
        [b'[', class @ ..] => class_has(class, byte),
        [b'\\', plain, rest @ ..] | [plain, rest @ ..] => (*plain == byte, rest),
    };
    takes.then_some(rest)
}

/// Also returns what follows the class. The end of the pattern closes it, as in Redis.
fn class_has(mut class: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut has = false;
    loop {
        let (from, to, rest) = match class {
            [] => return (has, class),
            [b']', rest @ ..] => return (has, rest),
            [b'\\', plain, rest @ ..] => (plain, plain, rest),
            [from, b'-', to, rest @ ..] => (from, to, rest),
            [plain, rest @ ..] => (plain, plain, rest),
        };
        has |= (from.min(to)..=from.max(to)).contains(&&byte);
        class = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tries every length for every star.
    fn slowly(pattern: &[u8], text: &[u8]) -> bool {
        match (pattern, text) {
            ([b'*', rest @ ..], _) => (0..=text.len()).any(|taken| slowly(rest, &text[taken..])),
            (_, []) => pattern.is_empty(),
            (_, [byte, after @ ..]) => step(pattern, *byte).is_some_and(|it| slowly(it, after)),
        }
    }

    #[test]
    fn each_element_means_what_it_does_in_redis() {
        for (pattern, yes, no) in [
            ("s:*", "s:", "s"),
            ("?b", "ab", "b"),
            ("[c-a]x", "bx", "dx"),
            ("[^ab]", "c", "a"),
            (r"\*[\]]", "*]", "a]"),
            ("[ab", "b", "["),
        ] {
            let takes = |text: &str| matches(pattern.as_bytes(), text.as_bytes());
            assert!(takes(yes) && !takes(no), "{pattern}");
        }
        assert!(!matches(&b"*a".repeat(500), &[&[b'a'; 1000][..], b"b"].concat()));
    }

    #[test]
    fn going_back_only_to_the_last_star_loses_no_match() {
        let mut rng = tidings_proto::base::rng::Rng::from_u64(1);
        let mut draw = |from: &[u8]| -> Vec<u8> {
            (0..rng.index(7)).map(|_| from[rng.index(from.len())]).collect()
        };
        for _ in 0..20_000 {
            let (pattern, text) = (draw(b"aab***?[]^-\\"), draw(b"aab*"));
            assert_eq!(matches(&pattern, &text), slowly(&pattern, &text), "{pattern:?} {text:?}");

            // The prefix lets the elements straddle two words.
            for prefix in [&[][..], &[b'c'; 62]] {
                let mut compiled = Pattern::new(&[prefix, &pattern].concat());
                let is_taken = compiled.matches(&[prefix, &text].concat());
                assert_eq!(is_taken, slowly(&pattern, &text), "{pattern:?} {text:?}");
            }
        }
    }
}
