//! Hash slots: CRC16 (XMODEM) of the key, or of its hash tag, modulo 16384.
//!
//! In a cluster, [placement rules](placement) can give a key without a hash tag an implicit one. Like the seed of the key hash,
//! the installed rules belong to the process, because they determine the shard in which any thread finds a key.
//!
//! Source: Redis cluster specification, "Key distribution model" and "Hash tags".

use base::lock::{Mutex, Rank};
use placement::Rules;
use std::cell::RefCell;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

static RULES: LazyLock<Mutex<Rules>> =
    LazyLock::new(|| Mutex::new(Rank::Placement, Rules::default()));
/// The number of times that [`RULES`] have changed. The exclusive keyspace lock orders its changes with all commands.
static RULES_VERSION: AtomicU32 = AtomicU32::new(0);

thread_local! {
    /// A copy of [`RULES`] and its version, so that threads share no lock.
    static CACHED_RULES: RefCell<(u32, Rules)> = RefCell::default();
}

/// The number of hash slots.
pub const SLOT_COUNT: u16 = 16384;

/// The number of shards. A power of two that divides the slot count.
pub const SHARD_COUNT: u16 = 1024;

/// A hash slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(pub u16);

impl Slot {
    /// Returns the slot of `key` under the installed rules. O(length).
    #[inline]
    pub fn of(key: &[u8]) -> Slot {
        match Slot::rules_version() {
            0 => Slot::without_rules(key),
            version => Slot::under_installed(version, key),
        }
    }

    /// Returns the slot that Redis and cluster clients compute: that of the key's hash tag (`{...}`) if it has a non-empty one.
    #[inline]
    pub fn without_rules(key: &[u8]) -> Slot {
        let register = crc16_without_brace(key).unwrap_or_else(|| crc16(tag(key)));
        Slot(register & (SLOT_COUNT - 1))
    }

    /// Returns the slot of `key` in a cluster with `rules`. They do not apply to a key with a hash tag.
    pub fn under(rules: &Rules, key: &[u8]) -> Slot {
        match rules.tag(key).filter(|_| tag(key).len() == key.len()) {
            Some(implicit) => Slot(crc16(implicit) & (SLOT_COUNT - 1)),
            None => Slot::without_rules(key),
        }
    }

    #[inline(never)]
    fn under_installed(version: u32, key: &[u8]) -> Slot {
        let cached = CACHED_RULES.try_with(|cached| {
            let mut cached = cached.borrow_mut();
            if cached.0 != version {
                *cached = (version, RULES.lock().clone());
            }
            Slot::under(&cached.1, key)
        });
        // The thread is exiting.
        cached.unwrap_or_else(|_| Slot::under(&RULES.lock(), key))
    }

    /// Installs the rules of this process. No stored key may get another slot, and no command may be running.
    pub fn install_rules(rules: &Rules) {
        let mut installed = RULES.lock();
        if *installed != *rules {
            *installed = rules.clone();
            RULES_VERSION.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the rules of this process.
    pub fn installed_rules() -> Rules {
        RULES.lock().clone()
    }

    /// Returns a number that changes with the installed rules. It is 0 in a process that has never had any.
    #[inline]
    pub fn rules_version() -> u32 {
        RULES_VERSION.load(Ordering::Relaxed)
    }

    /// Returns the shard that holds the keys of this slot.
    #[inline]
    pub fn shard(self) -> u16 {
        self.0 % SHARD_COUNT
    }
}

#[cold]
fn tag(key: &[u8]) -> &[u8] {
    let Some(open) = key.iter().position(|&byte| byte == b'{') else { return key };
    let rest = &key[open + 1..];
    match rest.iter().position(|&byte| byte == b'}') {
        None | Some(0) => key,
        Some(close) => &rest[..close],
    }
}

/// The number of bytes processed per step.
const STEP: usize = 8;

/// `TABLES[n][b]` is the CRC register after byte `b` followed by `n` zero bytes. CRC is linear, so the table values for
/// the bytes of a step are combined with XOR.
const TABLES: [[u16; 256]; STEP] = tables();

const fn tables() -> [[u16; 256]; STEP] {
    let mut tables = [[0; 256]; STEP];
    let mut byte = 0;
    while byte < 256 {
        #[allow(clippy::cast_possible_truncation, reason = "byte is below 256")]
        let mut register = (byte as u16) << 8;
        let mut bit = 0;
        while bit < 8 {
            register =
                if register & 0x8000 == 0 { register << 1 } else { (register << 1) ^ 0x1021 };
            bit += 1;
        }
        tables[0][byte] = register;
        byte += 1;
    }
    let mut zeros = 1;
    while zeros < STEP {
        byte = 0;
        while byte < 256 {
            let before = tables[zeros - 1][byte];
            tables[zeros][byte] = (before << 8) ^ tables[0][(before >> 8) as usize];
            byte += 1;
        }
        zeros += 1;
    }
    tables
}

/// Returns the CRC register after processing `step`, starting from `register`.
#[inline]
#[allow(clippy::many_single_char_names, reason = "bytes of a step, in order")]
fn after_step(register: u16, step: [u8; STEP]) -> u16 {
    let [high, low] = register.to_be_bytes();
    let [a, b, c, d, e, f, g, h] = step;
    TABLES[7][usize::from(a ^ high)]
        ^ TABLES[6][usize::from(b ^ low)]
        ^ TABLES[5][usize::from(c)]
        ^ TABLES[4][usize::from(d)]
        ^ TABLES[3][usize::from(e)]
        ^ TABLES[2][usize::from(f)]
        ^ TABLES[1][usize::from(g)]
        ^ TABLES[0][usize::from(h)]
}

#[inline]
fn after_byte(register: u16, byte: u8) -> u16 {
    (register << 8) ^ TABLES[0][usize::from(register >> 8) ^ usize::from(byte)]
}

#[inline]
fn crc16(bytes: &[u8]) -> u16 {
    let (steps, rest) = bytes.as_chunks::<STEP>();
    let register = steps.iter().fold(0, |register, step| after_step(register, *step));
    rest.iter().fold(register, |register, &byte| after_byte(register, byte))
}

/// Returns the CRC of `key`, or `None` if it contains `{`. Does both in a single pass.
#[inline]
fn crc16_without_brace(key: &[u8]) -> Option<u16> {
    const ONES: u64 = u64::from_ne_bytes([1; STEP]);
    const BRACES: u64 = u64::from_ne_bytes([b'{'; STEP]);
    let (steps, rest) = key.as_chunks::<STEP>();
    let mut register = 0;
    let mut found = 0;
    for step in steps {
        // A zero byte sets its high bit by borrowing. False positives occur only above a zero byte.
        let others = u64::from_ne_bytes(*step) ^ BRACES;
        found |= others.wrapping_sub(ONES) & !others & (ONES << 7);
        register = after_step(register, *step);
    }
    for &byte in rest {
        found |= u64::from(byte == b'{');
        register = after_byte(register, byte);
    }
    (found == 0).then_some(register)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_value_of_the_specification() {
        assert_eq!(crc16(b"123456789"), 0x31c3);
    }

    #[test]
    fn tags() {
        for (key, part) in [
            ("{user1000}.following", "user1000"),
            ("foo{}{bar}", "foo{}{bar}"),
            ("foo{{bar}}zap", "{bar"),
            ("foo{bar}{zap}", "bar"),
            ("foo{bar", "foo{bar"),
            ("plain", "plain"),
        ] {
            assert_eq!(tag(key.as_bytes()), part.as_bytes(), "{key}");
        }
    }

    #[test]
    fn stepwise_crc_matches_bytewise_crc() {
        let bytes: Vec<u8> = (0..=255).cycle().skip(3).take(700).collect();
        for (start, end) in (0..24).flat_map(|start| (start..60).map(move |end| (start, end))) {
            let part = &bytes[start * 11..start * 11 + end];
            let one_by_one = part.iter().fold(0, |register, &byte| after_byte(register, byte));
            assert_eq!(crc16(part), one_by_one);
            let plain = (!part.contains(&b'{')).then_some(one_by_one);
            assert_eq!(crc16_without_brace(part), plain, "{part:?}");
        }
    }

    #[test]
    fn a_rule_acts_as_a_hash_tag_unless_the_key_has_one() {
        let rules = Rules::parse("{foo}job: queue:(?<tag>[a-z]+)").unwrap();
        for (key, equivalent) in [
            ("job:1", "foo"),
            ("queue:hello:1", "hello"),
            ("job:{x}", "x"),
            ("job:{}", "foo"),
            ("a", "a"),
        ] {
            let expected = Slot::without_rules(equivalent.as_bytes());
            assert_eq!(Slot::under(&rules, key.as_bytes()), expected, "{key}");
        }
    }

    #[test]
    fn known_slots() {
        // From the cluster tutorial: CLUSTER KEYSLOT foo, hello, somekey.
        assert_eq!(Slot::of(b"foo"), Slot(12182));
        assert_eq!(Slot::of(b"hello"), Slot(866));
        assert_eq!(Slot::of(b"somekey"), Slot(11058));
    }
}
