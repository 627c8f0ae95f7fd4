//! A port for a node that must know its address before it starts.

use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};

/// Returns a port of 127.0.0.1 that Linux gives to no other test for a minute.
///
/// A connection that the listener's side has closed stays in `TIME_WAIT` for that long. A node can still bind the port by its number.
pub fn free_port() -> u16 {
    let reserve = || -> io::Result<u16> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        let _client = TcpStream::connect(address)?;
        drop(listener.accept()?);
        Ok(address.port())
    };
    reserve().expect("a port is free")
}
