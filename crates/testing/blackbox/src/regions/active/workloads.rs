//! The workloads of the cost table. Values are random, so that compression does not hide their size.

use base::random::Random;

/// The number of keys of the workloads that spread their writes.
const KEYS: u64 = 100_000;
/// The elements in all keys of the PFADD workload. The load adds about as many, so each key stays near its size.
const SKETCH_ELEMENTS: u64 = 20_000;

/// Commands that run on values of several sizes.
pub(super) struct Workload {
    pub(super) name: &'static str,
    /// The sizes in elements, or for a bitmap in bytes. The size of small values is 0.
    pub(super) sizes: &'static [u64],
    /// Returns the commands that create a value of the size.
    pub(super) prepare: fn(&mut Row) -> Vec<String>,
    /// Returns the next commands of the load.
    pub(super) step: fn(&mut Row) -> Vec<String>,
}

/// The state of a workload at one size.
pub(super) struct Row {
    key: String,
    size: u64,
    /// The number of samples of a time series.
    samples: u64,
    random: Random,
}

pub(super) const WORKLOADS: [Workload; 12] = [
    Workload {
        name: "SET EX, 200 bytes",
        sizes: &[0],
        prepare: |_| Vec::new(),
        step: |row| vec![format!("SET {} {} EX 3600", row.any_key(), row.text(200))],
    },
    Workload {
        name: "HSET of 8 fields, EXPIRE",
        sizes: &[0],
        prepare: |_| Vec::new(),
        step: |row| {
            let fields: Vec<_> =
                (0..8).map(|field| format!("field{field} {}", row.text(16))).collect();
            let key = row.any_key();
            vec![format!("HSET {key} {}", fields.join(" ")), format!("EXPIRE {key} 3600")]
        },
    },
    Workload {
        name: "INCR, EXPIRE NX",
        sizes: &[0],
        prepare: |_| Vec::new(),
        step: |row| {
            let key = row.any_key();
            vec![format!("INCR {key}"), format!("EXPIRE {key} 3600 NX")]
        },
    },
    Workload {
        name: "ZINCRBY",
        sizes: &[20_000, 200_000],
        prepare: |row| row.fill("ZADD", |_, number| format!("{number} member:{number}")),
        step: |row| vec![format!("ZINCRBY {} 1 member:{}", row.key, row.random.below(row.size))],
    },
    Workload {
        name: "LPUSH, RPOP",
        sizes: &[20_000, 200_000],
        prepare: |row| row.fill("LPUSH", |row, _| row.text(64)),
        step: |row| {
            let element = row.text(64);
            vec![format!("LPUSH {} {element}", row.key), format!("RPOP {}", row.key)]
        },
    },
    Workload {
        name: "XADD MAXLEN ~",
        sizes: &[10_000, 100_000],
        prepare: |row| (0..row.size).map(|_| row.stream_entry()).collect(),
        step: |row| vec![row.stream_entry()],
    },
    Workload {
        name: "HSET in one hash",
        sizes: &[20_000, 200_000],
        prepare: |row| row.fill("HSET", |row, number| format!("field:{number} {}", row.text(32))),
        step: |row| {
            let field = row.random.below(row.size);
            let value = row.text(32);
            vec![format!("HSET {} field:{field} {value}", row.key)]
        },
    },
    Workload {
        name: "JSON.SET $",
        sizes: &[10, 100],
        prepare: |row| vec![row.document()],
        step: |row| vec![row.document()],
    },
    Workload {
        name: "JSON.SET $.field",
        sizes: &[100, 1_000],
        prepare: |row| vec![row.document()],
        step: |row| {
            let field = row.random.below(row.size);
            let value = row.text(24);
            vec![format!("JSON.SET {} $.field{field} \"{value}\"", row.key)]
        },
    },
    Workload {
        name: "PFADD",
        sizes: &[100, 10_000],
        prepare: |row| {
            let keys = 0..SKETCH_ELEMENTS.div_ceil(row.size);
            keys.map(|key| row.sketch_elements(key, row.size)).collect()
        },
        step: |row| {
            let key = row.random.below(SKETCH_ELEMENTS.div_ceil(row.size));
            vec![row.sketch_elements(key, 1)]
        },
    },
    Workload {
        name: "SETBIT",
        sizes: &[125_000, 1_250_000],
        prepare: |row| {
            let bytes = row.text(row.size);
            vec![format!("SET {} {bytes}", row.key)]
        },
        step: |row| {
            let offset = row.random.below(row.size * 8);
            let bit = row.random.below(2);
            vec![format!("SETBIT {} {offset} {bit}", row.key)]
        },
    },
    Workload {
        name: "TS.ADD",
        sizes: &[10_000, 100_000],
        prepare: |row| {
            let create = format!("TS.CREATE {} RETENTION {}", row.key, row.size * 1_000);
            [create].into_iter().chain((0..row.size).map(|_| row.sample())).collect()
        },
        step: |row| vec![row.sample()],
    },
];

impl Row {
    /// Creates the row with the number `index`, which determines its keys and its random values.
    pub(super) fn new(index: u64, size: u64) -> Row {
        Row { key: format!("row:{index}"), size, samples: 0, random: Random::from_seed(index) }
    }

    fn any_key(&mut self) -> String {
        format!("{}:{}", self.key, self.random.below(KEYS))
    }

    fn text(&mut self, len: u64) -> String {
        let digit = |_| char::from_digit(u32::try_from(self.random.below(36)).ok()?, 36);
        (0..len).filter_map(digit).collect()
    }

    /// Returns commands that add as many elements as the size. `element` returns the arguments for one.
    fn fill(&mut self, command: &str, element: fn(&mut Row, u64) -> String) -> Vec<String> {
        let elements: Vec<_> = (0..self.size).map(|number| element(self, number)).collect();
        elements
            .chunks(100)
            .map(|chunk| format!("{command} {} {}", self.key, chunk.join(" ")))
            .collect()
    }

    fn sketch_elements(&mut self, key: u64, count: u64) -> String {
        let elements: Vec<_> = (0..count).map(|_| self.text(16)).collect();
        format!("PFADD {}:{key} {}", self.key, elements.join(" "))
    }

    fn stream_entry(&mut self) -> String {
        let value = self.text(64);
        format!("XADD {} MAXLEN ~ {} * field {value}", self.key, self.size)
    }

    fn document(&mut self) -> String {
        let members: Vec<_> =
            (0..self.size).map(|field| format!(r#""field{field}":"{}""#, self.text(24))).collect();
        format!("JSON.SET {} $ {{{}}}", self.key, members.join(","))
    }

    fn sample(&mut self) -> String {
        self.samples += 1;
        format!("TS.ADD {} {} {}", self.key, self.samples * 1_000, self.random.below(1_000_000))
    }
}
