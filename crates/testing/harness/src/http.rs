//! A minimal HTTP client for the processes that a task has started. It sends one request without a body.

use crate::failure::{Failure, Outcome};
use base::HostPort;
use client::{Address, Client, ClientError};
use std::time::Duration;

/// The response timeout.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a response.
const BYTES_MAX: usize = 1 << 24;

/// Sends a `request` such as `GET /status`, and returns the status code and the body.
///
/// # Errors
/// Returns an error if the request fails or the response is malformed.
pub fn query(host: &str, port: u16, request: &str) -> Outcome<(u16, String)> {
    let mut client = Client::connect(&Address::Tcp(HostPort::new(host, port)), REPLY_TIMEOUT)?;
    // With HTTP/1.0, the server closes the connection after the response.
    let request = format!("{request} HTTP/1.0\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n");
    client.send_raw(request.as_bytes())?;
    let mut answer = Vec::new();
    while !is_complete(&answer) && answer.len() < BYTES_MAX {
        match client.receive_raw(BYTES_MAX) {
            Ok(bytes) => answer.extend_from_slice(&bytes),
            Err(ClientError::Closed) => break,
            Err(error) => return Err(error.into()),
        }
    }
    let answer = String::from_utf8_lossy(&answer);
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.ok_or_else(|| {
        Failure::new(format!("invalid HTTP response from {host}:{port}: {head:?}"))
    })?;
    Ok((status, body.to_owned()))
}

/// Returns whether a response with `Content-Length` is complete. `SeaweedFS` does not always close the connection.
fn is_complete(answer: &[u8]) -> bool {
    let Some(end) = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n") else { return false };
    let head = String::from_utf8_lossy(&answer[..end]).to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length:"));
    length
        .and_then(|length| length.trim().parse().ok())
        .is_some_and(|length: usize| answer.len() >= end + 4 + length)
}
