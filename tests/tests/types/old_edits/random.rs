//! Random edits give the same record in an old app as in a new one, or they are refused. An attribute or a `From` has added the field.

use std::collections::BTreeMap;

use netabase::testing::Random;
use netabase_schema::schema::evolution::Incomplete;
use netabase_tests::{impl_from, scoped};
use serde::{Deserialize, Serialize};

use super::{by_names, edited};

/// These edits must succeed.
const USUAL_EDITS: usize = 6;
const EDITS: usize = 14;

/// Declares the types and the edits of one version, with these further fields in a `Stop` and a `Card`.
macro_rules! app {
    ($version:ident { $($added:tt)* }) => {
        #[allow(clippy::needless_update, reason = "only one version has further fields")]
        mod $version {
            use super::*;

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(super) struct Stop { pub(super) street: String, $($added)* }

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(super) struct Card {
                #[serde(rename = "Id")]
                pub(super) id: u8,
                pub(super) text: String,
                $($added)*
            }

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(super) struct Tour {
                pub(super) title: String,
                pub(super) from: Stop,
                pub(super) days: [Vec<Stop>; 2],
                pub(super) maps: [BTreeMap<u8, Stop>; 2],
                pub(super) current: Option<Card>,
                pub(super) columns: [Vec<Card>; 2],
            }

            impl Tour {
                /// No part has the number `new` yet.
                pub(super) fn edit(&mut self, kind: usize, random: &mut Random, new: u8) {
                    let text = new.to_string();
                    let [one, other] = [(); 2].map(|()| random.index(2));
                    let Tour { title, from, days, maps, current, columns } = self;
                    match kind {
                        0 => *title = text,
                        1 => from.street = text,
                        2 => days[one].push(Stop { street: text, ..Stop::default() }),
                        3 => columns[one].insert(0, Card { id: new, text, ..Card::default() }),
                        4 => columns[one].iter_mut().take(1).for_each(|card| card.text = text.clone()),
                        5 => columns[one].truncate(1),
                        6 => days[one].iter_mut().take(1).for_each(|stop| stop.street = text.clone()),
                        7 => days[one].reverse(),
                        8 => days[one].pop().into_iter().for_each(|stop| days[other].insert(0, stop)),
                        9 => columns[one].pop().into_iter().for_each(|card| columns[other].insert(0, card)),
                        10 => *current = columns[one].pop(),
                        11 => maps[one].pop_first().into_iter().for_each(|(_, stop)| _ = maps[other].insert(new, stop)),
                        12 => maps[one].values_mut().take(1).for_each(|stop| stop.street = text.clone()),
                        _ => days[one].truncate(1),
                    }
                }
            }
        }
    };
}

app!(old {});
app!(new { #[serde(default)] pub(super) note: u8 });

scoped!(Old() { tour: old::Tour });
scoped!(Declared(since(2, "Stop::note"), since(2, "Card::note")) { tour: new::Tour });
scoped!(Converted(version = 2, from = Old, into = Old) { tour: new::Tour });
impl_from!(Old => Converted, by_names);
impl_from!(Converted => Old, by_names);

fn any_tour(random: &mut Random) -> new::Tour {
    let mut numbers = (1..100).map(|number| (number, if random.happens(600) { number } else { 0 }));
    let stop = |(number, note): (u8, u8)| new::Stop { street: number.to_string(), note };
    let card = |(id, note): (u8, u8)| new::Card { id, text: id.to_string(), note };
    new::Tour {
        title: String::new(),
        from: numbers.next().map(stop).unwrap_or_default(),
        days: [3, 1].map(|length| numbers.by_ref().take(length).map(stop).collect()),
        maps: [2, 0].map(|length| numbers.by_ref().take(length).map(|it| (it.0, stop(it))).collect()),
        current: numbers.next().map(card),
        columns: [3, 1].map(|length| numbers.by_ref().take(length).map(card).collect()),
    }
}

#[test]
fn each_unseen_value_is_kept_or_its_edit_is_refused() {
    let mut refusals = 0;
    for seed in 0..500 {
        let mut random = Random::new(seed);
        let stored = any_tour(&mut random);
        let kinds = Vec::from_iter((0..=random.index(3)).map(|_| random.index(EDITS)));

        let mut expected = stored.clone();
        let mut choices = Random::new(seed);
        kinds.iter().zip(100..).for_each(|(kind, new)| expected.edit(*kind, &mut choices, new));
        let edit = |old: &mut Old| {
            let mut choices = Random::new(seed);
            kinds.iter().zip(100..).for_each(|(kind, new)| old.tour.edit(*kind, &mut choices, new));
        };

        let declared = edited(&Declared { id: 1, tour: stored.clone() }, edit).map(|it| it.tour);
        for result in [declared, edited(&Converted { id: 1, tour: stored.clone() }, edit).map(|it| it.tour)] {
            match result {
                Ok(tour) => assert_eq!(tour, expected, "seed {seed}: {kinds:?} on {stored:?}"),
                Err(Incomplete::Conflict { .. }) if kinds.iter().any(|kind| *kind >= USUAL_EDITS) => refusals += 1,
                Err(error) => panic!("seed {seed}: {kinds:?} on {stored:?}: {error}"),
            }
        }
    }
    assert!(refusals > 0, "no edit was ambiguous");
}
