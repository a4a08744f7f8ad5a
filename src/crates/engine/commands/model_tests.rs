//! Model-based tests: random commands run on a few keys while the clock advances. Every reply must
//! match a model built on the standard collections. A failure prints its seed.

mod model;

use super::random_tests::Random;
use super::testing::Harness;
use model::Model;

const SEEDS: u64 = 3;
const STEPS: u32 = 5000;

/// Command templates for each family. `k` is a key, `v` a value or member, `i` a small integer, `t`
/// a time to live.
const TEMPLATES: [&str; 6] = [
    "SET k v, GET k, APPEND k v, INCRBY k i, STRLEN k, GETDEL k",
    "LPUSH k v, RPUSH k v, RPUSH k v, LPOP k, RPOP k, LLEN k, LRANGE k i i, LREM k 0 v",
    "HSET k v v, HSET k v v, HGET k v, HDEL k v, HLEN k, HKEYS k, HVALS k",
    "SADD k v, SADD k v, SREM k v, SISMEMBER k v, SCARD k, SMEMBERS k",
    "ZADD k i v, ZINCRBY k i v, ZREM k v, ZSCORE k v, ZRANK k v, ZRANGE k i i, ZREMRANGEBYRANK k i i",
    "DEL k, EXISTS k, RENAME k k, PEXPIRE k t, PEXPIRE k t, PERSIST k, PTTL k, KEYS *",
];

#[test]
fn random_commands_are_answered_as_by_a_simple_model() {
    for seed in 1..=SEEDS {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (mut harness, mut model) = (Harness::new(), Model::default());
        harness.note = format!("seed {seed}");
        for step in 0..STEPS {
            let words = command(&mut random);
            let line = words.join(" ");
            let (found, wanted) = (harness.run(&line), model.run(&words));
            assert_eq!(
                parts(&words[0], &found),
                parts(&words[0], &wanted),
                "seed {seed}, step {step}: {line}"
            );
            let ms = random.below(3).cast_signed();
            harness.wait_ms(ms);
            model.wait_ms(ms);
            if random.below(50) == 0 {
                harness.expire_due(1);
            }
        }
        harness.compare();
    }
}

/// Generates a command. Each family mostly uses its own key, so that values grow, and occasionally
/// hits a key of another type.
fn command(random: &mut Random) -> Vec<String> {
    let types_count = TEMPLATES.len() - 1;
    let family = random.index(TEMPLATES.len());
    let templates: Vec<&str> = TEMPLATES[family].split(", ").collect();
    let words = templates[random.index(templates.len())].split(' ');
    let fill = |word: &str| match word {
        "k" if family < types_count && random.below(20) > 0 => format!("k{family}"),
        "k" => format!("k{}", random.index(3 * types_count)),
        // Too long for the compact encodings.
        "v" if random.below(20) == 0 => "long".repeat(20),
        // Too long for the block of a small set.
        "v" if random.below(200) == 0 => "longer".repeat(50),
        "v" => (1 + random.below(12)).to_string(),
        "i" => (random.below(13).cast_signed() - 6).to_string(),
        "t" => random.below(100).to_string(),
        word => word.to_owned(),
    };
    words.map(fill).collect()
}

/// Normalizes a reply for comparison: reduces an error to its code, and sorts unordered results.
fn parts<'r>(name: &str, reply: &'r str) -> Vec<&'r str> {
    let mut parts: Vec<&str> = reply.split(['|', ' ']).collect();
    if reply.starts_with('-') {
        parts.truncate(1);
    }
    if matches!(name, "KEYS" | "HKEYS" | "HVALS" | "SMEMBERS") {
        parts.sort_unstable();
    }
    parts
}
