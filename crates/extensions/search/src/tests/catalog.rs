//! Definitions: their replication, and their merging between nodes.

use super::{node_with, run, search};
use crate::catalog::{Catalog, Version};
use crate::schema::format::{Output, save};
use crate::snapshot::decode_definition;
use keyspace::DbId;
use values::Field;

fn catalog(number: u64, history: u64, lines: &[&str]) -> Catalog {
    let mut catalog = Catalog { version: Version { number, history }, ..Catalog::default() };
    for line in lines {
        catalog.apply(DbId::ZERO, &line.split(' ').map(str::as_bytes).collect::<Vec<_>>()).unwrap();
    }
    catalog
}

#[test]
fn changes_are_replicated_under_the_names_of_redis() {
    let mut node = node_with(&["hset a t boy u x"]);
    node.logged();
    node.check_log("ft.create i schema t text", &["_FT._CREATEIFNX i schema t text"]);
    node.check_log("ft.create i schema t text", &[]);
    node.check_log("ft.alter i schema add u tag", &["_FT._ALTERIFNX i schema add u tag"]);
    node.check_log("ft.synupdate i g boy child", &["_FT.SYNUPDATE i g boy child"]);
    node.check_log("ft.aliasadd other i", &["_FT._ALIASADDIFNX other i"]);
    assert_eq!(search(&mut node, "child @u:{x}", ""), ["a"]);
    assert_eq!(search(&mut node.check_replica(), "child @u:{x}", ""), ["a"]);
    node.check_log(
        "ft.dropindex other dd",
        &["MULTI", "DEL a", "_FT._DROPINDEXIFX i _FORCEKEEPDOCS", "EXEC"],
    );
}

#[test]
fn an_index_belongs_to_its_database() {
    let mut node = node_with(&[
        "ft.create i schema t text",
        "hset a t x",
        "select 1",
        "ft.create i schema t tag",
        "hset b t x",
    ]);
    node.node().set_aux_data(node.node().aux_data());
    assert_eq!(search(&mut node, "@t:{x}", ""), ["b"]);
    run(&mut node, "swapdb 0 1");
    assert_eq!(search(&mut node, "@t:{x}", ""), ["a"]);
    node.table(&[
        ("flushdb", "OK"),
        ("ft._list", "[]"),
        ("select 0", "OK"),
        ("ft.search i x nocontent", r#"[1, "b"]"#),
    ]);
}

#[test]
fn the_steps_between_two_catalogs_turn_one_into_the_other() {
    let all = [
        catalog(0, 0, &[]),
        catalog(1, 7, &["ft.create i schema t text", "ft.aliasadd x i", "ft.dictadd d a b"]),
        catalog(
            2,
            7,
            &[
                "ft.create i schema t text n numeric",
                "ft.create j schema g tag",
                "ft.aliasadd x j",
                "ft.dictadd d b c",
            ],
        ),
        catalog(
            3,
            7,
            &[
                "ft.create i on json filter @n>1 stopwords 1 x schema $.n as n numeric sortable",
                "ft.synupdate i g a b",
            ],
        ),
    ];
    for (old, new) in all.iter().flat_map(|old| all.iter().map(move |new| (old, new))) {
        let mut result = old.clone();
        new.steps_from(old).iter().for_each(|(db, words)| {
            result.apply_encoded(&crate::catalog::merge::encode_step(*db, words)).unwrap();
        });
        assert_eq!(result.encode(), new.encode());
    }
}

#[test]
fn a_later_version_wins_and_unrelated_catalogs_are_united() {
    let [first, second] = ["ft.create i schema t text", "ft.create j schema t text"];
    for (one, other, expected) in [
        (catalog(1, 7, &[first]), catalog(2, 7, &[]), catalog(2, 7, &[])),
        (catalog(0, 0, &[]), catalog(2, 7, &[first]), catalog(2, 7, &[first])),
        (catalog(2, 7, &[first]), catalog(2, 7, &[second]), catalog(3, 7, &[first, second])),
        (catalog(1, 7, &[first]), catalog(9, 8, &[second]), catalog(10, 8, &[first, second])),
    ] {
        assert_eq!(one.clone().join(other.clone()).encode(), expected.encode());
        assert_eq!(other.join(one).encode(), expected.encode());
    }
}

/// Returns the module fields of the index `i`. `after_epsilon` is inserted after the number 0.25.
fn module_fields(original: &Catalog, after_epsilon: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    // Each field has the opcode of its type. 0x81 announces a 64-bit length.
    let mut write = |field: Field<'_>| match field {
        Field::Unsigned(number) => bytes.extend([&[2, 0x81], &number.to_be_bytes()[..]].concat()),
        Field::Double(number @ 0.25) => {
            bytes.extend([&[4], &number.to_le_bytes()[..], after_epsilon].concat());
        }
        Field::Double(number) => bytes.extend([&[4], &number.to_le_bytes()[..]].concat()),
        Field::Bytes(text) => bytes.extend([&[5, text.len() as u8], text].concat()),
        _ => panic!("an unexpected type"),
    };
    save(original.find(DbId::ZERO, b"i").unwrap(), &mut Output(&mut write));
    bytes.push(0);
    bytes
}

#[test]
fn version_27_is_loaded_and_version_26_is_saved() {
    let space = "type float32 dim 2 distance_metric l2";
    let line = format!(
        "ft.create i schema f vector flat 6 {space} h vector hnsw 8 {space} epsilon 0.25 s vector svs-vamana 6 {space} t text"
    );
    let original = catalog(0, 0, &[&line]);
    let with_rerank = module_fields(&original, &[2, 1]);
    let loaded = decode_definition(27, &with_rerank).unwrap();
    assert!(loaded.extends(original.find(DbId::ZERO, b"i").unwrap()));
    assert!([26, 28].iter().all(|&version| decode_definition(version, &with_rerank).is_none()));
    let saved = crate::snapshot::save(original, &crate::state::Indexes::default());
    assert_eq!(saved.records[0].module_type().version(), 26);
}

#[test]
fn a_definition_can_be_restored_from_its_module_fields() {
    let original = catalog(0, 0, &["ft.create i prefix 1 p: schema t text weight 2 g tag"]);
    let bytes = module_fields(&original, &[]);
    assert!(decode_definition(26, &bytes[1..]).is_none());
    let mut node = node_with(&["hset p:1 g x", "hset q:1 g x"]);
    assert!(node.value(&[b"_ft._restoreifnx", b"SCHEMA", b"26", &bytes]).is_status("OK"));
    assert_eq!(search(&mut node, "@g:{x}", ""), ["p:1"]);
}
