//! Reads the text of a question from its page, so that the program and the page cannot differ.

const PAGE: &str = include_str!("../../../../bench/experiments/twenty-questions.md");

/// The section of a question as plain text. Each item of a list is a paragraph that begins with
/// `- `.
#[derive(Debug)]
pub struct QuestionText {
    pub asked: &'static str,
    pub common_answer: String,
    /// The paragraphs. Each figure in them appears in a row of the experiment.
    pub correct_answer: Vec<String>,
    /// Whether the experiment runs the protocol's code or a model.
    pub what_runs: String,
}

impl QuestionText {
    pub(super) fn of(number: u8) -> QuestionText {
        let heading = format!("## {number}. ");
        let mut lines = PAGE.lines();
        let asked = lines.find_map(|line| line.strip_prefix(&heading));
        let asked = asked.expect("the page has each question");

        let mut paragraphs = paragraphs(lines.take_while(|line| !line.starts_with("```")));
        let common_answer = after_label("Common answer: ", &paragraphs.remove(0));
        let what_runs = after_label("What runs: ", &paragraphs.pop().unwrap_or_default());
        paragraphs[0] = after_label("Correct answer: ", &paragraphs[0]);

        QuestionText { asked, common_answer, correct_answer: paragraphs, what_runs }
    }
}

/// Joins the lines of each paragraph, and drops the marks of emphasis.
fn paragraphs<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut paragraphs = vec![String::new()];
    for line in lines {
        if line.is_empty() || line.starts_with("- ") {
            paragraphs.push(String::new());
        }

        let paragraph = paragraphs.last_mut().expect("it starts with one");
        paragraph.push(' ');
        paragraph.push_str(&line.replace('*', ""));
    }

    let trimmed = paragraphs.iter().map(|paragraph| paragraph.trim().to_owned());
    trimmed.filter(|paragraph| !paragraph.is_empty()).collect()
}

fn after_label(label: &str, paragraph: &str) -> String {
    let text = paragraph.strip_prefix(label);
    text.unwrap_or_else(|| panic!("the page has {label:?} before {paragraph:?}")).to_owned()
}
