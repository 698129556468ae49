//! Measures the admission checks of a command for an unrestricted user and for restricted users:
//! `cargo bench -p commands`.
//!
//! Reports the CPU time in nanoseconds of the best of 20 passes.

use base::clock;
use conf::Settings;
use engine::args::OwnedRequest;
use engine::connections::client::Origin;
use engine::gates::{Admission, Verdict, check};
use engine::{Node, Session};
use std::hint::black_box;
use std::io::{Write, stdout};
use std::sync::Arc;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const PASSES: u32 = 20;
const CALLS: u64 = 1_000_000;

/// One unrestricted user and two restricted users.
const USERS: [&str; 3] = [
    "all on nopass ~* &* +@all",
    "app on nopass ~app:* ~session:* ~cache:* +@read +@write +@connection -@admin -@dangerous",
    "many on nopass ~a:* ~b:* ~c:* ~d:* ~e:* ~f:* ~g:* ~app:*:x ~app:* +@all",
];

fn main() {
    let node = Node::new(Arc::new(Settings::default()), &commands::all(), 1);
    let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    let users = USERS.iter().map(|line| words(line)).collect();
    let lines = acl::ConfigLines { roles: Vec::new(), users };
    node.connections()
        .accounts()
        .load(&**node.persistence().disk(), lines)
        .expect("valid ACL lines");
    for line in ["get app:1234", "set app:1234 value", "mget app:1 app:2 app:3 app:4"] {
        let owned = OwnedRequest::from_arguments(line.split(' ').map(str::as_bytes));
        let request = owned.request();
        let command = node.table().resolve(request).expect("a command");
        for user in ["all", "app", "many"] {
            let client = node.connections().connect(Origin::default());

            assert!(node.connections().accounts().log_in(
                &client,
                user.as_bytes(),
                b"",
                b"auth",
                false
            ));
            let session = Session::new(client);
            let case = Admission { node: &node, session: &session, command, request };
            let pass = |_| {
                let start = clock::thread_cpu_us();
                for _ in 0..CALLS {
                    assert!(matches!(check(black_box(case), 0, None), Verdict::Pass));
                }
                (clock::thread_cpu_us() - start) * 10_000 / CALLS
            };
            let least = (0..PASSES).map(pass).min().unwrap_or(0);
            let whole = least / 10;
            let tenths = least % 10;
            writeln!(stdout(), "{user:<6}{line:<32}{whole:>4}.{tenths} ns").expect("stdout");
        }
    }
}
