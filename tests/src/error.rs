//! The error of the test harness.

/// The error of a test, as text.
#[derive(Debug)]
pub struct TestError(pub String);

impl std::fmt::Display for TestError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for TestError {}

/// Turns any error or reason into the error of a test.
pub fn failed(reason: impl std::fmt::Display) -> TestError {
    TestError(reason.to_string())
}
