//! The client's usage text, and command help based on COMMAND DOCS.

use crate::console::Console;
use crate::docs::{self, Entry};
use crate::session::Session;
use std::fmt::Write;
use std::io;

/// Returns the version line.
pub(crate) fn version() -> String {
    format!("redoubt-cli {}\n", base::version::full())
}

/// Returns the text of `--help`. `program` is the name of the executable.
pub fn usage(program: &str) -> String {
    // The manual contains this text, so it omits the commit.
    let version = base::version::NUMBER;
    format!(
        "redoubt-cli {version}\n\nUsage: {program} [OPTIONS] [COMMAND [ARGUMENT ...]]\n\n{OPTIONS}"
    )
}

const OPTIONS: &str = "\
Without a command, reads one command per line from the terminal or standard input.

Connection options
  -h HOST               Server host name or address [default: 127.0.0.1]
  -p PORT               Server port [default: 6379]
  -4, -6                Prefer IPv4 or IPv6 when resolving the host name
  -s PATH               Unix socket; overrides host and port
  -u URI                redis://[[USER]:PASSWORD@]HOST[:PORT][/DB]; rediss:// enables TLS
  -n DB                 Database number [default: 0]
  -a, --pass PASSWORD   Password; the REDISCLI_AUTH environment variable is safer
  --user NAME           User name for authentication [default: default]
  --askpass             Prompt for the password without echoing it
  --no-auth-warning     Do not warn about a password on the command line
  -2, -3                Use RESP2 or RESP3
  -c                    Follow cluster redirects
  -t SECONDS            Connection timeout [default: none]

TLS options
  --tls                 Connect with TLS
  --cacert FILE         Trusted CA certificates [default: the system's]
  --cacertdir DIR       Directory of trusted CA certificates
  --cert FILE           Client certificate
  --key FILE            Private key of the client certificate
  --sni HOST            Server name to send (SNI)
  --verify-sni          Require a certificate that is valid for that name
  --insecure            Do not verify the server certificate
  --tls-ciphers LIST    Allowed TLS 1.2 ciphers, in OpenSSL syntax
  --tls-ciphersuites L  Allowed TLS 1.3 cipher suites

Command options
  -r COUNT              Run the command COUNT times, or indefinitely if negative
  -i SECONDS            Interval between runs, such as 0.1
  -x                    Read the last argument from standard input
  -X TAG                Replace the argument TAG with standard input
  --quoted-input        Parse arguments as quoted strings, such as '\"a\\x00b\"'

Special modes
  --cluster SUBCOMMAND  Create, check, repair and reshard clusters; see --cluster help
  --eval FILE K , A     Run the script in FILE; a comma separates keys from other arguments
  --ldb                 With --eval: debug the script on copies of its keys
  --ldb-sync-mode       With --eval: debug the script on the real keys, blocking the server
  --pipe                Send raw requests from standard input and count the replies
  --pipe-timeout SECS   Reply timeout in pipe mode; 0 disables it [default: 30]
  --rdb FILE            Save a snapshot of the server's data; - for standard output
  --functions-rdb FILE  Save a snapshot that contains only the functions
  --replica             Print the replication stream

Keyspace analysis (-i pauses after every 100 SCAN calls)
  --scan                List all keys, one per line
  --bigkeys             Find the key of each type with the most elements
  --memkeys             Find the key of each type that uses the most memory
  --memkeys-samples N   Like --memkeys, sampling N elements of each key
  --keystats            Report the largest keys and the distribution of key sizes
  --keystats-samples N  Like --keystats, sampling N elements of each key
  --top N               Number of keys that --keystats lists [default: 10]
  --cursor N            Resume an interrupted scan at this cursor
  --hotkeys             Find the most frequently used keys; requires an LFU policy
  --pattern PATTERN     Include only keys that match, such as 'user:*'
  --quoted-pattern P    Like --pattern, with P as a quoted string
  --type TYPE           Include only keys of this type, such as hash
  --count COUNT         Number of keys to examine per SCAN call [default: 10]

Performance monitoring
  --stat                Print server statistics every second
  --latency             Measure PING latency, in milliseconds
  --latency-history     Like --latency, with a new line every 15 seconds or -i interval
  --latency-dist        Show the latency distribution in color, every second or -i interval
  --mono                Use grayscale for --latency-dist
  --intrinsic-latency S
                        Measure the scheduling latency of this host for S seconds
  --lru-test KEYS       Simulate a cache workload and report the hit rate

Output options
  --raw, --no-raw       Print raw bytes (the default in a pipe) or formatted replies
  --csv                 Print replies as CSV
  --json                Print replies as JSON; uses RESP3 unless -2 is given
  --quoted-json         Like --json, with printable ASCII only
  -d BYTES              Delimiter between the elements of a raw reply [default: newline]
  -D BYTES              Delimiter after a raw reply [default: newline]
  --show-pushes yes|no  Print RESP3 push messages [default: yes on a terminal]
  -e                    Exit with status 1 if the server returns an error
  --verbose             Print more detail for --cluster

  --help, --version     Print help or the version
";

/// Implements `help`, `help COMMAND` and `help @GROUP`.
pub(crate) fn show(session: &mut Session, console: &mut Console, topic: &[&str]) -> io::Result<()> {
    let Some(first) = topic.first() else {
        return console.print(format!(
            "{}Input is sent to the server, except for these client commands:\n\
             \x20     help COMMAND       Show help for a command\n\
             \x20     help @GROUP        List the commands of a group, such as @string\n\
             \x20     connect HOST PORT  Connect to another server\n\
             \x20     :set nohints       Hide argument hints; :set hints shows them again\n\
             \x20     clear, exit, quit\n\n",
            version()
        ));
    };
    let group = first.strip_prefix('@');
    let command = if group.is_some() { None } else { Some(*first) };
    let Some(entries) = docs::query(session, command) else {
        return console
            .print("Help requires a connection to a server that supports COMMAND DOCS.\n");
    };
    let prefix = topic.join(" ").to_ascii_uppercase();
    let mut text = String::new();
    for entry in entries {
        let fits = match group {
            Some(group) => entry.group.eq_ignore_ascii_case(group),
            None => entry.name.starts_with(&prefix),
        };
        if fits {
            text.push_str(&describe(&entry, group.is_none()));
        }
    }
    text.push('\n');
    console.print(text)
}

fn describe(entry: &Entry, with_group: bool) -> String {
    let Entry { name, syntax, summary, since, group } = entry;
    let mut text = format!(
        "\n  \x1b[1m{name}\x1b[0m \x1b[90m{syntax}\x1b[0m\n  \x1b[33msummary:\x1b[0m {summary}\n  \
         \x1b[33msince:\x1b[0m {since}\n"
    );
    if with_group {
        let _ = writeln!(text, "  \x1b[33mgroup:\x1b[0m {group}");
    }
    text
}
