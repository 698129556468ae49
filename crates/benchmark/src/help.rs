//! The text of `--help`.

/// What `--help` prints, and what follows a mistake; `program` is the name it was called by.
pub(crate) fn usage(program: &str) -> String {
    USAGE.replace("{}", program)
}

const USAGE: &str = "\
Usage: {} [OPTIONS] [COMMAND ARGS...]

Options:
 -h <hostname>      Host of the server (default 127.0.0.1)
 -p <port>          Its port (default 6379)
 -s <socket>        A Unix socket instead of host and port
 -a <password>      Password
 --user <username>  User for the password
 -u <uri>           redis://[[user]:password@]host[:port][/db] in one word
 -c <clients>       Connections (default 50)
 -n <requests>      Requests of each test (default 100000)
 -d <size>          Bytes of the values that are set, and of __data__ (default 3)
 --dbnum <db>       Database (default 0)
 -3                 Speak RESP3
 --threads <num>    Generate the load on several threads
 --cluster          Measure all primaries of a cluster, found through the one server. In a command of
                    one's own {tag} within a key becomes a word that leads it to the right server.
 --enable-tracking  Send CLIENT TRACKING on first
 -k <boolean>       1 keeps connections, 0 makes one for each batch (default 1)
 -r <keyspacelen>   Draw keys, members and scores: __rand_int__ within an argument becomes a
                    number of 12 digits below keyspacelen, another one each time. Without -r
                    every request is the same.
 -P <numreq>        Send so many requests at once (default 1)
 -q                 Print one line for each test
 --precision        Taken for the sake of scripts; three decimal places are printed, as by stock
 --csv              Print comma-separated values
 -l                 Run the tests over and over
 -t <tests>         Only these tests, comma-separated, named as in the output
 -I                 Open the connections and leave them idle
 -x                 Read the last argument of the command from standard input
 --tls              Encrypt the connections
 --sni <host>       The server name to send (SNI)
 --verify-sni       Require a certificate that is valid for that name
 --cacert <file>    The authorities that are trusted; the machine's if none are named
 --cacertdir <dir>  The same in the files of a directory
 --insecure         Believe every server
 --cert <file>      The client's certificate
 --key <file>       The key of the certificate
 --tls-ciphers <list>       Ciphers of TLS 1.2
 --tls-ciphersuites <list>  Ciphers of TLS 1.3
 --seed <num>       Draw the same numbers in each run
 --cpu <pid>        Also print the processor time of the server, and our own, for each request
 --help             Print this text
 --version          Print the version

Examples:

 The default tests against 127.0.0.1:6379:
   $ {}

 20 connections, 100000 requests of each test, against another host:
   $ {} -h 192.168.1.1 -p 6379 -n 100000 -c 20

 About a million keys:
   $ {} -t set -n 1000000 -r 100000000

 A few tests as comma-separated values:
   $ {} -t ping,set,get -n 100000 --csv

 A command of one's own:
   $ {} -r 10000 -n 10000 lpush mylist __rand_int__

 What a GET costs the server:
   $ {} -t get -P 16 -n 2000000 -q --cpu $(pgrep -n redoubt)
";
