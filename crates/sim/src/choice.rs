//! Enumerates all schedules of a small scenario instead of sampling them. A run asks for choices,
//! and between runs the choices advance like an odometer (after TigerBeetle's exhaustigen).

/// The choices of one run, each with its number of options.
#[derive(Clone, Debug, Default)]
pub struct Choices {
    answers: Vec<(usize, usize)>,
    asked: usize,
    /// Choices after this many always return 0.
    pub points_max: usize,
}

impl Choices {
    pub fn new(points_max: usize) -> Choices {
        Choices { answers: Vec::new(), asked: 0, points_max }
    }

    /// Returns a number in `0..options`.
    pub fn choose(&mut self, options: usize) -> usize {
        assert!(options > 0, "there is always an option");
        if self.asked == self.answers.len() {
            if self.asked >= self.points_max {
                return 0;
            }
            self.answers.push((0, options));
        }
        let (answer, of) = self.answers[self.asked];
        assert_eq!(of, options, "the same choices lead to the same choice points");
        self.asked += 1;
        answer
    }

    /// Starts again with the same choices.
    pub fn rewind(&mut self) {
        self.asked = 0;
    }

    /// Moves on to the next schedule. Returns false after the last one.
    pub fn advance(&mut self) -> bool {
        self.asked = 0;
        while let Some((answer, options)) = self.answers.pop() {
            if answer + 1 < options {
                self.answers.push((answer + 1, options));
                return true;
            }
        }
        false
    }

    /// The choices of this run, to print with a failure.
    pub fn path(&self) -> Vec<usize> {
        self.answers.iter().map(|&(answer, _)| answer).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_path_is_taken_once() {
        let mut choices = Choices::new(10);
        let mut seen = BTreeSet::new();
        loop {
            let first = choices.choose(3);
            let second = if first == 1 { choices.choose(4) } else { 9 };
            let third = choices.choose(2);
            assert!(seen.insert((first, second, third)));
            if !choices.advance() {
                break;
            }
        }
        assert_eq!(seen.len(), 2 + 8 + 2);
    }
}
