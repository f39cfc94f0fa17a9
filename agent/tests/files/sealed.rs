//! `secrets.toml.age`: never plain on the disk, opened by an identity, and told what is missing where it is not.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::support::*;
use age::secrecy::ExposeSecret;
use age::x25519::Identity;

struct Key {
    recipient: String,
    file: std::path::PathBuf,
}

fn key(scratch: &Scratch, name: &str) -> Key {
    #[expect(deprecated, reason = "Kindling uses X25519 keys")]
    let identity = Identity::generate();
    let text = format!("# made for a test\n{}\n", identity.to_string().expose_secret());
    let file = scratch.write(name, &text);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    Key { recipient: identity.to_public().to_string(), file }
}

fn kindling(folder: &Path, args: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_kindling"))
        .args(args)
        .current_dir(folder)
        .env_remove("KINDLING_AGE_IDENTITY")
        // The example's endpoint may be a real host on this machine's network.
        .env("KINDLING_NO_ENDPOINT_CHECK", "1")
        .output()
        .unwrap();
    let said = [&output.stdout[..], &output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&said).into_owned())
}

/// A cluster folder whose secrets are for two recipients, one given and one in a file.
fn sealed() -> (Scratch, Key, Key) {
    let scratch = Scratch::new();
    let (one, two) = (key(&scratch, "one.key"), key(&scratch, "two.key"));
    scratch.write("recipients", &format!("# the other\n{}\n", two.recipient));
    let (code, said) = kindling(
        &scratch.0,
        &["new", "c", "--age-recipient", &one.recipient, "--age-recipients-file", "recipients"],
    );
    assert_eq!(code, Some(0), "{said}");
    (scratch, one, two)
}

#[test]
fn what_is_made_for_recipients_is_read_with_either_identity_and_never_plain_on_the_disk() {
    let (scratch, one, two) = sealed();
    let folder = scratch.path("c");
    let names: Vec<_> = fs::read_dir(&folder).unwrap().map(|e| e.unwrap().file_name()).collect();
    assert_eq!(names.len(), 4, "the cluster file, its schema, .gitignore, the secrets: {names:?}");
    let text = fs::read_to_string(folder.join("secrets.toml.age")).unwrap();
    assert!(text.starts_with("-----BEGIN AGE ENCRYPTED FILE-----\n") && !text.contains("PRIVATE KEY"));
    for key in [&one, &two] {
        let identity = key.file.to_str().unwrap();
        let (code, said) = kindling(&folder, &["render", "--age-identity", identity]);
        assert_eq!(code, Some(0), "{said}");
        let check = ["check", "cluster.toml", "--secrets", "secrets.toml", "--age-identity", identity];
        assert_eq!(kindling(&folder, &check).0, Some(0));
    }
    let plan = ["plan", "--cluster", "cluster.toml", "--node", "cp1", "--short"];
    let output = Command::new(env!("CARGO_BIN_EXE_kindling"))
        .args(plan)
        .current_dir(&folder)
        .env("KINDLING_AGE_IDENTITY", &one.file)
        .status();
    assert!(output.unwrap().success());
    assert!(!folder.join("secrets.toml").exists());
}

#[test]
fn rotating_and_renewing_keep_the_recipients() {
    let (scratch, one, two) = sealed();
    let folder = scratch.path("c");
    let path = folder.join("secrets.toml.age");
    let first = fs::read(&path).unwrap();
    let identity = one.file.to_str().unwrap();
    let (code, said) = kindling(&folder, &["secrets", "rotate", "--age-identity", identity]);
    assert_eq!(code, Some(0), "{said}");
    let second = fs::read(&path).unwrap();
    let (code, said) = kindling(&folder, &["secrets", "renew", "--age-identity", identity]);
    assert_eq!(code, Some(0), "{said}");
    assert!(first != second && second != fs::read(&path).unwrap());
    let other = two.file.to_str().unwrap();
    let (code, said) = kindling(&folder, &["render", "--age-identity", other]);
    assert_eq!(code, Some(0), "the other recipient was lost: {said}");
    assert!(!folder.join("secrets.toml").exists());
}

#[test]
fn what_is_missing_is_said() {
    let (scratch, ..) = sealed();
    let folder = scratch.path("c");
    let stranger = key(&scratch, "stranger.key");
    let no_key = scratch.write("no.key", "AGE-SECRET-KEY-OF-NOBODY\n");
    fs::set_permissions(&no_key, fs::Permissions::from_mode(0o600)).unwrap();
    for (args, expected) in [
        (
            vec!["render"],
            "is age-encrypted, but no age identity was specified\n  remedy: specify an age identity file",
        ),
        (
            vec!["render", "--age-identity", stranger.file.to_str().unwrap()],
            "cannot decrypt the file with the identity",
        ),
        (vec!["render", "--age-identity", "/nowhere"], "file not found"),
        (vec!["render", "--age-identity", no_key.to_str().unwrap()], "invalid age identity file"),
    ] {
        let (code, said) = kindling(&folder, &args);
        assert_eq!(code, Some(78), "{said}");
        assert!(said.contains(expected), "{expected} is not in: {said}");
        assert!(!said.contains("OF-NOBODY"), "the identity was quoted: {said}");
        assert!(!folder.join("seeds").exists());
    }
    let path = folder.join("secrets.toml.age");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, &text[..text.len() / 2]).unwrap();
    let identity = scratch.path("one.key");
    let (code, said) = kindling(&folder, &["render", "--age-identity", identity.to_str().unwrap()]);
    assert_eq!(code, Some(78), "{said}");
    assert!(said.contains("the age file is truncated or corrupt"), "{said}");
    let (code, said) = kindling(&scratch.0, &["new", "d", "--age-recipient", "age1nobody"]);
    assert_eq!(code, Some(78), "{said}");
    assert!(
        said.contains("contains a value that is not a valid age recipient") && !scratch.path("d").exists(),
        "{said}"
    );
}

#[test]
fn a_binary_file_is_read_as_well() {
    let scratch = Scratch::new();
    let key = key(&scratch, "key");
    #[expect(deprecated, reason = "Kindling uses X25519 keys")]
    let recipient: age::x25519::Recipient = key.recipient.parse().unwrap();
    let bytes = age::encrypt(&recipient, REAL.to_toml().expose().as_bytes()).unwrap();
    let path = scratch.path("secrets.toml.age");
    fs::write(&path, &bytes).unwrap();
    let from = workstation::project::secrets::sealed::SecretsFile::new(
        &scratch.path("secrets.toml"),
        Some(key.file.clone()),
    );
    let read = workstation::project::secrets::Secrets::load_with(
        &from,
        None,
        NOW,
        workstation::project::secrets::Expired::Refused,
    );
    assert_eq!(read.unwrap_or_else(|r| panic!("{r}")).0.token, REAL.token);
    // The file's recipients are unknown, so it is not written anew.
    let error = workstation::project::secrets::change::rotate(&from, NOW, false).unwrap_err().cause();
    assert!(error.contains("nothing was changed"), "{error}");
    assert_eq!(fs::read(&path).unwrap(), bytes);
}

/// Decrypts the file, edits it, and encrypts it for `to`, as an operator does with age.
fn encrypt_again(folder: &Path, with: &Key, to: &[&Key], edit: impl Fn(&str) -> Option<String>) {
    let path = folder.join("secrets.toml.age");
    let text =
        String::from_iter(decrypt(&path, with).unwrap().lines().filter_map(edit).map(|line| line + "\n"));
    let recipients = Vec::from_iter(to.iter().map(|it| it.recipient.clone()));
    let encryptor = workstation::project::secrets::sealed::encryptor(&recipients).unwrap();
    let mut writer = encryptor.wrap_output(fs::File::create(path).unwrap()).unwrap();
    writer.write_all(text.as_bytes()).and_then(|()| writer.finish()).unwrap();
}

fn decrypt(path: &Path, key: &Key) -> Option<String> {
    let identity: Identity = fs::read_to_string(&key.file).unwrap().lines().nth(1).unwrap().parse().unwrap();
    Some(String::from_utf8(age::decrypt(&identity, &fs::read(path).unwrap()).ok()?).unwrap())
}

#[test]
fn file_that_was_encrypted_for_other_recipients_is_written_only_after_its_list_is_corrected() {
    let (scratch, one, two) = sealed();
    let (folder, new) = (scratch.path("c"), key(&scratch, "new.key"));
    let path = folder.join("secrets.toml.age");
    let original = fs::read(&path).unwrap();
    for (to, cause) in [
        (vec![&new], "which `age_recipients` does not list"),
        (vec![&two], "encrypted for 1 recipient(s), but `age_recipients` lists 2"),
        (vec![&two, &one, &new], "encrypted for 3 recipient(s)"),
        (vec![&two, &new], "another program has encrypted it"),
        (vec![&two, &one], "another program has encrypted it"),
    ] {
        fs::write(&path, &original).unwrap();
        encrypt_again(&folder, &one, &to, |line| Some(line.into()));
        let (before, identity) = (fs::read(&path).unwrap(), ["--age-identity", to[0].file.to_str().unwrap()]);
        let run = |line: &str| kindling(&folder, &[&Vec::from_iter(line.split(' ')), &identity[..]].concat());
        for line in [
            "secrets rotate",
            "secrets renew --dry-run",
            "secrets rotate-encryption-key",
            "secrets destroy-encryption-key key-0 --yes",
            "secrets rotate-identity --dry-run",
        ] {
            let (code, said) = run(line);
            assert!(code == Some(78) && said.contains(cause), "{line}: {said}");
        }
        assert_eq!(fs::read(&path).unwrap(), before);

        let list = Vec::from_iter(to.iter().map(|it| &it.recipient));
        encrypt_again(&folder, to[0], &to, |line| match line {
            _ if line.starts_with("# Kindling encrypts this file to these age recipients") => None,
            _ if line.starts_with("age_recipients") => Some(format!("age_recipients = {list:?}")),
            _ => Some(line.into()),
        });
        for _ in 0..2 {
            let (code, said) = run("secrets rotate");
            assert_eq!(code, Some(0), "{said}");
        }
        for key in [&one, &two, &new] {
            assert_eq!(decrypt(&path, key).is_some(), list.contains(&&key.recipient));
        }
    }
}

#[test]
fn edited_list_confirms_the_recipients() {
    let (scratch, one, two) = sealed();
    let (folder, new) = (scratch.path("c"), key(&scratch, "new.key"));
    encrypt_again(&folder, &one, &[&two, &new], |line| Some(line.replace(&one.recipient, &new.recipient)));
    let (code, said) =
        kindling(&folder, &["secrets", "rotate", "--age-identity", two.file.to_str().unwrap()]);
    assert_eq!(code, Some(0), "{said}");
    let path = folder.join("secrets.toml.age");
    assert!(decrypt(&path, &new).is_some() && decrypt(&path, &one).is_none());
}

#[test]
fn new_file_must_be_readable_with_the_identity_in_the_environment() {
    let scratch = Scratch::new();
    let (own, other) = (key(&scratch, "own.key"), key(&scratch, "other.key"));
    let mut new = Command::new(env!("CARGO_BIN_EXE_kindling"));
    new.args(["new", "c", "--age-recipient", &other.recipient])
        .current_dir(&scratch.0)
        .env("KINDLING_AGE_IDENTITY", &own.file);
    let output = new.output().unwrap();
    assert!(
        String::from_utf8_lossy(&output.stderr).contains(&format!("add --age-recipient {}", own.recipient))
    );
    assert!(output.status.code() == Some(78) && !scratch.path("c").exists());
    assert!(new.args(["--age-recipient", &own.recipient]).output().unwrap().status.success());
}

#[test]
fn recipients_are_added_and_removed_without_a_lock_out() {
    let scratch = Scratch::new();
    let (own, other, directory) = (key(&scratch, "own.key"), key(&scratch, "other.key"), scratch.path("c"));
    assert_eq!(kindling(&scratch.0, &["new", "c"]).0, Some(0));
    let run = |key: &Key, args: &[&str], code, fragment: &str| {
        let identity = ["--age-identity", key.file.to_str().unwrap()];
        let (exit, text) = kindling(&directory, &[&["secrets", "recipients"], args, &identity].concat());
        assert!(exit == Some(code) && text.contains(fragment), "{args:?}: {text}");
    };
    let is_plain = || directory.join("secrets.toml").exists();
    run(&own, &["add", &other.recipient], 78, "add your own public key");
    run(&own, &["add", &own.recipient, "--dry-run"], 0, "would replace");
    assert!(is_plain() && !directory.join("secrets.toml.age").exists());
    run(&own, &["add", &own.recipient, &other.recipient], 0, "next: commit secrets.toml.age");
    assert!(!is_plain());
    run(&own, &["add", &other.recipient], 0, "nothing was changed");
    run(&other, &["list"], 0, &format!("{}\n{} (yours)", own.recipient, other.recipient));
    run(&own, &["remove", &own.recipient], 78, "you could not decrypt");
    run(&own, &["remove", &other.recipient], 0, "kindling secrets rotate-identity");
    run(&own, &["remove", &other.recipient], 0, "nothing was changed");
    run(&other, &["list"], 78, "cannot decrypt");
    let (_, text) = kindling(
        &directory,
        &["secrets", "recipients", "add", &fs::read_to_string(&own.file).unwrap()[18..]],
    );
    assert!(text.contains("not a valid age recipient") && !text.contains("AGE-SECRET"), "{text}");

    let sealed = fs::read_to_string(directory.join("secrets.toml.age")).unwrap();
    fs::write(directory.join("secrets.toml.age"), sealed.replacen('\n', "\n<<<<<<< HEAD\n", 1)).unwrap();
    run(&own, &["list"], 78, "unresolved git conflict");
}
