//! What the client says about itself and, asking the server (COMMAND DOCS), about commands.

use crate::console::Console;
use crate::docs::{self, Entry};
use crate::session::Session;
use std::fmt::Write;
use std::io;

/// The program's version line.
pub(crate) fn version() -> String {
    format!("redoubt-cli {}\n", env!("CARGO_PKG_VERSION"))
}

/// The text of `--help`; `program` is the name it was called by.
pub(crate) fn usage(program: &str) -> String {
    format!("{}\nUsage: {program} [OPTIONS] [COMMAND [ARGUMENT ...]]\n\n{OPTIONS}", version())
}

const OPTIONS: &str = "\
Without a command, lines are read from the terminal or from standard input, one command each.

Where to connect
  -h HOST               name or address (127.0.0.1)
  -p PORT               port (6379)
  -4, -6                prefer this kind of address if the name has several
  -s PATH               Unix socket; takes the place of host and port
  -u URI                redis://[[USER]:PASSWORD@]HOST[:PORT][/DB]; rediss:// encrypts
  -n DB                 database (0)
  -a, --pass PASSWORD   password; the variable REDISCLI_AUTH is safer
  --user NAME           user the password is of (default)
  --askpass             ask for the password, without showing it
  --no-auth-warning     no warning about a password on the command line
  -2, -3                speak RESP2 or RESP3
  -c                    follow the redirects of a cluster
  -t SECONDS            how long connecting may take (for ever)

Encrypted connections
  --tls                 speak TLS
  --cacert FILE         the authorities that are trusted; the machine's if none are named
  --cacertdir DIR       the same in the files of a directory
  --cert FILE           the client's certificate
  --key FILE            the key of the certificate
  --sni HOST            the server name to send (SNI)
  --verify-sni          require a certificate that is valid for that name
  --insecure            believe every server
  --tls-ciphers LIST    ciphers of TLS 1.2, as OpenSSL names them
  --tls-ciphersuites L  ciphers of TLS 1.3

What to send
  -r COUNT              run the command COUNT times, for ever if negative
  -i SECONDS            pause between runs, such as 0.1
  -x                    take the last argument from standard input
  -X TAG                take the argument that is TAG from standard input
  --quoted-input        arguments are quoted strings, such as '\"a\\x00b\"'

Instead of a command
  --cluster SUBCOMMAND  make, check, mend and change clusters; --cluster help tells more
  --eval FILE K , A     run the script in FILE with keys, and behind a comma other arguments
  --ldb                 with --eval: follow the script line by line, on copies of its keys
  --ldb-sync-mode       the same on the keys themselves, while the server does nothing else
  --pipe                send requests from standard input as they are, and count the replies
  --pipe-timeout SECS   how long to wait for a reply, 0 for ever (30)
  --rdb FILE            fetch a snapshot of the server's data; - for standard output
  --functions-rdb FILE  the same without the keys
  --replica             show the changes that the server sends to its replicas

Instead of a command, about keys (-i pauses after every 100 steps)
  --scan                list the names of all keys, one a line
  --bigkeys             the keys of each type with most elements
  --memkeys             the keys of each type that take most memory
  --memkeys-samples N   the same, from N elements of each key
  --keystats            what takes the memory: the largest keys, and how sizes are spread
  --keystats-samples N  the same, from N elements of each key
  --top N               how many keys --keystats names (10)
  --cursor N            go on where a search has ended early
  --hotkeys             the keys that are used most; needs a policy of LFU
  --pattern PATTERN     only those that match, such as 'user:*'
  --quoted-pattern P    the same with P as a quoted string
  --type TYPE           only those of this type, such as hash
  --count COUNT         keys that the server looks at for each request (10)

Instead of a command, about speed
  --stat                a line each second of what the server does
  --latency             how long PING takes, in milliseconds
  --latency-history     the same with a new line every 15 seconds, or -i
  --latency-dist        the same as a row of colours each second, or -i
  --mono                ... without hues
  --intrinsic-latency S
                        measure for S seconds how long the machine keeps a program from running
  --lru-test KEYS       use the server as a cache, and show how many reads are hits

What to print
  --raw, --no-raw       bytes as they are (the default in a pipe), or for people
  --csv                 comma-separated values
  --json                JSON; asks for RESP3 unless -2 is given
  --quoted-json         JSON of printable ASCII only
  -d BYTES              between the elements of a raw reply (line end)
  -D BYTES              after a raw reply (line end)
  --show-pushes yes|no  print messages that answer no request (yes on a terminal)
  -e                    exit code 1 if the server answers an error
  --verbose             more about what --cluster does

  --help, --version     print this, or the version
";

/// `help`, `help COMMAND` and `help @GROUP`.
pub(crate) fn show(session: &mut Session, console: &mut Console, topic: &[&str]) -> io::Result<()> {
    let Some(first) = topic.first() else {
        return console.print(format!(
            "{}Lines are commands for the server. For the client itself are:\n\
             \x20     help COMMAND       about a command\n\
             \x20     help @GROUP        the commands of a group, such as @string\n\
             \x20     connect HOST PORT  go over to another server\n\
             \x20     :set nohints       no arguments in grey behind the cursor; :set hints\n\
             \x20     clear, exit, quit\n\n",
            version()
        ));
    };
    let group = first.strip_prefix('@');
    let asked = if group.is_some() { None } else { Some(*first) };
    let Some(entries) = docs::ask(session, asked) else {
        return console.print("No help without a server that knows COMMAND DOCS.\n");
    };
    let wanted = topic.join(" ").to_ascii_uppercase();
    let mut text = String::new();
    for entry in entries {
        let fits = match group {
            Some(group) => entry.group.eq_ignore_ascii_case(group),
            None => entry.name.starts_with(&wanted),
        };
        if fits {
            text.push_str(&about(&entry, group.is_none()));
        }
    }
    text.push('\n');
    console.print(text)
}

fn about(entry: &Entry, with_group: bool) -> String {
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
