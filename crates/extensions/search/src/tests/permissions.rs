//! ACL rules for indexes and cursors.

use super::{node_with, run};
use crate::EXTENSION;
use testnode::TestNode;

const READS: &[&str] = &[
    "ft.search staff *",
    "ft.search people *",
    "ft.aggregate staff *",
    "ft.hybrid staff search * vsim @v $q params 2 q x",
    "ft.profile staff search query *",
    "ft.info staff",
    "ft.tagvals staff g",
    "ft.spellcheck staff alica",
    "ft.explain staff x",
    "ft.explaincli staff x",
    "ft.syndump staff",
    "ft.get staff app:1",
    "ft.mget staff app:1",
    "ft.del staff app:9",
];

const CREATIONS: &[&str] = &[
    "ft.create new prefix 2 app: hr: filter @salary>1 schema t text",
    "ft._createifnx new prefix 1 hr: schema t text",
];

const CHANGES: &[&str] = &[
    "ft.alter staff schema add n numeric",
    "ft._alterifnx people schema add n numeric",
    "ft.synupdate staff group a b",
    "ft.aliasadd other staff",
    "ft._aliasaddifnx other staff",
    "ft.aliasupdate other staff",
    "ft.aliasupdate people own",
    "ft.aliasdel people",
    "ft._aliasdelifx people",
    "ft.create people prefix 1 app: schema t text",
    "ft.create new prefix 1 hr: temporary 100 schema t text",
    "ft.dropindex staff",
    "ft.dropindex people dd",
    "ft._dropindexifx staff",
    "ft.drop staff keepdocs",
    "ft._dropifx staff",
];

/// Returns a node whose client is a user with `~app:* +@all` and `rules`.
fn node_for(rules: &str) -> TestNode {
    node_with(&[
        "ft.create staff prefix 1 hr: schema t text g tag v vector flat 6 type int8 dim 1 distance_metric l2",
        "ft.aliasadd people staff",
        "ft.create own prefix 1 app: schema t text",
        "hset hr:1 t alice",
        "hset hr:2 t bob",
        &format!("acl setuser app on nopass ~app:* +@all {rules}"),
        "auth app x",
    ])
}

#[track_caller]
fn check_denied(node: &mut TestNode, line: &str) {
    let reply = node.show(line);
    assert!(reply.contains("NOPERM"), "{line}: {reply}");
}

#[test]
fn a_definition_requires_access_to_its_prefixes_also_in_transactions_and_scripts() {
    let mut node = node_for("~hr:1");
    node.logged();
    for line in CREATIONS.iter().chain(CHANGES) {
        check_denied(&mut node, line);
        check_denied(&mut node, &format!("eval return(redis.call(unpack(ARGV))) 0 {line}"));
        node.table(&[("multi", "OK"), (line, "QUEUED")]);
        check_denied(&mut node, "exec");
    }
    assert!(node.logged().is_empty());
    assert!(node.show("acl log 1").contains("hr:*"));
}

#[test]
fn a_query_with_partial_access_covers_only_the_permitted_keys() {
    let mut node = node_for("~hr:1 %W~hr:2");
    for line in READS {
        assert!(!node.show(line).contains("bob"), "{line}");
        run(&mut node, line);
    }
    node.table(&[
        ("ft.search staff * nocontent", r#"[1, "hr:1"]"#),
        ("ft.aggregate staff * groupby 0 reduce count 0 as c", r#"[1, ["c", "1"]]"#),
    ]);
    let scored = node.show("ft.search staff alice withscores");
    run(&mut node, "hset hr:2 t alice");
    assert_eq!(node.show("ft.search staff alice withscores"), scored);
}

#[test]
fn a_cursor_with_partial_access_works_until_the_rules_change() {
    let mut node = node_for("~hr:?");
    run(&mut node, "hset hr:3 t carol");
    let first = node.show("ft.aggregate staff * load * withcursor count 1");
    let read =
        format!("ft.cursor read staff {}", first.rsplit_once(' ').unwrap().1.trim_end_matches(']'));
    run(&mut node, &read);
    run(&mut node, "acl setuser app resetkeys ~hr:1");
    check_denied(&mut node, &read);
}

#[test]
fn only_changes_require_write_access() {
    let mut node = node_for("%R~hr:*");
    for line in CHANGES {
        check_denied(&mut node, line);
        run(&mut node_for("~hr:*"), line);
    }
    for line in READS.iter().chain(CREATIONS) {
        run(&mut node, line);
    }
}

#[test]
fn a_pattern_must_cover_every_key_with_the_prefix() {
    let mut node = node_for("on");
    let mut count = 0;
    let mut is_allowed = |rule: &str| {
        let words: [&[u8]; 6] =
            [b"acl", b"setuser", b"app", b"resetkeys", b"clearselectors", rule.as_bytes()];
        assert!(node.value(&words).is_status("OK"));
        count += 1;
        !node
            .show(&format!("ft.create new{count} prefix 1 hr: schema t text"))
            .starts_with("-NOPERM")
    };
    for rule in ["~hr:*", "~h*", "%R~*", "~?[a-z]:*", "~*:*", "(+ft.create ~hr:*)"] {
        assert!(is_allowed(rule), "{rule}");
    }
    for rule in
        ["~hr:", "~hr:1*", "~hr:*1", "~h*[^1]", "~h*[^1*", r"~hr:\*", "%W~hr:*", "(+get ~hr:*)"]
    {
        assert!(!is_allowed(rule), "{rule}");
    }
}

#[test]
fn internal_commands_and_an_index_without_a_prefix_require_all_keys() {
    let mut node = node_for("~hr:*");
    for line in [
        "ft.create new schema t text",
        "ft._purge 0 own",
        "ft._apply 0 ft.dropindex own",
        "ft._catalog 0",
        "ft._join x",
        "_ft._version 1 1",
        "_ft._restoreifnx schema 26 x",
    ] {
        check_denied(&mut node, line);
    }
    run(&mut node_for("%R~*"), "ft.create new schema t text");
}

#[test]
fn a_rule_for_a_command_applies_to_its_variants() {
    let mut node = node_for("allkeys -ft.dropindex");
    check_denied(&mut node, "ft._dropindexifx own");
    check_denied(&mut node, "_ft._dropindexifx own");
    run(&mut node, "acl setuser app +ft.dropindex");
    run(&mut node, "ft._dropindexifx own");
    for spec in EXTENSION.commands.iter().map(|command| &command.spec).filter(|spec| spec.internal)
    {
        assert!(
            spec.variant_of.is_some() || spec.flags.contains(&spec::Flag::Admin),
            "{}",
            spec.name
        );
    }
}

#[test]
fn a_cursor_requires_the_current_permission_for_its_own_index() {
    let other_database =
        ["select 1", "ft.create own prefix 1 app: schema t text", "acl setuser app db=1"];
    for (lines, name, error) in [
        (&["acl setuser app resetkeys ~app:*"][..], "staff", "-NOPERM"),
        (&["acl setuser app resetkeys ~app:*"], "own", "-NOPERM"),
        (&other_database, "own", "-Cursor not found"),
        (&["auth default x"], "staff", "-Cursor not found"),
    ] {
        let mut node = node_for("~hr:*");
        let first = node.show("ft.aggregate staff * load * withcursor count 1");
        let id = first.rsplit_once(' ').unwrap().1.trim_end_matches(']');
        for line in lines {
            run(&mut node, line);
        }
        assert!(node.show(&format!("ft.cursor read {name} {id}")).starts_with(error), "{lines:?}");
    }
}
