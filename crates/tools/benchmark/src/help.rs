//! The text of `--help`.

/// Returns the text printed by `--help` and after an invalid option. `program` is the name of the executable.
pub fn usage(program: &str) -> String {
    USAGE.replace("{}", program)
}

const USAGE: &str = "\
Usage: {} [OPTIONS] [COMMAND ARGS...]

Options:
 -h <hostname>      Server host (default 127.0.0.1)
 -p <port>          Server port (default 6379)
 -s <socket>        Unix socket; overrides host and port
 -a <password>      Password for authentication
 --user <username>  User name for authentication
 -u <uri>           Server URI: redis://[[user]:password@]host[:port][/db]
 -c <clients>       Number of connections (default 50)
 -n <requests>      Number of requests per test (default 100000)
 -d <size>          Size of values and of __data__, in bytes (default 3)
 --dbnum <db>       Database number (default 0)
 -3                 Use RESP3
 --threads <num>    Number of threads that generate load
 --cluster          Benchmark all primaries of the server's cluster. In a custom command, {tag}
                    in a key is replaced by a hash tag that routes it to the right node.
 --enable-tracking  Send CLIENT TRACKING on before the test
 -k <boolean>       1 reuses connections, 0 reconnects for each batch (default 1)
 -r <keyspacelen>   Use random keys, members and scores: each __rand_int__ in an argument is
                    replaced by a 12-digit random number below keyspacelen. Without -r,
                    all requests are identical.
 -P <numreq>        Number of pipelined requests (default 1)
 -q                 Print one line per test
 --precision        Accepted for compatibility; has no effect. Results have 3 decimal places.
 --csv              Print results as CSV
 -l                 Repeat the tests indefinitely
 -t <tests>         Comma-separated list of tests to run, named as in the output
 -I                 Open the connections and leave them idle
 -x                 Read the last argument of the command from standard input
 --tls              Connect with TLS
 --sni <host>       The server name to send (SNI)
 --verify-sni       Require a certificate that is valid for that name
 --cacert <file>    Trusted CA certificates (default: the system's)
 --cacertdir <dir>  Directory of trusted CA certificates
 --insecure         Do not verify the server certificate
 --cert <file>      Client certificate
 --key <file>       Private key of the client certificate
 --tls-ciphers <list>       Allowed TLS 1.2 ciphers
 --tls-ciphersuites <list>  Allowed TLS 1.3 cipher suites
 --seed <num>       Seed for random numbers, for reproducible runs
 --cpu <pid>        Also report the CPU time per request of the server and of the benchmark
 --help             Print help
 --version          Print the version

Examples:

 Run the default tests against 127.0.0.1:6379:
   $ {}

 Use 20 connections and 100000 requests per test against another host:
   $ {} -h 192.168.1.1 -p 6379 -n 100000 -c 20

 Create about 1 million keys:
   $ {} -t set -n 1000000 -r 100000000

 Run selected tests with CSV output:
   $ {} -t ping,set,get -n 100000 --csv

 Benchmark a custom command:
   $ {} -r 10000 -n 10000 lpush mylist __rand_int__

 Measure the server's CPU time per GET:
   $ {} -t get -P 16 -n 2000000 -q --cpu $(pgrep -n redoubt)
";
