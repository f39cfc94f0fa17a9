//! Implements `kindling import-images`, which imports new container image archives.

use crate::system::images;
use model::status::exit;

pub fn import_images() -> u8 {
    match images::import(&host::linux::Linux::default()) {
        Ok(names) => {
            println!("imported: {}", names.join(", "));
            exit::DONE
        }
        Err(error) => {
            eprintln!("kindling: {error}\n  remedy: {}", error.remedy);
            exit::FAILED
        }
    }
}
