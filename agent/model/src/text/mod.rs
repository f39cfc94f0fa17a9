//! Reading and printing of texts. This module imports no other one of Kindling.

pub mod duration;
mod findings;
pub mod go;
pub mod hidden;
pub mod input;
#[macro_use]
pub mod output;
pub mod shell;
pub mod suggest;
mod syntax;
mod table;
pub mod url;
pub mod yaml;

pub use table::table;
