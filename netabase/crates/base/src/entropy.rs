//! Random bytes from the operating system: for ids that must be unique, and for jitter.

const LOG_TARGET: &str = "netabase::entropy";

/// Returns random bytes. If the operating system has none, they are derived from the clock, the process id and an
/// address.
#[expect(clippy::disallowed_methods, reason = "a fallback for systems without a random number generator")]
pub fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    if let Err(error) = fill(&mut bytes) {
        tracing::warn!(
            target: LOG_TARGET,
            %error, "the operating system provides no random bytes: deriving ids from the clock"
        );
        let mut hasher = blake3::Hasher::new_derive_key("netabase entropy v1");
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        hasher.update(&since.as_nanos().to_be_bytes());
        hasher.update(&std::process::id().to_be_bytes());
        hasher.update(format!("{:?}{:p}", std::thread::current().id(), &raw const bytes).as_bytes());
        hasher.finalize_xof().fill(&mut bytes);
    }
    bytes
}

/// Returns random bytes for secrets. `None` if the operating system has none: bytes derived from the clock could be
/// guessed.
pub fn secret<const N: usize>() -> Option<[u8; N]> {
    let mut bytes = [0; N];
    fill(&mut bytes).ok().map(|()| bytes)
}

fn fill(bytes: &mut [u8]) -> Result<(), getrandom::Error> {
    #[cfg(feature = "testing")]
    if let Some(world) = crate::simulated::World::current() {
        world.fill(bytes);
        return Ok(());
    }
    getrandom::fill(bytes)
}

/// Returns a random number from 0 to 1.
#[allow(clippy::cast_precision_loss, reason = "a jitter needs no 64 bits")]
pub fn fraction() -> f64 {
    u64::from_be_bytes(bytes()) as f64 / u64::MAX as f64
}
