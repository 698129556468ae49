//! IPv4 TCP sockets, socket pairs and pipes.

use super::{Answer, Call, Interruption, Object, Wait, done};
use crate::kernel::network::{Socket, SocketId, State, address_of};
use nix::errno::Errno;
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

impl Call<'_> {
    pub(super) fn socket_call(&mut self, number: i64, arguments: [u64; 6]) -> Answer {
        match (number, arguments) {
            (libc::SYS_socket, [family, flags, ..]) if family as i32 == libc::AF_INET => {
                let socket = self.kernel.network.open(self.process.host);
                if flags as i32 & libc::SOCK_DGRAM != 0 {
                    self.kernel.network.socket(socket).state = State::Datagram;
                }
                return Ok(self.install(Object::Socket(socket), flags));
            }
            (libc::SYS_socket, _) => return Err(Errno::EAFNOSUPPORT.into()),
            (libc::SYS_socketpair, [_, flags, _, out, ..])
            | (libc::SYS_pipe2, [out, flags, ..]) => {
                let pair = self.kernel.network.open_pair(self.process.host);
                let [first, second] =
                    pair.map(|socket| self.install(Object::Socket(socket), flags));
                self.tracee.write_words(out, [first | second << 32])?;
            }
            (libc::SYS_bind, [descriptor, address, ..]) => {
                let address = self.read_address(address)?;
                if ![Ipv4Addr::UNSPECIFIED, Ipv4Addr::LOCALHOST, address_of(self.process.host)]
                    .contains(address.ip())
                {
                    return Err(Errno::EADDRNOTAVAIL.into());
                }
                self.socket(descriptor)?.local = address;
            }
            (libc::SYS_listen, [descriptor, ..]) => {
                if self.socket(descriptor)?.state == State::New {
                    self.socket(descriptor)?.state = State::Listening(VecDeque::new());
                }
            }
            (libc::SYS_accept4, [descriptor, out, len, flags, ..]) => {
                return self.accept(descriptor, out, len, flags);
            }
            (libc::SYS_connect, [descriptor, address, ..]) => {
                return self.connect(descriptor, address);
            }
            (libc::SYS_shutdown, [descriptor, how, ..]) => {
                let (socket, _) = self.socket_id(descriptor)?;
                self.kernel.network.shut_down(socket, how as i32);
            }
            (libc::SYS_getsockname, [descriptor, out, len, ..]) => {
                let address = self.socket(descriptor)?.local;
                self.write_address(address, out, len)?;
            }
            (libc::SYS_getpeername, [descriptor, out, len, ..]) => {
                let &mut Socket { state: State::Connected(..), remote, .. } =
                    self.socket(descriptor)?
                else {
                    return Err(Errno::ENOTCONN.into());
                };
                self.write_address(remote, out, len)?;
            }
            (libc::SYS_setsockopt, [descriptor, level, name, value, ..]) => {
                self.set_option(descriptor, level as i32, name as i32, value)?;
            }
            (libc::SYS_getsockopt, [descriptor, level, name, out, ..])
                if (level as i32, name as i32) == (libc::SOL_SOCKET, libc::SO_ERROR) =>
            {
                let error = self.socket(descriptor)?.error.take().map_or(0, |error| error as i32);
                self.tracee.write(out, &error.to_le_bytes())?;
            }
            _ => return Err(Interruption::Unsupported),
        }
        Ok(0)
    }

    /// Returns the socket of a descriptor, and whether it blocks.
    fn socket_id(&self, descriptor: u64) -> Answer<(SocketId, bool)> {
        let file = self.process.file(descriptor)?;
        let Object::Socket(socket) = file.borrow().object else {
            return Err(Errno::ENOTSOCK.into());
        };
        Ok((socket, file.borrow().flags & libc::O_NONBLOCK == 0))
    }

    fn socket(&mut self, descriptor: u64) -> Answer<&mut Socket> {
        let (socket, _) = self.socket_id(descriptor)?;
        Ok(self.kernel.network.socket(socket))
    }

    fn accept(&mut self, descriptor: u64, out: u64, len: u64, flags: u64) -> Answer {
        let (_, blocks) = self.socket_id(descriptor)?;
        let State::Listening(waiting) = &mut self.socket(descriptor)?.state else {
            return Err(Errno::EINVAL.into());
        };
        let next = waiting.pop_front().ok_or(Errno::EAGAIN);
        let socket = self.block(next, blocks, None)?;
        if out != 0 {
            let remote = self.kernel.network.socket(socket).remote;
            self.write_address(remote, out, len)?;
        }
        Ok(self.install(Object::Socket(socket), flags))
    }

    fn connect(&mut self, descriptor: u64, address: u64) -> Answer {
        let (id, blocks) = self.socket_id(descriptor)?;
        let address = self.read_address(address)?;
        if self.socket(descriptor)?.state == State::New {
            self.kernel.network.connect(id, address)?;
        }
        let own = address_of(self.process.host);
        let socket = self.socket(descriptor)?;
        match socket.state {
            State::Datagram => {
                socket.local.set_ip(own);
                Ok(0)
            }
            State::Connecting if blocks => Err(Interruption::Wait(Wait::Descriptor)),
            State::Connecting => Err(Errno::EINPROGRESS.into()),
            State::Connected(..) => Ok(0),
            _ => Err(socket.error.take().unwrap_or(Errno::ECONNABORTED).into()),
        }
    }

    /// Sets a timeout. The other options only tune a real network.
    fn set_option(&mut self, descriptor: u64, level: i32, name: i32, value: u64) -> Answer<()> {
        let tracee = self.tracee;
        let socket = self.socket(descriptor)?;
        let timeout = match (level, name) {
            (libc::SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_RCVTIMEO_NEW) => {
                &mut socket.receive_timeout
            }
            (libc::SOL_SOCKET, libc::SO_SNDTIMEO | libc::SO_SNDTIMEO_NEW) => {
                &mut socket.send_timeout
            }
            _ => return Ok(()),
        };
        let [seconds, microseconds] = tracee.read_words(value)?;
        *timeout =
            Some(Duration::new(seconds, microseconds as u32 * 1000)).filter(|span| !span.is_zero());
        Ok(())
    }

    /// An address is `family: u16 | port: big-endian u16 | IP: big-endian u32 | 8 zero bytes`.
    fn read_address(&self, address: u64) -> Answer<SocketAddrV4> {
        let [word] = self.tracee.read_words(address)?.map(u64::swap_bytes);
        Ok(SocketAddrV4::new(Ipv4Addr::from_bits(word as u32), (word >> 32) as u16))
    }

    fn write_address(&self, address: SocketAddrV4, out: u64, len: u64) -> Answer {
        let word = u64::from(address.port()) << 32 | u64::from(address.ip().to_bits());
        self.tracee.write_words(out, [word.swap_bytes() | libc::AF_INET as u64, 0])?;
        done(self.tracee.write(len, &16_u32.to_le_bytes()))
    }
}
