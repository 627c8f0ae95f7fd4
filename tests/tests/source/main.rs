//! Checks of the source code and of its dependencies.

mod architecture;
mod licences;
