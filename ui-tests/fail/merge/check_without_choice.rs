use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", check = Self::check)] // mistake
pub struct Trip {
    #[netabase(key)]
    id: u64,
    first_day: u32,
    last_day: u32,
}

impl Trip {
    fn check(&self) -> Result<(), &str> {
        if self.first_day <= self.last_day { Ok(()) } else { Err("it ends before it begins") }
    }
}

fn main() {
    let _ = Trip::range(1..2);
}
