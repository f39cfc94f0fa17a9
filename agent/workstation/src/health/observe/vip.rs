//! Finds the VIP owner, if no node has reported it. On the same link, the neighbour table shows it. If the VIP points
//! directly to an API server, that server's certificate does.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crate::health::{ApiServerProbe, Certificate};
use model::ports::API_SERVER;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The hardware address of each neighbour, after a packet was sent to each. Call it on the cluster's network.
pub fn neighbours(addresses: &[Ipv4Addr]) -> BTreeMap<Ipv4Addr, String> {
    // The kernel resolves an address before it connects, so it does not matter whether the connection succeeds.
    super::concurrent::each(addresses, |ip| {
        crate::client::connector::connect(&SocketAddr::from((*ip, API_SERVER)).into(), CONNECT_TIMEOUT)
            .is_ok()
    });
    parse(&std::fs::read_to_string("/proc/thread-self/net/arp").unwrap_or_default())
}

/// Reads /proc/net/arp (proc_net(5)). Flag 0x2 means that an entry is complete.
fn parse(table: &str) -> BTreeMap<Ipv4Addr, String> {
    let lines = table.lines().skip(1).map(|l| l.split_whitespace().collect::<Vec<_>>());
    let complete = lines.filter(|w| w.len() >= 4 && w[2] == "0x2" && w[3] != "00:00:00:00:00:00");
    complete.filter_map(|w| Some((w[0].parse().ok()?, w[3].to_owned()))).collect()
}

/// Returns the owner and the evidence, or why the owner is unknown. `holders` are the nodes that may own the VIP, and
/// `direct` is the certificate at the VIP if that points to one API server.
pub fn holder(
    vip: Ipv4Addr,
    holders: &[(String, Ipv4Addr)],
    neighbours: &BTreeMap<Ipv4Addr, String>,
    direct: Option<&Certificate>,
    planes: &[ApiServerProbe],
) -> Result<(String, &'static str), String> {
    if let Some(hardware) = neighbours.get(&vip) {
        let same = holders.iter().filter(|(_, ip)| neighbours.get(ip) == Some(hardware));
        match same.collect::<Vec<_>>()[..] {
            [(name, _)] => return Ok((name.clone(), "the VIP resolves to this node's MAC address")),
            [] => {
                return Err(format!(
                    "the VIP resolves to MAC address {hardware}, which matches no node in the cluster file"
                ));
            }
            _ => {}
        }
    }
    if let Some(direct) = direct {
        let same = planes.iter().find(|p| p.certificate.as_ref().is_ok_and(|c| c.serial == direct.serial));
        if let Some(plane) = same {
            return Ok((plane.node.clone(), "the VIP serves this node's API server certificate"));
        }
    }
    Err("this workstation is on a different network segment, and the API does not record the VIP owner; `kindling node status` shows it".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "\
IP address       HW type     Flags       HW address            Mask     Device
10.0.0.10        0x1         0x2         52:54:00:00:00:02     *        br0
10.0.0.11        0x1         0x2         52:54:00:00:00:01     *        br0
10.0.0.12        0x1         0x2         52:54:00:00:00:02     *        br0
10.0.0.13        0x1         0x0         00:00:00:00:00:00     *        br0
";

    fn holders() -> Vec<(String, Ipv4Addr)> {
        (1..4).map(|n| (format!("cp{n}"), Ipv4Addr::new(10, 0, 0, 10 + n))).collect()
    }

    #[test]
    fn the_machine_with_the_hardware_address_of_the_vip_holds_it() {
        let found = holder(Ipv4Addr::new(10, 0, 0, 10), &holders(), &parse(TABLE), None, &[]);
        assert_eq!(found.map(|f| f.0).as_deref(), Ok("cp2"));
    }

    #[test]
    fn a_stranger_is_reported_and_another_link_is_not_guessed() {
        let stranger =
            TABLE.replace("00:00:02     *        br0\n10.0.0.11", "00:00:09     *        br0\n10.0.0.11");
        let vip = Ipv4Addr::new(10, 0, 0, 10);
        let found = holder(vip, &holders(), &parse(&stranger), None, &[]);
        assert!(found.unwrap_err().starts_with("the VIP resolves to MAC address 52:54:00:00:00:09,"));
        let unknown = holder(vip, &holders(), &BTreeMap::new(), None, &[]).unwrap_err();
        assert!(unknown.starts_with("this workstation is on a different network segment"), "{unknown}");
    }
}
