//! The image's binary: `kindling` under a second name, so that building it without the workstation commands leaves
//! `target/release/kindling` in place. `image/build` builds it.

#[path = "main.rs"]
mod program;

fn main() {
    program::main();
}
