//! The hello message that sentinels publish on `__sentinel__:hello` of every instance:
//!
//! ```text
//! ip,port,runid,current_epoch,master_name,master_ip,master_port,master_config_epoch
//! ```
//!
//! The message has exactly 8 fields, because Redis ignores it otherwise. Additional Redoubt data (group ID, node ID) is
//! in the INFO of the servers.

use crate::setting::text_number;
pub use base::HELLO_CHANNEL;
use base::RunId;
use base::host_port::{HostPort, parse_host, parse_port};

/// The maximum accepted length of a hello message, in bytes.
pub const HELLO_BYTES_MAX: usize = 1_024;

/// A hello message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The address of the sender.
    pub sender: HostPort,
    /// The ID of the sender.
    pub id: RunId,
    /// The sender's current epoch.
    pub current_epoch: u64,
    /// The name of the group.
    pub group: String,
    /// The group's primary in the sender's configuration.
    pub primary: HostPort,
    /// The epoch of the sender's configuration.
    pub config_epoch: u64,
}

impl Hello {
    /// Returns the text to publish.
    pub fn to_text(&self) -> String {
        format!(
            "{},{},{},{},{},{},{},{}",
            self.sender.host,
            self.sender.port,
            self.id,
            self.current_epoch,
            self.group,
            self.primary.host,
            self.primary.port,
            self.config_epoch
        )
    }

    /// Parses a hello message, or returns `None` if it is malformed. `names` allows hostnames.
    pub fn parse(text: &[u8], names: bool) -> Option<Hello> {
        if text.len() > HELLO_BYTES_MAX {
            return None;
        }
        let tokens: Vec<&[u8]> = text.split(|&byte| byte == b',').collect();
        let &[ip, port, id, epoch, group, primary_ip, primary_port, config_epoch] =
            tokens.as_slice()
        else {
            return None;
        };
        Some(Hello {
            sender: HostPort::new(parse_host(ip, names)?, parse_port(port)?),
            id: RunId::parse(id)?,
            current_epoch: text_number(epoch)?,
            group: std::str::from_utf8(group).ok()?.to_owned(),
            primary: HostPort::new(parse_host(primary_ip, names)?, parse_port(primary_port)?),
            config_epoch: text_number(config_epoch)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REDIS_HELLO: &str = "127.0.0.1,7104,6aece6c90e8228a0de7657afdc7a1d93446e15d0,3,mymaster,\
                         127.0.0.1,7101,2";

    #[test]
    fn redis_hello_round_trips() {
        let hello = Hello::parse(REDIS_HELLO.as_bytes(), false).unwrap();
        assert_eq!((hello.current_epoch, hello.config_epoch), (3, 2));
        assert_eq!(hello.primary, HostPort::new("127.0.0.1", 7101));
        assert_eq!(hello.to_text(), REDIS_HELLO);
    }

    #[test]
    fn malformed_messages_are_rejected() {
        let more = format!("{REDIS_HELLO},x");
        let name = REDIS_HELLO.replace("127.0.0.1", "localhost");
        for text in ["", "a,b", more.as_str(), &name, &REDIS_HELLO.replace("7104", "99999")] {
            assert_eq!(Hello::parse(text.as_bytes(), false), None, "{text}");
        }
        assert!(Hello::parse(name.as_bytes(), true).is_some());
    }
}
