//! Checks of the source code, its documentation and its dependencies.

mod architecture;
mod licences;
mod manual;
