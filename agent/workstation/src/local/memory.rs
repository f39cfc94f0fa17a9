//! Chooses the memory of each VM if the operator specifies none.

use super::machine::Machine;
use super::{UpError, UpOptions};
use model::role::types::RoleName;

/// For a VM with KVM, and for an emulated VM that runs no kubelet.
const DEFAULT_MB: u32 = 2048;

/// The sizes of an emulated control plane node and worker, best pair first. With too little memory, a node keeps
/// reading, verifying and decompressing the same disk blocks: two nodes with 2 GiB never became Ready, and one with 4
/// GiB took eleven minutes.
const EMULATED_MB: [(u32, u32); 3] = [(4096, 3072), (3072, 2048), (DEFAULT_MB, DEFAULT_MB)];

/// MiB that the host keeps for itself.
pub const HOST_MB: u64 = 2048;
/// The MiB that QEMU needs for each emulated VM's translated code, in addition to the VM's memory.
pub const TRANSLATED_MB: u64 = 1024;

/// Returns a node's memory in MiB. The flags take precedence over its own size, which takes precedence over its role.
fn of(machine: &Machine, options: &UpOptions, (control_plane, worker): (u32, u32)) -> u32 {
    let flag =
        options.worker_memory_mb.filter(|_| machine.role != RoleName::ControlPlane).or(options.memory_mb);
    flag.or(Some(machine.memory_mb).filter(|own| *own > 0)).unwrap_or(match machine.role {
        RoleName::ControlPlane => control_plane,
        RoleName::Worker => worker,
        _ => DEFAULT_MB,
    })
}

/// Sets each node's memory, and returns a warning if nodes get less than they should. `emulated_on` is the host's
/// memory in MiB if QEMU emulates the CPUs.
pub fn assign(
    machines: &mut [Machine],
    options: &UpOptions,
    emulated_on: Option<u64>,
) -> Result<Option<String>, UpError> {
    let (levels, said) = match emulated_on {
        None => ((DEFAULT_MB, DEFAULT_MB), None),
        // The operator has chosen every size.
        Some(_) if options.memory_mb.is_some() => (EMULATED_MB[0], None),
        Some(host_mb) => fitting(machines, options, host_mb)?,
    };
    for machine in machines {
        machine.memory_mb = of(machine, options, levels);
    }
    Ok(said)
}

fn fitting(
    machines: &[Machine],
    options: &UpOptions,
    host_mb: u64,
) -> Result<((u32, u32), Option<String>), UpError> {
    let needed = |levels| {
        let each = machines.iter().map(|m| u64::from(of(m, options, levels)) + TRANSLATED_MB);
        each.sum::<u64>() + HOST_MB
    };
    let [best, .., least] = EMULATED_MB;
    let Some(got) = EMULATED_MB.into_iter().find(|levels| needed(*levels) <= host_mb) else {
        return Err(UpError::new(
            format!(
                "not enough memory: {} emulated VMs need at least {} MiB, including QEMU's translation cache, but this host has {host_mb} MiB",
                machines.len(),
                needed(least)
            ),
            "use fewer nodes, use nspawn containers (--driver machines, as root), or set the VM size with --memory",
        ));
    };
    let said = (got != best).then(|| {
        format!(
            "this host has only {host_mb} MiB of memory, so the emulated VMs will be slower: control plane nodes get {} MiB instead of {}, workers {} MiB instead of {}",
            got.0, best.0, got.1, best.1
        )
    });
    Ok((got, said))
}

#[cfg(test)]
mod tests {
    use model::error::Diagnostic;

    use super::*;
    use crate::local::machine::tests::machine;
    use RoleName::{ControlPlane, Etcd, LoadBalancer, Worker};

    fn sizes(
        roles: &[RoleName],
        host_mb: Option<u64>,
        change: impl Fn(&mut UpOptions),
    ) -> Result<(Vec<u32>, Option<String>), String> {
        let mut options = UpOptions::new("c".into(), "s".into(), "i".into());
        change(&mut options);
        let mut machines: Vec<Machine> = roles
            .iter()
            .enumerate()
            .map(|(n, role)| Machine { memory_mb: 0, ..machine(n, &format!("m{n}"), *role) })
            .collect();
        let said = assign(&mut machines, &options, host_mb).map_err(|error| error.with_remedy())?;
        Ok((machines.iter().map(|m| m.memory_mb).collect(), said))
    }

    #[test]
    fn emulated_machines_get_more() {
        let roles = [ControlPlane, Worker, LoadBalancer, Etcd];
        assert_eq!(sizes(&roles, None, |_| {}), Ok((vec![2048; 4], None)));
        assert_eq!(sizes(&roles, Some(65_536), |_| {}), Ok((vec![4096, 3072, 2048, 2048], None)));
    }

    #[test]
    fn a_small_host_gives_less_and_says_so_or_refuses() {
        let roles = [ControlPlane, Worker];
        // 4096 + 3072, twice 1024 for the translated code, 2048 for the host.
        assert_eq!(sizes(&roles, Some(11_264), |_| {}), Ok((vec![4096, 3072], None)));
        assert_eq!(
            sizes(&roles, Some(11_263), |_| {}),
            Ok((
                vec![3072, 2048],
                Some(
                    "this host has only 11263 MiB of memory, so the emulated VMs will be slower: control plane nodes get \
                     3072 MiB instead of 4096, workers 2048 MiB instead of 3072"
                        .into()
                )
            ))
        );
        assert_eq!(sizes(&roles, Some(8192), |_| {}).expect("memory").0, [2048, 2048]);
        assert_eq!(
            sizes(&roles, Some(8191), |_| {}),
            Err("not enough memory: 2 emulated VMs need at least 8192 MiB, including QEMU's translation cache, but this host has 8191 MiB\n  \
                 remedy: use fewer nodes, use nspawn containers (--driver machines, as root), or set the VM size with --memory"
                .into())
        );
    }

    #[test]
    fn what_the_operator_names_wins() {
        let roles = [ControlPlane, Worker];
        for host in [None, Some(4096), Some(65_536)] {
            let sizes = |change: &dyn Fn(&mut UpOptions)| sizes(&roles, host, change).map(|(sizes, _)| sizes);
            assert_eq!(sizes(&|o| o.memory_mb = Some(1800)), Ok(vec![1800, 1800]));
            let both = |o: &mut UpOptions| (o.memory_mb, o.worker_memory_mb) = (Some(2500), Some(1500));
            assert_eq!(sizes(&both), Ok(vec![2500, 1500]));
        }
        assert_eq!(
            sizes(&roles, Some(65_536), |o| o.worker_memory_mb = Some(1500)).expect("memory").0,
            [4096, 1500]
        );
    }
}
