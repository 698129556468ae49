//! A server with the toy extension, for its tests.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

static EXTENSIONS: &[&server::Extension] = &[&toy::EXTENSION];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let code = server::main("toy-server", &arguments, false, EXTENSIONS, None);
    ExitCode::from(u8::from(code != 0))
}
