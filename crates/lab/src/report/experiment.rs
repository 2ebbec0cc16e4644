//! Shows a scenario that has run without and with its remedy, as text and as an HTML report.

use super::html::{PageSection, Report};
use super::summary::{listed, opening, statistics, wrapped};
use super::{run, story};
use crate::scenario::Scenario;
use crate::scenario::outcome::Outcome;

/// The two runs of a scenario that has a remedy.
pub struct Experiment<'a> {
    /// What the remedy changes, as lines of TOML.
    pub changes: &'a [String],
    pub without_remedy: (&'a Scenario, &'a Outcome),
    pub with_remedy: (&'a Scenario, &'a Outcome),
}

const WITHOUT: &str = "without the remedy";
const WITH: &str = "with the remedy";

impl Experiment<'_> {
    pub fn text(&self) -> String {
        let (scenario, outcome) = self.without_remedy;
        let mut text = opening(outcome, &scenario.purpose);

        for (heading, sentences) in self.stories() {
            text.push_str(&listed(&heading, &sentences));
        }
        for note in self.notes() {
            text.push_str(&format!("\n{}", wrapped(&note, "", "")));
        }
        text
    }

    /// The figures and checks of both runs, each under a heading.
    pub fn statistics(&self) -> String {
        let without = statistics(self.without_remedy.1);
        let with = statistics(self.with_remedy.1);
        format!("Details {WITHOUT}:\n{without}\nDetails {WITH}:\n{with}")
    }

    pub fn html(&self) -> String {
        let (scenario, outcome) = self.without_remedy;
        let runs = [(WITHOUT, self.without_remedy), (WITH, self.with_remedy)];

        let mut sections = Vec::new();
        for ((heading, sentences), (_, (_, outcome))) in self.stories().into_iter().zip(runs) {
            sections.push(run::overview(heading, &sentences, outcome));
        }
        sections[1].text.extend(self.notes().iter().map(|note| format!("\n{note}")));

        for (variant, (scenario, outcome)) in runs {
            let named = |section: PageSection| PageSection {
                heading: format!("{}, {variant}", section.heading),
                ..section
            };
            sections.extend(run::details(scenario, outcome).into_iter().map(named));
        }

        Report { title: format!("Scenario {}", outcome.file), lead: run::lead(scenario), sections }
            .html()
    }

    /// A heading and the sentences for each run.
    fn stories(&self) -> [(String, Vec<String>); 2] {
        let ((scenario, without), (remedied, with)) = (self.without_remedy, self.with_remedy);

        let mut failure = story::sentences(scenario, without);
        failure.extend(story::expectations(without));

        let results = without.summary.expectations.iter().zip(&with.summary.expectations);
        let mended = results.filter(|(before, after)| !before.pass && after.pass);
        let mut remedy = story::sentences(remedied, with);
        remedy.extend(mended.map(|(_, after)| story::expectation(after)));
        remedy.extend(story::expectations(with));

        [
            ("Without the remedy".to_owned(), failure),
            (format!("With {}", self.changes.join(" and ")), remedy),
        ]
    }

    /// Warns if the experiment does not show what it is for, as may happen after an edit.
    fn notes(&self) -> Vec<String> {
        let (without, with) = (&self.without_remedy.1.summary, &self.with_remedy.1.summary);
        let mut notes: Vec<String> =
            with.hints.iter().map(|hint| format!("Hint: {hint}.")).collect();

        if without.trace_hash == with.trace_hash {
            notes.push("The remedy has had no effect: both runs are the same.".to_owned());
        } else if without.passed() && !without.expectations.is_empty() {
            notes.push("The remedy was not needed: the first run met all expectations.".to_owned());
        }
        notes
    }
}
