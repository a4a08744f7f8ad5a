"""Checks the comparison on two small libraries. The JSON of rustdoc may change with any compiler."""

import pytest

from .compare import differences
from .rustdoc import FOLDER, Api, document

OLD = """
pub mod moved { pub struct Wish { pub count: u8 } pub fn make() -> Wish { todo!() } }
pub fn aliased<T: Clone>(_: T) -> Result<u8, String> { todo!() }
pub fn removed() {}
pub fn argument(_: u8) {}
pub fn swapped(_: Open) {}
pub fn bound<T>(_: T) {}
pub const fn constant() {}
pub const LIMIT: u8 = 1;
#[derive(Clone)] pub struct Open { pub kept: u8, pub gone: u8, pub retyped: u8 }
pub struct Closed { pub kept: u8, private: u8 }
impl Closed { pub fn same(self) -> Self { self } pub fn gone(&self) {} pub fn borrows(&self) {} }
pub enum Choice { Kept, Gone, Payload(u8) }
#[non_exhaustive] pub enum Growing { Kept }
pub trait Host { fn kept(&self); }
mod private { pub struct Unnamed; impl Unnamed { pub fn gone(&self) {} } }
pub fn unnamed() -> private::Unnamed { todo!() }
"""
NEW = """
pub mod options { pub struct Options { pub count: u8 } pub const fn make() -> Options { todo!() } }
#[doc(hidden)] pub mod moved { pub use crate::options::{Options as Wish, *}; }
pub type Outcome<T> = Result<T, String>;
pub fn aliased<Value>(_: Value) -> Outcome<u8> where Value: Clone { todo!() }
pub fn argument(_: u16) {}
pub fn swapped(_: Closed) {}
pub fn bound<T: Clone>(_: T) {}
pub fn constant() {}
pub const LIMIT: u16 = 1;
pub struct Open { pub kept: u8, pub retyped: u16, pub added: u8 }
pub struct Closed { pub kept: u8, pub added: u8, private: std::rc::Rc<u8> }
impl Closed { pub fn same(self) -> Closed { self } pub fn borrows(&mut self) {} }
pub enum Choice { Kept, Payload(u16), Added }
#[non_exhaustive] pub enum Growing { Kept, Added }
pub trait Host { fn kept(&self); fn provided(&self) {} fn required(&self); }
mod private { pub struct Renamed; }
pub fn unnamed() -> private::Renamed { todo!() }
"""
EXPECTED = """
sample::removed: removed
sample::argument: another signature
sample::swapped: another signature
sample::bound: another signature
sample::constant: another signature
sample::LIMIT: another signature
sample::Open::gone: removed
sample::Open::retyped: another signature
sample::Open::added: new field
sample::Open: does not implement Clone
sample::Closed::gone: removed
sample::Closed::borrows: another signature
sample::Closed: does not implement Send
sample::Closed: does not implement Sync
sample::Choice::Gone: removed
sample::Choice::Payload::0: another signature
sample::Choice::Added: new variant
sample::Host::required: new required item
(sample Unnamed)::gone: removed
"""


# It shares the wrapper of rustdoc with test_releases.py, which runs alone.
@pytest.mark.long
def test_each_kind_of_break_is_found():
    apis = []
    for name, code in (("old", OLD), ("new", NEW)):
        source = FOLDER / "selftest" / name
        (source / "src").mkdir(parents=True, exist_ok=True)
        (source / "Cargo.toml").write_text('[workspace]\n[package]\nname = "sample"\nedition = "2024"\n')
        (source / "src" / "lib.rs").write_text(f"#![allow(warnings)]\n{code}")
        apis.append(Api(document(source, source / "api")))
    assert set(differences(*apis)) == set(EXPECTED.strip().splitlines())
