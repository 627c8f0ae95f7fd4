//! Takes the place of `cipher.rs` without the feature `encryption`. No key can exist then, so the compiler drops all code that needs one.

use std::convert::Infallible;
use std::io;

#[derive(Clone, Debug)]
pub struct Cipher(Infallible);

impl Cipher {
    pub(super) fn another(&self) -> io::Result<Cipher> {
        match self.0 {}
    }

    pub fn seal(&self, _: &[u8], _: &[u8], _: &mut Vec<u8>) -> io::Result<()> {
        match self.0 {}
    }

    pub fn open<'s>(&self, _: &[u8], _: &'s mut [u8]) -> Option<&'s [u8]> {
        match self.0 {}
    }

    pub(super) fn wrap(&self, _: &[u8], _: &Cipher, _: &mut Vec<u8>) -> io::Result<()> {
        match self.0 {}
    }

    pub(super) fn unwrap(&self, _: &[u8], _: &[u8]) -> Option<Cipher> {
        match self.0 {}
    }

    pub(super) fn hash(&self, _: &[u8]) -> [u8; 32] {
        match self.0 {}
    }
}
