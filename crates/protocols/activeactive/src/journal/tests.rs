//! The journal's invariants and its clock.

use super::*;

#[test]
#[should_panic(expected = "the operations of a transaction are out of order")]
fn operations_are_committed_in_the_order_of_their_timestamps() {
    let journal = Journal::default();
    let mut transaction = Transaction::default();
    let stamps = [10, 20].map(|now_us| journal.begin(&mut transaction, 0, now_us).stamp);
    for stamp in stamps.into_iter().rev() {
        let header = Header { stamp, ..Header::of(EntryKind::Operation, 0) };
        header.put(&mut transaction.entries, |_| {});
    }
    journal.commit(&mut transaction);
}

#[test]
#[should_panic(expected = "the reported time decreases from 100 to 49")]
fn no_operation_starts_before_a_reported_time() {
    let journal = Journal::default();
    journal.report_progress(100);
    // The system clock may go back, but the journal's must not.
    journal.report_progress(10);
    journal.state.lock().clock.time = 0;
    journal.begin(&mut Transaction::default(), 0, 50);
    journal.report_progress(200);
}

#[test]
fn a_new_term_does_not_follow_a_clock_that_was_far_ahead() {
    const NOW_US: u64 = 1_700_000_000_000_000;
    let journal = Journal::default();
    journal.restart(1, NOW_US + CLOCK_DIFFERENCE_US_MAX);
    assert!(!journal.is_ahead_of(NOW_US));
    journal.stamp(NOW_US + 3 * CLOCK_DIFFERENCE_US_MAX);
    assert!(journal.is_ahead_of(NOW_US));
    journal.restart(2, NOW_US);
    assert!(!journal.is_ahead_of(NOW_US));
    journal.observe(NOW_US + 2 * CLOCK_DIFFERENCE_US_MAX, NOW_US);
    assert_eq!(journal.stamp(NOW_US + 5), Stamp { time: NOW_US + 5, writer: 2 });
}
