//! The table of shared names. It belongs to the process, so its whole life is one test in a binary of its own.

use std::thread;
use structures::names::{self, NAMES_MAX};

/// The factor by which Miri reduces the inputs.
const SCALE: usize = if cfg!(miri) { 1000 } else { 1 };

/// Stores `name` as often as a pause and the fullest table require, and returns its ID if it is shared by then.
fn share(name: &str) -> Option<u16> {
    (0..1500).find_map(|_| names::share(name.as_bytes()))
}

fn unique_names_are_not_shared_and_do_not_displace_frequent_ones() {
    for number in 0..200_000 / SCALE {
        assert_eq!(names::share(format!("unique-{number}").as_bytes()), None);
        names::share(b"frequent");
    }
    assert_eq!((names::len(), names::find(b"frequent")), (1, Some(0)));
    assert_eq!([share("x"), share(&"x".repeat(33))], [None, None]);
}

fn a_name_is_shared_after_a_flood_of_unique_ones() {
    for number in 0..100 {
        names::share(format!("flood-{number}").as_bytes());
    }
    assert!(share("after-the-flood").is_some());
}

fn names_that_always_occur_together_are_all_shared() {
    let fields: Vec<_> = (0..2 + 20 / SCALE).map(|number| format!("field-{number}")).collect();
    for field in fields.iter().cycle().take(20 * fields.len()) {
        names::share(field.as_bytes());
    }
    assert!(fields.iter().all(|field| names::find(field.as_bytes()).is_some()));
}

fn racing_threads_get_valid_ids() {
    let race = || {
        for number in 0..5 + 200 / SCALE {
            let name = format!("raced-{number}");
            assert_eq!(share(&name).map(names::get), Some(name.as_bytes()));
        }
    };
    thread::scope(|scope| drop([(); 3].map(|()| scope.spawn(race))));
}

fn a_full_table_retains_its_names_and_takes_no_more() {
    let name = |number: u16| format!("{number:032}");
    let ids: Vec<_> = (0..NAMES_MAX).map(|number| share(&name(number))).collect();
    assert_eq!(names::len(), usize::from(NAMES_MAX));
    assert_eq!(ids.last(), Some(&None));
    for (number, id) in (0..).zip(ids) {
        assert_eq!(names::find(name(number).as_bytes()), id);
        assert!(id.is_none_or(|id| names::get(id) == name(number).as_bytes()));
    }
    assert!(names::memory_bytes() <= 176 << 10);
}

#[test]
fn the_table_takes_frequent_names_until_it_is_full() {
    unique_names_are_not_shared_and_do_not_displace_frequent_ones();
    a_name_is_shared_after_a_flood_of_unique_ones();
    names_that_always_occur_together_are_all_shared();
    racing_threads_get_valid_ids();
    if !cfg!(miri) {
        a_full_table_retains_its_names_and_takes_no_more();
    }
}
