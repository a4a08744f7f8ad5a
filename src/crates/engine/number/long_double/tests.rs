//! Tests of the arithmetic against Redis's results, and of the short paths against the general ones.

use super::*;
use crate::commands::random_tests::Random;

fn sum(one: &str, other: &str) -> Option<String> {
    let sum = LongDouble::parse(one.as_bytes())?.plus(LongDouble::parse(other.as_bytes())?)?;
    Some(String::from_utf8(sum.to_text()).expect("the text is ASCII"))
}

/// The results are what INCRBYFLOAT of Redis 7.0.15 answers on x86-64.
#[test]
fn sums_are_those_of_redis() {
    for (one, other, want) in CASES {
        assert_eq!(sum(one, other).as_deref(), Some(*want), "{one} + {other}");
    }
}

const CASES: &[(&str, &str, &str)] = &[
    ("0", "0", "0"),
    ("3", "1.1", "4.1"),
    ("0.1", "0.2", "0.3"),
    ("10.50", "0.1", "10.6"),
    ("5.0e3", "2.0e2", "5200"),
    ("1", "-1", "0"),
    ("-0", "-0", "0"),
    ("14", "-0x1.4341d6e6342d0p+3", "3.89821295774763144"),
    (
        "4710701591566218582209932736767690552458",
        "9.044889105823874",
        "4710701591566218582126799090054382747648",
    ),
    ("0.2415868", "0x1.4825e66b07d28p+6", "82.27859858775065727"),
    (
        "-4.3168126661",
        "2724298878734977962815708592729210512607",
        "2724298878734977962922431989977100320768",
    ),
    (
        "0.975975227763",
        "0.51781286570704999622830388368595748906828836075983",
        "1.49378809347005",
    ),
    ("6e17", "-0x1.ca45a93a3aee4p+4", "599999999999999971.375"),
    ("8e+08", "0x1.67d90f2474798p+4", "800000022.490492956538219"),
    (
        "3689425219741065771119690374151884774404",
        "1.689217415568826652",
        "3689425219741065771261701258314342465536",
    ),
    ("-0x1.82a5c24ab33b2p+6", "544", "447.33812602311192563"),
    (
        "-8.609692429e-20",
        "9.0391530347086406e+12",
        "9039153034708.64060020446777344",
    ),
    (
        "4.23179854370545893705e-01",
        "0.771046563414839603062",
        "1.1942264177853855",
    ),
    ("472", "4.092112557040050", "476.09211255704005"),
    (
        "0x1.26398fdefd17ap+6",
        "0x1.466fe10c97b20p+5",
        "114.36084135301294396",
    ),
    (
        "920",
        "0.4870596402359256341685878",
        "920.48705964023592563",
    ),
    ("8.219756", "5.182323654", "13.402079654"),
    ("-1.9e-06", "0x1.88fc987acfc7ep+6", "98.24667351402047277"),
    ("168", "-42e-18", "167.99999999999999996"),
    ("950", "7.81536255711e+06", "7816312.55711000000019339"),
    ("-70e17", "5.740e+22", "57393000000000000000000"),
    ("691", "-0x1.6ffb2dfd3531dp+6", "599.00470737803293275"),
    (
        "8004075541831192154220502908681181328570",
        "-4.93179727917746558e+00",
        "8004075541831192154068430466612759363584",
    ),
    (
        "611",
        "1.93141286376882700959179e-02",
        "611.01931412863768828",
    ),
    (
        "9758220679379003165888989397342496173240",
        "9.3959300899293964007e-23",
        "9758220679379003165895037075142073122816",
    ),
    ("5.702712e+19", "77e17", "64727120000000000000"),
];

#[test]
fn short_decimals_parse_as_with_arbitrary_precision() {
    let mut random = Random(0x5eed);
    for _ in 0..5_000 {
        // Runs of one digit reach the carries, and odd multiples of 1/2 above 2^63 are ties.
        let alphabet = ["0123456789", "09", "0", "9", "05"][random.index(5)].as_bytes();
        let lens = [random.index(23), random.index(21)];
        let [whole, fraction] = lens.map(|len| {
            let digits = (0..len).map(|_| char::from(alphabet[random.index(alphabet.len())]));
            digits.collect::<String>()
        });
        let is_short = (1..=38).contains(&(lens[0] + lens[1])) && lens[1] <= 18;
        let tie = (1 << 63) + random.below(1 << 53);
        for (text, is_short) in [
            (format!("{whole}.{fraction}"), is_short),
            (whole, lens[0] > 0),
            (format!("{tie}.5"), true),
            (format!("{tie}.500000000000000001"), true),
            (format!("{tie}.499999999999999999"), true),
        ] {
            let want = parse_decimal(text.as_bytes()).filter(|_| is_short);
            assert_eq!(parse_short_decimal(text.as_bytes()), want, "{text}");
        }
    }
}

#[test]
fn fractions_are_written_as_the_standard_library_pads_them() {
    let (mut random, scale) = (Random(0x5eed), 10u128.pow(17));
    let drawn = std::iter::repeat_with(|| {
        let mantissa = (random.below(1 << 32) << 32) | random.below(1 << 32);
        (
            mantissa << random.below(64),
            -1 - random.below(140).cast_signed(),
        )
    });
    for (mantissa, exponent) in drawn.take(20_000).chain([(u64::MAX, -1), (u64::MAX, -64)]) {
        let rounded = shifted_right_to_even(u128::from(mantissa) * scale, -exponent);
        let padded = format!("{}.{:017}", rounded / scale, rounded % scale);
        let want = padded.trim_end_matches('0').trim_end_matches('.');
        assert_eq!(fixed(mantissa, exponent), want.as_bytes(), "{want}");
    }
}

#[test]
fn what_is_not_a_number_is_refused() {
    for text in [
        "", " 1", "1 ", "nan", "abc", "1e", "1e+", ".", "1e5000", "1e-5000", "0x", "--1", "1.2.3",
        "1\0",
    ] {
        assert_eq!(LongDouble::parse(text.as_bytes()), None, "{text:?}");
    }
}

#[test]
fn sums_that_are_not_finite_are_refused() {
    assert_eq!(sum("inf", "1"), None);
    assert_eq!(sum("1e4932", "1e4932"), None);
    assert_eq!(sum("inf", "-inf"), None);
}
