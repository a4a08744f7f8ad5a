//! The merged indexes of volumes are derived files: they come back by themselves, and go with their ledger.

use std::fs;
use std::path::PathBuf;

use super::history::{OldSale, SMALL_JOURNAL};
use crate::harness::{Host, eventually, expect};

fn indexes_in(host: &Host) -> Vec<PathBuf> {
    let entries = fs::read_dir(host.path("data").join("volume-indexes"));
    let paths = entries.into_iter().flatten().flatten().map(|it| it.path());
    paths.filter(|it| it.extension().is_none()).collect()
}

#[test]
fn a_damaged_index_is_made_again_and_a_purge_takes_those_of_a_dropped_ledger() {
    let mut host = Host::new("true");
    let mut client = host.start(&SMALL_JOURNAL);
    let sale = OldSale::book(&mut client);
    eventually("indexes are merged", || !indexes_in(&host).is_empty());
    sale.expect_known(&mut client);
    for file in indexes_in(&host) {
        fs::write(file, "damaged").expect("written");
    }
    eventually("they are made again", || {
        sale.expect_known(&mut client);
        let (files, is_whole) = (indexes_in(&host), |it: Vec<u8>| it != b"damaged");
        !files.is_empty() && files.iter().all(|it| fs::read(it).is_ok_and(is_whole))
    });
    let purge = [
        ("LEDGER.DROP wallet", "1"),
        ("HOLDFAST HISTORY PURGE", "OK"),
    ];
    expect(&mut client, &purge);
    assert_eq!(indexes_in(&host), [] as [PathBuf; 0]);
}
