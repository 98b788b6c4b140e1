//! Finds the page of the manual that the documentation of `config` includes.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

/// A package has its own copy of the manual. In a checkout `docs` is a symbolic link, which Git for
/// Windows replaces with a text file by default.
const PAGES: [&str; 2] = ["docs/configuration.md", "../docs/configuration.md"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    let text = match PAGES.into_iter().find(|page| Path::new(page).is_file()) {
        Some(page) => {
            println!("cargo::rerun-if-changed={page}");
            fs::read_to_string(page)?
        }
        // A vendored copy of such a checkout has no manual, and must compile too.
        None => String::new(),
    };
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("configuration.md"), text)?)
}
