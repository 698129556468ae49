//! `poll` and level-triggered `epoll`, whose event flags have the same values.

use super::{Answer, Call, Interruption, Object, Wait};
use nix::errno::Errno;
use std::collections::BTreeMap;
use std::time::Duration;

/// Converts a timeout in milliseconds, which is unlimited if it is negative.
fn milliseconds(timeout: u64) -> Option<Duration> {
    u64::try_from(timeout as i32).ok().map(Duration::from_millis)
}

impl Call<'_> {
    pub(super) fn polling_call(&mut self, number: i64, arguments: [u64; 6]) -> Answer {
        match (number, arguments) {
            (libc::SYS_poll, [entries, count, timeout, ..]) => {
                self.poll(entries, count, milliseconds(timeout))
            }
            (libc::SYS_ppoll, [entries, count, timeout, ..]) => {
                self.poll(entries, count, self.read_span(timeout)?)
            }
            (libc::SYS_epoll_create | libc::SYS_epoll_create1, _) => {
                Ok(self.install(Object::Epoll(BTreeMap::new()), 0))
            }
            (libc::SYS_epoll_ctl, [epoll, operation, descriptor, event, ..]) => {
                self.change_interest(epoll, operation as i32, descriptor as i32, event)
            }
            (libc::SYS_epoll_wait | libc::SYS_epoll_pwait, [epoll, out, capacity, timeout, ..]) => {
                self.epoll(epoll, out, capacity, milliseconds(timeout))
            }
            (libc::SYS_epoll_pwait2, [epoll, out, capacity, timeout, ..]) => {
                self.epoll(epoll, out, capacity, self.read_span(timeout)?)
            }
            _ => Err(Interruption::Unsupported),
        }
    }

    /// Wakes the other threads of the process that wait for a descriptor.
    pub(super) fn wake_pollers(&mut self) {
        self.kernel.wake_all(self.process, |wait| wait == Some(Wait::Descriptor));
    }

    /// Returns the events of a descriptor that are of interest or always reported.
    fn events(&self, descriptor: i32, interest: i16) -> i16 {
        let Ok(file) = self.process.file(descriptor as u64) else { return libc::POLLNVAL };
        let events = match &file.borrow().object {
            Object::Socket(socket) => self.kernel.network.events(*socket),
            Object::Counter(0) => libc::POLLOUT,
            Object::Epoll(interests) if self.ready(interests).is_empty() => 0,
            _ => libc::POLLIN | libc::POLLOUT,
        };
        events & (interest | libc::POLLERR | libc::POLLHUP)
    }

    /// Returns the events and user data of the ready descriptors.
    fn ready(&self, interests: &BTreeMap<i32, (u32, u64)>) -> Vec<(u32, u64)> {
        let all = interests.iter().map(|(&descriptor, &(interest, data))| {
            (self.events(descriptor, interest as i16) as u32, data)
        });
        all.filter(|&(events, _)| events != 0).collect()
    }

    /// An entry is `descriptor: i32 | interest: i16 | events: i16`.
    fn poll(&mut self, address: u64, count: u64, timeout: Option<Duration>) -> Answer {
        let mut entries = self.tracee.read(address, count as usize * 8)?;
        let mut ready = 0;
        for entry in entries.as_chunks_mut().0 {
            let word = u64::from_le_bytes(*entry);
            let events = self.events(word as i32, (word >> 32) as i16);
            entry[6..].copy_from_slice(&events.to_le_bytes());
            ready += u64::from(events != 0);
        }
        if ready == 0 {
            self.wait(Wait::Descriptor, timeout)?;
        }
        self.tracee.write(address, &entries)?;
        Ok(ready)
    }

    /// An event is `flags: u32 | data: u64`, without padding.
    fn change_interest(
        &mut self,
        epoll: u64,
        operation: i32,
        descriptor: i32,
        event: u64,
    ) -> Answer {
        let file = self.process.file(epoll)?;
        let Object::Epoll(interests) = &mut file.borrow_mut().object else {
            return Err(Errno::EINVAL.into());
        };
        match (operation, interests.contains_key(&descriptor)) {
            (libc::EPOLL_CTL_DEL, true) => drop(interests.remove(&descriptor)),
            (libc::EPOLL_CTL_ADD, false) | (libc::EPOLL_CTL_MOD, true) => {
                let flags = self.tracee.read_u32(event)?;
                let [data] = self.tracee.read_words(event + 4)?;
                if flags as i32 & (libc::EPOLLET | libc::EPOLLONESHOT) != 0 {
                    return Err(Interruption::Unsupported);
                }
                interests.insert(descriptor, (flags, data));
                self.wake_pollers();
            }
            (_, true) => return Err(Errno::EEXIST.into()),
            (_, false) => return Err(Errno::ENOENT.into()),
        }
        Ok(0)
    }

    fn epoll(&mut self, epoll: u64, out: u64, capacity: u64, timeout: Option<Duration>) -> Answer {
        let file = self.process.file(epoll)?;
        let Object::Epoll(interests) = &file.borrow().object else {
            return Err(Errno::EINVAL.into());
        };
        let mut ready = self.ready(interests);
        if ready.is_empty() {
            return self.wait(Wait::Descriptor, timeout).map(|()| 0);
        }
        let first = crate::draw::index(&mut self.kernel.random, ready.len());
        ready.rotate_left(first);
        ready.truncate(capacity as usize);
        let bytes = ready
            .iter()
            .flat_map(|(events, data)| events.to_le_bytes().into_iter().chain(data.to_le_bytes()));
        self.tracee.write(out, &bytes.collect::<Vec<_>>())?;
        Ok(ready.len() as u64)
    }
}
