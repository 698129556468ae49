//! Fetches status reports directly from the agents, because the API server's view of a pod can be stale or wrong.

use crate::facts::AGENT_PORT;
use serde::de::DeserializeOwned;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The timeout for fetching a report.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum response size, which exceeds that of any valid report.
const RESPONSE_BYTES_MAX: u64 = 256 * 1024;

/// Fetches the report of the pod at `address`. Returns `None` if the pod does not respond.
pub async fn report<R: DeserializeOwned>(address: &str) -> Option<R> {
    if address.is_empty() {
        return None;
    }
    let response = timeout(TIMEOUT, get(address, AGENT_PORT, "/status")).await.ok()?.ok()?;
    read(&response)
}

async fn get(address: &str, port: u16, path: &str) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect((address, port)).await?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await?;
    Ok(response)
}

/// Parses the report in an HTTP response. A pod that is not ready returns an error status but still includes its
/// report.
fn read<R: DeserializeOwned>(response: &[u8]) -> Option<R> {
    let text = std::str::from_utf8(response).ok()?;
    let (head, body) = text.split_once("\r\n\r\n")?;
    head.starts_with("HTTP/1.").then(|| serde_json::from_str(body.trim()).ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{Report, Role};

    #[test]
    fn report_is_parsed_from_the_response_body() {
        let report = Report { role: Role::Primary, epoch: 3, ..Report::default() };
        let body = serde_json::to_string(&report).unwrap();
        let response = format!(
            "HTTP/1.0 503 Service Unavailable\r\nContent-Type: application/json\r\n\r\n{body}\n"
        );
        assert_eq!(read(response.as_bytes()), Some(report));
        for foreign in ["", "HTTP/1.0 200 OK", "HTTP/1.0 200 OK\r\n\r\n<html>", "\r\n\r\n{}"] {
            assert_eq!(read::<Report>(foreign.as_bytes()), None, "{foreign}");
        }
    }
}
