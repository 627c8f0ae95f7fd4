//! The program of a node process. Both tiers build it, since Cargo gives a test only the binaries of its own package.

fn main() -> std::process::ExitCode {
    netabase_tests::run_node()
}
