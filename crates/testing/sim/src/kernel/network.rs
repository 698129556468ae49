//! A TCP network. Each direction of a connection is ordered, and there is no order between connections.
//!
//! Packet loss appears as delay. A blocked path retains its packets, and delivers them once it is open again. A sender
//! waits while its peer has not read a window of bytes. There are no keepalives.

use super::HostId;
use crate::draw::between;
use base::random::Random;
use nix::errno::Errno;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::Range;
use std::time::Duration;

/// The ID of a socket. It is never reused.
pub(crate) type SocketId = u64;
/// Alters the bytes that one host sends to another.
pub(crate) type Filter = fn(Vec<u8>) -> Vec<u8>;

/// The address of host 0. The last two digits of an address are the number of its host.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 100);
/// The lowest port of an outgoing connection, and the number of such ports.
const EPHEMERAL_PORTS: u64 = 32_768;
/// The interval at which a packet on a blocked path is sent again.
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// The shortest time that a packet takes.
const DELAY_US_MIN: u64 = 20;

/// The sockets of all hosts, and the packets between them.
#[derive(Debug)]
pub(crate) struct Network {
    /// The paths that deliver nothing, from one host to another. Overlapping faults repeat a path.
    pub(crate) blocked: Vec<(HostId, HostId)>,
    /// The longest delay that each host adds to a packet.
    pub(crate) latencies: Vec<Duration>,
    /// The number of bytes that a socket may send before its peer reads them.
    pub(crate) window: usize,
    /// The filter of the bytes that processes send.
    pub(crate) filter: Filter,
    /// The hosts that receive their bytes without the filter.
    pub(crate) unfiltered: Range<HostId>,
    /// The bytes that were sent since the caller last took them.
    pub(crate) captured: Vec<Capture>,
    sockets: BTreeMap<SocketId, Socket>,
    /// The packets that are on their way, by sender. They outlive its socket.
    flows: BTreeMap<SocketId, Flow>,
    last_id: SocketId,
    departures: Vec<(SocketId, Duration)>,
    changed_hosts: BTreeSet<HostId>,
    random: Random,
}

/// The bytes of one send.
#[derive(Debug)]
pub(crate) struct Capture {
    /// The sender and the receiver.
    pub(crate) path: (HostId, HostId),
    /// The port of the receiver.
    pub(crate) port: u16,
    pub(crate) bytes: Vec<u8>,
}

/// One end of a connection, or a listener.
#[derive(Debug)]
pub(crate) struct Socket {
    pub(super) local: SocketAddrV4,
    pub(super) remote: SocketAddrV4,
    pub(super) state: State,
    pub(super) error: Option<Errno>,
    pub(super) receive_timeout: Option<Duration>,
    pub(super) send_timeout: Option<Duration>,
    host: HostId,
    input: VecDeque<u8>,
    is_input_closed: bool,
    is_output_closed: bool,
}

/// The state of a socket.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum State {
    New,
    /// The connections that were not accepted yet.
    Listening(VecDeque<SocketId>),
    /// A UDP socket, which can only find the local address of a route.
    Datagram,
    Connecting,
    /// The socket and host of the peer.
    Connected(SocketId, HostId),
    Reset,
}

#[derive(Debug)]
struct Flow {
    path: (HostId, HostId),
    packets: VecDeque<Packet>,
    bytes: usize,
}

#[derive(Debug)]
enum Packet {
    Open { from: SocketAddrV4, to: SocketAddrV4 },
    Accepted(SocketId),
    Data(SocketId, Vec<u8>),
    End(SocketId),
    Reset(SocketId),
}

/// Returns the IP address of a host.
pub(crate) fn address_of(host: HostId) -> Ipv4Addr {
    Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + host as u32)
}

/// Returns the host that would have an IP address.
pub(crate) fn host_of(address: Ipv4Addr) -> HostId {
    address.to_bits().wrapping_sub(FIRST_ADDRESS.to_bits()) as usize
}

impl Network {
    pub(super) fn new(hosts: usize, random: Random) -> Network {
        Network {
            blocked: Vec::new(),
            latencies: vec![Duration::ZERO; hosts],
            window: usize::MAX,
            filter: |bytes| bytes,
            unfiltered: 0..0,
            captured: Vec::new(),
            sockets: BTreeMap::new(),
            flows: BTreeMap::new(),
            last_id: 0,
            departures: Vec::new(),
            changed_hosts: BTreeSet::new(),
            random,
        }
    }

    /// Creates a socket.
    pub(crate) fn open(&mut self, host: HostId) -> SocketId {
        let unspecified = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
        let socket = Socket {
            local: unspecified,
            remote: unspecified,
            state: State::New,
            error: None,
            receive_timeout: None,
            send_timeout: None,
            host,
            input: VecDeque::new(),
            is_input_closed: false,
            is_output_closed: false,
        };
        self.last_id += 1;
        self.sockets.insert(self.last_id, socket);
        self.last_id
    }

    /// Creates two connected sockets.
    pub(super) fn open_pair(&mut self, host: HostId) -> [SocketId; 2] {
        let [first, second] = [self.open(host), self.open(host)];
        self.socket(first).state = State::Connected(second, host);
        self.socket(second).state = State::Connected(first, host);
        [first, second]
    }

    pub(super) fn socket(&mut self, id: SocketId) -> &mut Socket {
        self.sockets.get_mut(&id).expect("a socket exists until its owner closes it")
    }

    /// Starts to connect.
    pub(crate) fn connect(&mut self, id: SocketId, to: SocketAddrV4) -> nix::Result<()> {
        let host = self.socket(id).host;
        let (ip, target) = if to.ip().is_loopback() {
            (Ipv4Addr::LOCALHOST, host)
        } else {
            (address_of(host), host_of(*to.ip()))
        };
        if target >= self.latencies.len() {
            return Err(Errno::ENETUNREACH);
        }
        let from = SocketAddrV4::new(ip, (EPHEMERAL_PORTS + id % EPHEMERAL_PORTS) as u16);
        let socket = self.socket(id);
        (socket.local, socket.remote, socket.state) = (from, to, State::Connecting);
        self.transmit(id, host, target, Packet::Open { from, to });
        Ok(())
    }

    /// Sends as many of the bytes as the window allows, and returns their number.
    pub(crate) fn send(
        &mut self,
        id: SocketId,
        bytes: &[u8],
        filter: Filter,
    ) -> nix::Result<usize> {
        let len = self.room(id).min(bytes.len());
        let socket = self.socket(id);
        match socket.state {
            State::Connected(..) if socket.is_output_closed => Err(Errno::EPIPE),
            State::Connected(peer, target) if len > 0 || bytes.is_empty() => {
                let path = (socket.host, target);
                let port = socket.remote.port();
                self.captured.push(Capture { path, port, bytes: bytes[..len].to_vec() });
                let sent = bytes[..len].to_vec();
                let sent = if self.unfiltered.contains(&target) { sent } else { filter(sent) };
                self.transmit(id, path.0, target, Packet::Data(peer, sent));
                Ok(len)
            }
            State::Connected(..) | State::Connecting => Err(Errno::EAGAIN),
            _ => Err(socket.error.take().unwrap_or(Errno::EPIPE)),
        }
    }

    /// Returns up to `len` received bytes without consuming them, or none at the end of the stream.
    pub(super) fn peek(&mut self, id: SocketId, len: usize) -> nix::Result<Vec<u8>> {
        let socket = self.socket(id);
        if socket.input.is_empty() {
            let error = socket.error.take().or((!socket.is_input_closed).then_some(Errno::EAGAIN));
            return error.map_or(Ok(Vec::new()), Err);
        }
        let input = socket.input.make_contiguous();
        Ok(input[..len.min(input.len())].to_vec())
    }

    /// Like [`Network::peek`], but consumes the bytes.
    pub(crate) fn receive(&mut self, id: SocketId, len: usize) -> nix::Result<Vec<u8>> {
        let bytes = self.peek(id, len)?;
        if let State::Connected(peer, host) = self.socket(id).state
            && self.room(peer) == 0
        {
            self.changed_hosts.insert(host);
        }
        self.socket(id).input.drain(..bytes.len());
        Ok(bytes)
    }

    /// Closes the directions of a connection that `how` names, as in `shutdown(2)`.
    pub(super) fn shut_down(&mut self, id: SocketId, how: i32) {
        let socket = self.socket(id);
        let host = socket.host;
        socket.is_input_closed |= how != libc::SHUT_WR;
        if let State::Connected(peer, target) = socket.state
            && how != libc::SHUT_RD
        {
            socket.is_output_closed = true;
            self.transmit(id, host, target, Packet::End(peer));
        }
        self.changed_hosts.insert(host);
    }

    /// Closes a socket. Unread input resets the connection, as in Linux.
    pub(crate) fn close(&mut self, id: SocketId) {
        let Some(socket) = self.sockets.remove(&id) else { return };
        match socket.state {
            State::Listening(waiting) => waiting.into_iter().for_each(|one| self.close(one)),
            State::Connecting => drop(self.flows.remove(&id)),
            State::Connected(peer, target) => {
                let packet =
                    if socket.input.is_empty() { Packet::End(peer) } else { Packet::Reset(peer) };
                self.transmit(id, socket.host, target, packet);
            }
            State::New | State::Datagram | State::Reset => {}
        }
    }

    /// Returns the `POLL` events that apply to a socket.
    pub(super) fn events(&self, id: SocketId) -> i16 {
        let socket = &self.sockets[&id];
        let has_caller = matches!(&socket.state, State::Listening(waiting) if !waiting.is_empty());
        let conditions = [
            (libc::POLLIN, has_caller || !socket.input.is_empty()),
            (libc::POLLIN | libc::POLLRDHUP, socket.is_input_closed),
            (libc::POLLOUT, socket.is_output_closed || self.room(id) > 0),
            (libc::POLLHUP, socket.is_input_closed && socket.is_output_closed),
            (libc::POLLERR, socket.error.is_some()),
        ];
        conditions.iter().filter(|(_, holds)| *holds).fold(0, |all, (event, _)| all | event)
    }

    /// Resets the connections between a host and all others, like a firewall that has lost its state.
    pub(crate) fn reset_connections(&mut self, host: HostId) {
        let crosses = |socket: &Socket| matches!(socket.state, State::Connected(_, target) if (target == host) != (socket.host == host));
        for socket in self.sockets.values_mut().filter(|socket| crosses(socket)) {
            socket.reset();
            self.changed_hosts.insert(socket.host);
        }
    }

    pub(super) fn drop_packets_from(&mut self, host: HostId) {
        self.flows.retain(|_, flow| flow.path.0 != host);
    }

    /// Returns the senders of new packets, each with the time after which to call [`Network::deliver`].
    pub(super) fn take_departures(&mut self) -> Vec<(SocketId, Duration)> {
        std::mem::take(&mut self.departures)
    }

    /// Returns the hosts on which a socket may have become ready.
    pub(super) fn take_changed_hosts(&mut self) -> BTreeSet<HostId> {
        std::mem::take(&mut self.changed_hosts)
    }

    /// Delivers the oldest packet of a sender, unless it was dropped.
    pub(super) fn deliver(&mut self, sender: SocketId) {
        let Some(flow) = self.flows.get_mut(&sender) else { return };
        let (source, target) = flow.path;
        if self.blocked.contains(&flow.path) {
            return self.departures.push((sender, RETRANSMISSION));
        }
        let packet = flow.packets.pop_front().expect("an empty flow is removed");
        flow.bytes -= packet.len();
        if flow.packets.is_empty() {
            self.flows.remove(&sender);
        }
        self.changed_hosts.insert(target);
        let is_reset = matches!(packet, Packet::Reset(_));
        if self.arrive(sender, source, target, packet).is_none() && !is_reset {
            // The reset follows what the closed peer has sent.
            let closed = match self.sockets.get(&sender).map(|socket| &socket.state) {
                Some(&State::Connected(peer, _)) => peer,
                _ => !sender,
            };
            self.transmit(closed, target, source, Packet::Reset(sender));
        }
    }

    /// Applies a packet. Returns `None` if no socket takes it.
    fn arrive(
        &mut self,
        sender: SocketId,
        source: HostId,
        target: HostId,
        packet: Packet,
    ) -> Option<()> {
        match packet {
            Packet::Open { from, to } => {
                let mut bound = self
                    .sockets
                    .values_mut()
                    .filter(|one| one.host == target && one.local.port() == to.port());
                let waiting = bound.find_map(|one| match &mut one.state {
                    State::Listening(waiting) => Some(waiting),
                    _ => None,
                })?;
                waiting.push_back(self.last_id + 1);
                let id = self.open(target);
                let socket = self.socket(id);
                (socket.local, socket.remote, socket.state) =
                    (to, from, State::Connected(sender, source));
                self.transmit(id, target, source, Packet::Accepted(sender));
            }
            Packet::Accepted(id) => self.receiver(id)?.state = State::Connected(sender, source),
            Packet::Data(id, bytes) => self.receiver(id)?.input.extend(bytes),
            Packet::End(id) => self.receiver(id)?.is_input_closed = true,
            Packet::Reset(id) => self.receiver(id)?.reset(),
        }
        Some(())
    }

    fn receiver(&mut self, id: SocketId) -> Option<&mut Socket> {
        self.sockets.get_mut(&id).filter(|socket| socket.state != State::Reset)
    }

    /// Returns the number of bytes that a socket can send now.
    fn room(&self, id: SocketId) -> usize {
        let Some(Socket { state: State::Connected(peer, _), .. }) = self.sockets.get(&id) else {
            return 0;
        };
        let unread = self.sockets.get(peer).map_or(0, |peer| peer.input.len());
        self.window.saturating_sub(unread + self.flows.get(&id).map_or(0, |flow| flow.bytes))
    }

    fn transmit(&mut self, sender: SocketId, source: HostId, target: HostId, packet: Packet) {
        let path = (source, target);
        let flow =
            self.flows.entry(sender).or_insert(Flow { path, packets: VecDeque::new(), bytes: 0 });
        flow.bytes += packet.len();
        flow.packets.push_back(packet);
        let latency = if source == target {
            Duration::ZERO
        } else {
            self.latencies[source] + self.latencies[target]
        };
        let delay_us = DELAY_US_MIN + between(&mut self.random, 0, latency.as_micros() as u64);
        self.departures.push((sender, Duration::from_micros(delay_us)));
    }
}

impl Socket {
    fn reset(&mut self) {
        let was_connecting = self.state == State::Connecting;
        self.error = Some(if was_connecting { Errno::ECONNREFUSED } else { Errno::ECONNRESET });
        (self.state, self.is_input_closed, self.is_output_closed) = (State::Reset, true, true);
    }
}

impl Packet {
    fn len(&self) -> usize {
        if let Packet::Data(_, bytes) = self { bytes.len() } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::convert::identity;

    /// Delivers what is on its way, and the responses to it.
    fn flush(network: &mut Network) {
        for _ in 0..2 {
            for (sender, _) in network.take_departures() {
                network.deliver(sender);
            }
        }
    }

    /// Connects from host 0 to a port of host 1, which listens on port 1. Returns the sockets of both.
    fn connect(port: u16) -> (Network, SocketId, SocketId) {
        let mut network = Network::new(2, Random::from_seed(1));
        let listener = network.open(1);
        let client = network.open(0);
        network.socket(listener).local.set_port(1);
        network.socket(listener).state = State::Listening(VecDeque::new());
        network.connect(client, SocketAddrV4::new(address_of(1), port)).unwrap();
        flush(&mut network);
        (network, client, client + 1)
    }

    #[test]
    fn a_port_without_a_listener_refuses() {
        let (mut network, client, _) = connect(2);
        assert_eq!(network.receive(client, 9), Err(Errno::ECONNREFUSED));
    }

    #[test]
    fn a_blocked_path_fills_the_window_and_loses_nothing() {
        let (mut network, client, server) = connect(1);
        (network.window, network.blocked) = (3, vec![(0, 1)]);
        let sent = [b"ab", b"cd", b"ef"].map(|bytes| network.send(client, bytes, identity));
        assert_eq!(sent, [Ok(2), Ok(1), Err(Errno::EAGAIN)]);
        network.close(client);
        flush(&mut network);
        assert_eq!(network.receive(server, 9), Err(Errno::EAGAIN));
        network.blocked.clear();
        flush(&mut network);
        assert_eq!(network.receive(server, 9).unwrap(), b"abc");
        assert_eq!(network.receive(server, 9).unwrap(), b"");
    }

    #[test]
    fn a_power_cut_is_noticed_only_by_sending() {
        let (mut network, client, server) = connect(1);
        network.close(server);
        network.drop_packets_from(1);
        flush(&mut network);
        assert_eq!(network.receive(client, 9), Err(Errno::EAGAIN));
        network.send(client, b"a", identity).unwrap();
        flush(&mut network);
        assert_eq!(network.receive(client, 9), Err(Errno::ECONNRESET));
    }
}
