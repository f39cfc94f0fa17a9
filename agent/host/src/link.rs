//! Asks the network who holds some addresses, and listens for VRRP, by a packet socket (packet(7)).

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, socket};

use model::role::types::MacAddress;

/// What was heard on a link.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Heard {
    /// The machines that answer for an address (ARP).
    pub owners: Vec<(Ipv4Addr, MacAddress)>,
    pub adverts: Vec<Advert>,
    /// Whether a VRRP master has announced that it stops, with an advertisement of priority 0.
    pub has_resigned: bool,
}

/// A VRRP advertisement (RFC 3768 and RFC 5798, section 5).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Advert {
    pub from: Ipv4Addr,
    /// The VRRP multicast group, or a peer. That may be another host: a switch floods the frames for a host that is off.
    pub to: Ipv4Addr,
    pub version: u8,
    pub vrid: u8,
}

impl Heard {
    fn own(&mut self, address: Ipv4Addr, mac: MacAddress) {
        if !self.owners.contains(&(address, mac)) {
            self.owners.push((address, mac));
        }
    }

    /// Takes in a frame that came from the link.
    fn hear(&mut self, frame: &[u8]) {
        let Some(payload) = frame.get(14..) else { return };
        match frame[12..14] {
            [0x08, 0x06] => self.hear_arp(payload),
            [0x08, 0x00] => self.hear_ip(payload),
            _ => {}
        }
    }

    /// Replies and announcements; a probe has no sender's address (RFC 5227, section 1.1).
    fn hear_arp(&mut self, arp: &[u8]) {
        // Ethernet and IPv4 (RFC 826).
        if arp.len() < 28 || arp[..6] != [0, 1, 8, 0, 6, 4] {
            return;
        }
        let sender = Ipv4Addr::new(arp[14], arp[15], arp[16], arp[17]);
        if !sender.is_unspecified() {
            let mac: [u8; 6] = arp[8..14].try_into().expect("a MAC address has six bytes");
            self.own(sender, MacAddress(mac));
        }
    }

    fn hear_ip(&mut self, ip: &[u8]) {
        const VRRP: u8 = 112;
        if ip.len() < 20 || ip[0] >> 4 != 4 || ip[9] != VRRP {
            return;
        }
        let Some([kind, vrid, priority, ..]) = ip.get(usize::from(ip[0] & 15) * 4..) else { return };
        // An advertisement, the only type.
        if kind & 15 == 1 {
            let from = Ipv4Addr::new(ip[12], ip[13], ip[14], ip[15]);
            let to = Ipv4Addr::new(ip[16], ip[17], ip[18], ip[19]);
            let advert = Advert { from, to, version: kind >> 4, vrid: *vrid };
            self.has_resigned |= *priority == 0;
            if !self.adverts.contains(&advert) {
                self.adverts.push(advert);
            }
        }
    }
}

/// The pause between ARP probes, and their number (RFC 5227, section 1.1).
const PAUSE: Duration = Duration::from_secs(1);
const QUESTIONS: u32 = 3;

/// Asks who holds `addresses` by ARP probes, which change no machine's tables, and listens for a second after
/// the last of them. In that time a VRRP group at its usual pace has sent three advertisements.
pub fn ask(interface: &str, addresses: &[Ipv4Addr]) -> io::Result<Heard> {
    let (link, mut heard) = (Link::open(interface)?, Heard::default());
    for _ in 0..QUESTIONS {
        link.ask(addresses, PAUSE, &mut heard)?;
    }
    Ok(heard)
}

/// A socket that receives the ARP and VRRP frames of one interface.
pub struct Link {
    socket: OwnedFd,
    pub mac: MacAddress,
}

impl Link {
    fn open(interface: &str) -> io::Result<Self> {
        let index = nix::net::if_::if_nametoindex(interface)?;
        let socket =
            socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::EthAll)?;
        keep_arp_and_vrrp(&socket)?;
        bind(&socket, index)?;
        // Only a VRRP router that uses multicast has joined the group 224.0.0.18.
        receive_all_multicast(&socket, index)?;
        Ok(Self { socket, mac: MacAddress(mac_of(interface)?) })
    }

    /// Opens the interface that has this address.
    pub fn at(address: Ipv4Addr) -> io::Result<Self> {
        let missing = || io::Error::other(format!("no interface has the address {address}"));
        Self::open(&interface_with(address)?.ok_or_else(missing)?)
    }

    /// Sends one probe for each address, and listens for `duration`.
    pub fn ask(&self, addresses: &[Ipv4Addr], duration: Duration, heard: &mut Heard) -> io::Result<()> {
        for address in addresses {
            nix::unistd::write(&self.socket, &probe(self.mac.0, *address))?;
        }
        listen(&self.socket, Instant::now() + duration, &mut |frame| heard.hear(frame))
    }

    /// Whether another host answers a probe for `address`, which this interface has too.
    ///
    /// A switch would return the answer of a host with the same MAC address to that host. A second probe therefore asks
    /// for a broadcast answer.
    pub fn is_held_elsewhere(&self, address: Ipv4Addr) -> io::Result<bool> {
        const ANSWER_TIME: Duration = Duration::from_millis(150);
        let senders = [self.mac.0, [0xff; 6]];
        for sender in senders {
            let mut frame = probe(self.mac.0, address);
            frame[22..28].copy_from_slice(&sender);
            nix::unistd::write(&self.socket, &frame)?;
        }
        let mut is_held = false;
        listen(&self.socket, Instant::now() + ANSWER_TIME, &mut |frame| {
            // This host's own replies are captured too, but they go to other hosts.
            is_held |= frame.len() >= 42
                && frame[12..22] == [0x08, 0x06, 0, 1, 8, 0, 6, 4, 0, 2]
                && frame[28..32] == address.octets()
                && senders.iter().any(|it| frame[32..38] == *it)
                && frame[38..42] == [0; 4];
        })?;
        Ok(is_held)
    }

    /// Tells the neighbours that the host `owner` has `address` (RFC 5227, section 2.3).
    pub fn announce(&self, address: Ipv4Addr, owner: MacAddress) -> io::Result<()> {
        let mut frame = probe(self.mac.0, address);
        frame[22..28].copy_from_slice(&owner.0);
        frame[28..32].copy_from_slice(&address.octets());
        Ok(nix::unistd::write(&self.socket, &frame).map(drop)?)
    }
}

/// A question that is asked while something else is done.
pub struct Question {
    interface: String,
    addresses: Vec<Ipv4Addr>,
    begun: Instant,
    answer: JoinHandle<io::Result<Heard>>,
}

impl Question {
    pub fn ask(interface: &str, addresses: Vec<Ipv4Addr>) -> Self {
        let asked = (interface.to_owned(), addresses.clone());
        Self {
            interface: interface.to_owned(),
            addresses,
            begun: Instant::now(),
            answer: std::thread::spawn(move || ask(&asked.0, &asked.1)),
        }
    }

    /// Whether the question is about these addresses, and recent enough for its answer to count.
    pub fn is(&self, interface: &str, addresses: &[Ipv4Addr]) -> bool {
        const FRESH: Duration = Duration::from_secs(15);
        self.interface == interface && self.addresses == addresses && self.begun.elapsed() < FRESH
    }

    pub fn answer(self) -> io::Result<Heard> {
        self.answer
            .join()
            .unwrap_or_else(|_| Err(io::Error::other("the ARP and VRRP listener thread panicked")))
    }
}

fn listen(socket: &OwnedFd, until: Instant, hear: &mut dyn FnMut(&[u8])) -> io::Result<()> {
    let mut frame = [0; 2048];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        let timeout = PollTimeout::try_from(left + Duration::from_millis(1)).unwrap_or(PollTimeout::ZERO);
        if poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], timeout)? > 0 {
            let length = recv(socket.as_raw_fd(), &mut frame, MsgFlags::MSG_DONTWAIT)?;
            hear(&frame[..length]);
        }
    }
}

/// An ARP probe: a request without a sender's address (RFC 5227, section 2.1.1).
fn probe(mac: [u8; 6], address: Ipv4Addr) -> Vec<u8> {
    let mut frame = vec![0xff; 6];
    frame.extend(mac);
    frame.extend([0x08, 0x06, 0, 1, 8, 0, 6, 4, 0, 1]);
    frame.extend(mac);
    frame.extend([0; 4]);
    frame.extend([0; 6]);
    frame.extend(address.octets());
    frame
}

fn mac_of(interface: &str) -> io::Result<[u8; 6]> {
    nix::ifaddrs::getifaddrs()?
        .filter(|entry| entry.interface_name == interface)
        .find_map(|entry| entry.address?.as_link_addr()?.addr())
        .ok_or_else(|| io::Error::other(format!("{interface} has no MAC address")))
}

/// Returns the name of the network interface that has this address.
pub fn interface_with(address: Ipv4Addr) -> io::Result<Option<String>> {
    let found = nix::ifaddrs::getifaddrs()?
        .find(|it| it.address.and_then(|it| Some(it.as_sockaddr_in()?.ip())) == Some(address));
    Ok(found.map(|it| it.interface_name))
}

fn bind(socket: &OwnedFd, index: u32) -> io::Result<()> {
    // SAFETY: all zeroes is a valid sockaddr_ll; nix makes none for an interface's index.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = libc::AF_PACKET as u16;
    address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
    address.sll_ifindex = index as i32;
    let length = size_of_val(&address) as libc::socklen_t;
    // SAFETY: the pointer is to a sockaddr_ll of that length, which outlives the call.
    let result = unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), length) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn receive_all_multicast(socket: &OwnedFd, index: u32) -> io::Result<()> {
    let request = libc::packet_mreq {
        mr_ifindex: index as i32,
        mr_type: libc::PACKET_MR_ALLMULTI as u16,
        mr_alen: 0,
        mr_address: [0; 8],
    };
    set_option(socket, libc::SOL_PACKET, libc::PACKET_ADD_MEMBERSHIP, &request)
}

/// Attaches the filter `arp or ip proto 112`, so that the kernel does not copy all traffic to this process.
fn keep_arp_and_vrrp(socket: &OwnedFd) -> io::Result<()> {
    use libc::{BPF_ABS, BPF_B, BPF_H, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET};
    let mut filter = [
        (BPF_LD | BPF_H | BPF_ABS, 0, 0, 12),
        (BPF_JMP | BPF_JEQ, 3, 0, 0x0806),
        (BPF_JMP | BPF_JEQ, 0, 3, 0x0800),
        (BPF_LD | BPF_B | BPF_ABS, 0, 0, 23),
        (BPF_JMP | BPF_JEQ, 0, 1, 112),
        (BPF_RET, 0, 0, u32::MAX),
        (BPF_RET, 0, 0, 0),
    ]
    .map(|(code, jt, jf, k)| libc::sock_filter { code: code as u16, jt, jf, k });
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
    set_option(socket, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, &program)
}

fn set_option<T>(socket: &OwnedFd, level: i32, name: i32, value: &T) -> io::Result<()> {
    let length = size_of_val(value) as libc::socklen_t;
    // SAFETY: the pointer is to a value of that length, which outlives the call.
    let result = unsafe {
        libc::setsockopt(socket.as_raw_fd(), level, name, std::ptr::from_ref(value).cast(), length)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAC: [u8; 6] = [0x52, 0x54, 0, 1, 2, 3];

    fn heard(frame: &[u8]) -> Heard {
        let mut heard = Heard::default();
        heard.hear(frame);
        heard.hear(frame);
        // A frame that is cut short anywhere is no reason to fall over.
        for length in 0..frame.len() {
            Heard::default().hear(&frame[..length]);
        }
        heard
    }

    #[test]
    fn a_probe_claims_nothing_and_a_reply_does() {
        let vip = Ipv4Addr::new(10, 0, 0, 10);
        let mut frame = probe(MAC, vip);
        assert_eq!(frame.len(), 42);
        assert_eq!(heard(&frame), Heard::default());
        frame[21] = 2;
        frame[28..32].copy_from_slice(&vip.octets());
        assert_eq!(heard(&frame).owners, [(vip, MacAddress(MAC))]);
    }

    #[test]
    fn adverts_of_both_versions_are_told() {
        for version in [2, 3] {
            let mut frame = vec![0; 12];
            frame.extend([
                0x08, 0x00, 0x45, 0, 0, 40, 0, 0, 0, 0, 255, 112, 0, 0, 10, 0, 0, 66, 224, 0, 0, 18,
            ]);
            frame.extend([version << 4 | 1, 66, 100, 1, 0, 1, 0, 0]);
            let (from, to) = (Ipv4Addr::new(10, 0, 0, 66), Ipv4Addr::new(224, 0, 0, 18));
            let advert = Advert { from, to, version, vrid: 66 };
            assert_eq!(heard(&frame).adverts, [advert]);
        }
    }
}
