//! Formats one line of `CLIENT LIST`, with the fields and order of Redis.

use crate::connections::client::{Class, ClientFlag, ClientInfo};
use crate::connections::tracking::flag;
use std::fmt::Write;
use std::sync::atomic::Ordering;

/// The size of the fixed reply buffer in Redis. Output within it does not count toward output buffer limits.
pub const REPLY_BUFFER_BYTES: usize = 16 << 10;

/// Appends the line for `client`, whose last command was `command`, without a line terminator.
pub fn describe(client: &ClientInfo, command: Option<&str>, out: &mut Vec<u8>) {
    let now = base::clock::monotonic();
    let seconds = |since: u64| now.0.saturating_sub(since) / 1000;
    let (name, library, version) = {
        let names = client.names.lock();
        (names.name.clone(), names.library.clone(), names.library_version.clone())
    };
    let size = |counter: &std::sync::atomic::AtomicUsize| counter.load(Ordering::Relaxed);
    let query = size(&client.query_buffer);
    let free = size(&client.query_buffer_free);
    let queued = size(&client.queued_bytes);
    let output = size(&client.output_bytes);
    let multi = match client.queued.load(Ordering::Relaxed) {
        u32::MAX => -1,
        count => i64::from(count),
    };
    let command = command.unwrap_or("NULL");
    let user = String::from_utf8_lossy(&client.login.name()).into_owned();
    // Split the output as Redis does, into the fixed buffer and the reply list.
    let held = output.min(REPLY_BUFFER_BYTES);
    let more = output.saturating_sub(REPLY_BUFFER_BYTES);
    let listed = size(&client.output_room);
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = write!(
        text,
        " age={} idle={} flags={} db={} sub={} psub={} ssub={} multi={multi} watch={} qbuf={query} \
         qbuf-free={free} argv-mem=0 multi-mem={queued} rbs={listed} rbp={listed} obl={held} \
         oll={} omem={more} omem-shared=0 omem-unshared={more} tot-mem={} \
         events=r cmd={command} user={user} redir={} resp={}",
        seconds(client.created.0),
        seconds(client.last_interaction().0),
        flags(client),
        client.db(),
        client.channels.load(Ordering::Relaxed),
        client.patterns.load(Ordering::Relaxed),
        client.shard_channels.load(Ordering::Relaxed),
        client.watching(),
        more.div_ceil(REPLY_BUFFER_BYTES),
        size(&client.memory).max(query + free + queued + output),
        redirect(client),
        if client.has(ClientFlag::Resp3) { 3 } else { 2 },
    );
    let id = client.id;
    let fd = client.fd;
    let address = &client.address;
    let local = &client.local_address;
    out.extend_from_slice(format!("id={id} addr={address} laddr={local} fd={fd} name=").as_bytes());
    out.extend_from_slice(&name);
    out.extend_from_slice(text.as_bytes());
    out.extend_from_slice(b" lib-name=");
    out.extend_from_slice(&library);
    out.extend_from_slice(b" lib-ver=");
    out.extend_from_slice(&version);
    let commands = client.commands.get();
    let reads = client.reads.get();
    let tail = format!(
        " io-thread={} tot-net-in={} tot-net-out={} tot-cmds={commands} read-events={reads} \
         avg-pipeline-len-sum={commands} avg-pipeline-len-cnt={reads}",
        client.loop_index(),
        client.total_in.load(Ordering::Relaxed),
        client.total_out.load(Ordering::Relaxed),
    );
    out.extend_from_slice(tail.as_bytes());
}

/// Returns the recipient of invalidation messages: -1 without tracking, 0 for the connection itself.
fn redirect(client: &ClientInfo) -> i64 {
    let to = client.redirect();
    if client.tracks(flag::ON) { i64::try_from(to).unwrap_or(i64::MAX) } else { -1 }
}

/// Returns the value of `flags=`.
pub fn flags(client: &ClientInfo) -> String {
    let class = client.class();
    let rows = [
        (client.has(ClientFlag::Monitor), 'O'),
        (class == Class::Replica, 'S'),
        (class == Class::Primary, 'M'),
        (client.subscribes(), 'P'),
        (client.queued.load(Ordering::Relaxed) != u32::MAX, 'x'),
        (client.is_blocked(), 'b'),
        (client.tracks(flag::ON), 't'),
        (client.tracks(flag::BROKEN), 'R'),
        (client.tracks(flag::BCAST), 'B'),
        (client.is_closing(), 'c'),
        (client.unix_socket, 'U'),
        (client.has(ClientFlag::ReadsReplicas), 'r'),
        (client.has(ClientFlag::NoEvict), 'e'),
        (client.has(ClientFlag::NoTouch), 'T'),
        (client.has(ClientFlag::ImportSource), 'I'),
    ];
    let letters: String = rows.iter().filter(|(set, _)| *set).map(|(_, letter)| *letter).collect();
    if letters.is_empty() { "N".to_owned() } else { letters }
}
