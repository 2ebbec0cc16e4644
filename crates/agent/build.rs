//! Has the linker arrange the optimised binary so that an idle agent keeps little of it in memory.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=idle.ld");
    let var = |name| env::var(name).unwrap_or_default();
    // The default linkers on Linux understand the script, but others such as mold do not.
    let flags = var("CARGO_ENCODED_RUSTFLAGS");
    let default_linker =
        var("RUSTC_LINKER").is_empty() && !flags.contains("link-arg") && !flags.contains("linker");
    if var("PROFILE") == "release" && var("CARGO_CFG_TARGET_OS") == "linux" && default_linker {
        println!("cargo::rustc-link-arg-bins=-T{}/idle.ld", var("CARGO_MANIFEST_DIR"));
        // If the code is not aligned to the blocks that Linux maps, each page fault maps two.
        println!("cargo::rustc-link-arg-bins=-Wl,-z,max-page-size=65536");
    }
}
