//! `redoubt check-rdb` and `redoubt check-aof`: verify RDB and append-only files. The output and exit codes match those
//! of Redis, so that existing scripts work. A terminal also shows a progress bar.

mod aof;
mod bar;
mod keys;
mod rdb;

pub use aof::main as check_aof;
pub use bar::Bar;
pub use rdb::main as check_rdb;
