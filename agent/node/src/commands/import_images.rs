//! `kindling import-images`.

use model::status::exit;

pub fn import_images() -> u8 {
    match crate::system::images::import(&host::linux::Linux::default()) {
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
