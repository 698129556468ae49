//! Embeds the commit ID in the binary.

#[path = "../../redoubt/build/commit.rs"]
mod commit;

fn main() {
    commit::embed("../../..".as_ref());
}
