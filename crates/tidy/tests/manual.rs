//! Checks that the links between the Markdown files resolve, and that the pages named in sources
//! exist.

use std::fs;
use std::path::{Path, PathBuf};

use crate::root;

/// The text files in and below `folder`, without hidden folders and what builds leave behind.
pub(crate) fn texts(folder: &Path) -> Vec<(PathBuf, String)> {
    const BUILT: [&str; 5] = ["target", "node_modules", "artifacts", "coverage", "state/peers"];
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let (path, kind) = (entry.path(), entry.file_type().unwrap());
        let name = entry.file_name().to_string_lossy().into_owned();
        let built = BUILT.iter().any(|it| path.ends_with(it)) || path.join("pyvenv.cfg").exists();
        if kind.is_dir() && !built && (name == ".ci" || !name.starts_with('.')) {
            found.extend(texts(&path));
        } else if kind.is_file() && entry.metadata().unwrap().len() < 1 << 20 {
            let text = String::from_utf8(fs::read(&path).unwrap());
            found.extend(text.map(|text| (path, text)));
        }
    }
    found
}

fn is_markdown(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "md")
}

/// The lines outside blocks of code.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    page.lines().filter(move |line| {
        in_code ^= line.trim_start().starts_with("```");
        !in_code
    })
}

/// The anchors of the headings, as GitHub forms them.
fn anchors(page: &str) -> Vec<String> {
    let kept = |c: &char| c.is_alphanumeric() || "-_".contains(*c);
    let headings = prose(page).filter(|line| line.starts_with('#'));
    let titles = headings.map(|line| line.trim_start_matches('#').trim().to_lowercase());
    titles.map(|title| title.replace(' ', "-").chars().filter(kept).collect()).collect()
}

/// The targets of the links that stay in the repository.
fn links(page: &str) -> Vec<&str> {
    let starts = prose(page).flat_map(|line| line.split("](").skip(1));
    let targets = starts.filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains(':')).collect()
}

/// The pages and charts that a text names by their path from the root.
fn named_pages(text: &str) -> Vec<&str> {
    let in_path = |c: char| c.is_ascii_alphanumeric() || "/-_.#".contains(c);
    let words = text.split(|c| !in_path(c)).map(|word| word.trim_end_matches('.'));
    let ours = words.filter(|word| !word.starts_with("//"));
    let start = |word: &str| ["docs/", "design/"].iter().find_map(|folder| word.find(folder));
    let paths = ours.filter_map(|word| Some(&word[start(word)?..]));
    paths.filter(|path| path.contains(".md") || path.ends_with(".svg")).collect()
}

/// Whether `target`, as written in the file `from`, names a file and one of its headings.
fn resolves(from: &Path, target: &str) -> bool {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let file = if file.is_empty() { from.to_owned() } else { from.with_file_name(file) };
    let has_anchor = || anchors(&fs::read_to_string(&file).unwrap()).iter().any(|it| it == anchor);
    file.exists() && (anchor.is_empty() || has_anchor())
}

#[test]
fn every_link_and_every_named_page_exists() {
    let (root, mut checked, mut broken) = (root(), 0, Vec::new());
    let top = root.join("README.md");
    for (path, text) in texts(&root) {
        let linked = if is_markdown(&path) { links(&text) } else { Vec::new() };
        let linked = linked.into_iter().map(|target| (&path, target));
        let named = named_pages(&text).into_iter().map(|target| (&top, target));
        for (from, target) in linked.chain(named) {
            checked += 1;
            if !resolves(from, target) {
                broken.push(format!("{}: {target}", path.strip_prefix(&root).unwrap().display()));
            }
        }
    }
    assert!(broken.is_empty(), "these lead nowhere:\n{}", broken.join("\n"));
    assert!(checked > 300, "only {checked} links were found");
}

/// The Markdown files in and below `folder`, without the table of contents of the book.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let files = texts(folder).into_iter().map(|(path, _)| path);
    files.filter(|path| is_markdown(path) && !path.ends_with("SUMMARY.md")).collect()
}

/// The other pages of `folder` to which its file `index` has no link.
fn unlisted(folder: &str, index: &str) -> Vec<PathBuf> {
    let folder = root().join(folder);
    let text = fs::read_to_string(folder.join(index)).unwrap();
    let files = links(&text).into_iter().filter_map(|target| target.split('#').next());
    let listed: Vec<_> = files.chain([index]).map(|file| folder.join(file)).collect();

    pages(&folder).into_iter().filter(|page| !listed.contains(page)).collect()
}

#[test]
fn the_index_lists_every_design_document() {
    let missing = unlisted("design", "README.md");
    assert!(missing.is_empty(), "design/README.md does not list {missing:?}");
}

#[test]
fn the_book_has_every_page() {
    let missing = unlisted("docs", "SUMMARY.md");
    assert!(missing.is_empty(), "docs/SUMMARY.md does not list {missing:?}");
}

#[test]
fn the_written_pages_stay_short() {
    let texts = pages(&root().join("docs")).into_iter().map(|it| fs::read_to_string(it).unwrap());
    let written = texts.filter(|text| !text.starts_with("<!-- Generated"));
    let mut words = Vec::from_iter(written.map(|text| text.split_whitespace().count()));
    words.sort_unstable();

    let (total, median) = (words.iter().sum::<usize>(), words[words.len() / 2]);
    assert!(total <= 65_000 && median <= 900, "{total} words, and {median} on the median page");
}

#[test]
fn every_page_of_results_names_its_release() {
    let names_release =
        |page: &str| page.split("Tidings ").skip(1).any(|rest| rest.starts_with(char::is_numeric));

    let unnamed: Vec<_> = ["bench", "tests/results"]
        .into_iter()
        .flat_map(|folder| texts(&root().join(folder)))
        .filter(|(path, _)| is_markdown(path) && !path.ends_with("README.md"))
        .filter_map(|(path, page)| (!names_release(&page)).then_some(path))
        .collect();
    assert!(unnamed.is_empty(), "expected words such as \"Tidings 0.5.0\" in {unnamed:?}");
}

#[test]
fn a_missing_file_or_heading_is_found() {
    let readme = root().join("README.md");
    assert!(resolves(&readme, "#limits") && resolves(&readme, "README.md#why-choose-it"));
    assert!(!resolves(&readme, "#nowhere") && !resolves(&readme, "NOWHERE.md"));
    assert_eq!(anchors("# Why `x`, or y?\n```\n# a comment\n```\n"), ["why-x-or-y"]);
    assert_eq!(links("[a](b.md#c), [d](https://e)\n```\n[f](g)\n```\n"), ["b.md#c"]);
    assert_eq!(named_pages("see ../../docs/README.md."), ["docs/README.md"]);
}
