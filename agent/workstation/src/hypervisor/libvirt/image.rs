//! The base image, of which every system disk is an overlay.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256};

use super::storage::Pool;
use super::virsh::{Result, Virsh};
use crate::hypervisor::error::Problem;
use crate::hypervisor::mark::ClusterId;
use crate::hypervisor::tool::COPY_TIMEOUT;

fn problem(path: &Path, error: &io::Error) -> Problem {
    Problem::new(
        format!("cannot use the image {}: {error}", path.display()),
        "run `kindling image build`, and pass its kindling.qcow2 as --image",
    )
}

/// Returns the size of the file and of the disk in it.
pub fn sizes(path: &Path) -> std::result::Result<(u64, u64), Problem> {
    let read = || {
        let (mut file, mut header) = (File::open(path)?, [0; 32]);
        if file.read_exact(&mut header).is_err() || !header.starts_with(b"QFI\xfb") {
            return Err(io::Error::other("it is not a qcow2 file"));
        }
        if header[8..16] != [0; 8] {
            return Err(io::Error::other("it depends on a backing file"));
        }
        Ok((file.metadata()?.len(), u64::from_be_bytes(std::array::from_fn(|n| header[24 + n]))))
    };
    read().map_err(|error| problem(path, &error))
}

/// Returns the name of the image's volume. It contains the cluster's ID, so that two clusters never write one file.
pub fn volume_name(path: &Path, cluster: &ClusterId) -> std::result::Result<String, Problem> {
    let digest = || {
        let (mut file, mut context, mut buffer) =
            (File::open(path)?, Context::new(&SHA256), vec![0; 1 << 20]);
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(model::digest::hex(&context.finish().as_ref()[..8])),
                length => context.update(&buffer[..length]),
            }
        }
    };
    digest()
        .map(|digest| format!("kindling-{cluster}-image-{digest}.qcow2"))
        .map_err(|error| problem(path, &error))
}

/// Uploads the image unless the pool has a complete copy. An interrupted upload leaves a partial volume, and virsh
/// cannot rename one, so an empty second volume records the completion.
pub fn upload(virsh: &Virsh, pool: &Pool, path: &Path, volume: &str) -> Result<()> {
    let marker = format!("{volume}.complete");
    if pool.has(volume) && pool.has(&marker) {
        return Ok(());
    }
    let stale = [&marker, volume].into_iter().filter(|it| pool.has(it));
    let mut commands = Vec::from_iter(stale.map(|it| pool.on_volume("vol-delete", it, &[])));
    commands.push(pool.create(volume, "0", &["--format", "raw"]));
    virsh.change(&commands)?;
    virsh.run(
        &[pool.on_volume("vol-upload", volume, &["--file", &path.to_string_lossy()])],
        b"",
        COPY_TIMEOUT,
    )?;
    virsh.change(&[pool.create(&marker, "0", &["--format", "raw"])])
}
