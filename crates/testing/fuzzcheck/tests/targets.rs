//! Runs every fuzz target on a few inputs, which shows that its setup still works.

#[test]
fn every_target_runs() {
    assert!(!fuzzcheck::TARGETS.is_empty());
    for run in fuzzcheck::TARGETS {
        ["", "0", "*1\r\n$4\r\nPING\r\n", "{\"a\":[1,2]}"].into_iter().for_each(run);
    }
}
