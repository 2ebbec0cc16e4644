//! The code of the tutorial is that of the examples `worker` and `greeter`, which are tested.

use std::fs;

#[test]
fn the_tutorial_shows_the_code_of_the_example() {
    let root = crate::root();
    let read = |path: &str| fs::read_to_string(root.join(path)).expect(path);
    let page = read("docs/start/tutorial.md");
    let blocks: Vec<&str> = page
        .split("```rust\n")
        .skip(1)
        .map(|rest| rest.split("```").next().expect("a first part").trim_end())
        .collect();
    let [worker, service, program, tests] = blocks[..] else { panic!("{} blocks", blocks.len()) };
    let written =
        [format!("{worker}\n"), format!("{service}\n\n{tests}\n"), format!("{program}\n")];
    let files = ["worker.rs", "greeter/service.rs", "greeter/main.rs"];
    for (file, written) in files.into_iter().zip(written) {
        let tested = read(&format!("crates/tidings/examples/{file}"));
        assert!(tested == written, "docs/start/tutorial.md differs from examples/{file}");
    }
}
