//! Decides whether an outcome is right, and then applies its call to the model.
//!
//! The library may choose a generated number, one of several reasons to refuse a call, and whether the rules refuse a write of
//! a transaction at once or at its commit. Everything else has one right answer.

use serde_json::{Value, json};

use super::{Caller, Effect, Model};
use crate::Checked;
use crate::call::{Call, Op, Outcome, Refusal, Row, Table, Transaction, number, show};

/// Judges calls that began at the same time, in one order.
pub(crate) struct Judge<'m> {
    before: &'m Model,
    model: Model,
}

impl<'m> Judge<'m> {
    pub(crate) fn new(before: &'m Model) -> Self {
        Judge { before, model: before.clone() }
    }

    pub(crate) fn into_model(self) -> Model {
        self.model
    }

    pub(crate) fn check(&mut self, caller: Caller, call: &Call, outcome: &Outcome) -> Checked {
        match (&call.op, outcome) {
            (Op::Transaction(transaction), Outcome::Transaction { outcomes, run, refusal }) => {
                self.transaction(caller, &transaction.in_run(*run), outcomes, refusal.as_ref())
            }
            (Op::Transaction(_), _) => Err("the transaction must return the outcomes of its calls".into()),
            (Op::Operations(calls), _) => self.operations(caller, calls, outcome),
            (Op::PutAll(rows) | Op::Import(rows), _) => self.put_all(caller, call.table, rows, outcome),
            (Op::CreateAll(rows), _) => self.create_all(caller, call.table, rows, outcome),
            _ if caller.is_device && call.table == Table::Note => self.on_device(caller, call, outcome),
            _ => {
                let effect = self.effect(caller, call, outcome)?;
                self.conclude(effect, outcome)
            }
        }
    }

    /// Returns the effect of a single call. A new record gets the number of the outcome, if that is a valid one.
    fn effect(&self, caller: Caller, call: &Call, outcome: &Outcome) -> Checked<Effect> {
        let Op::Create(row) = &call.op else { return Ok(self.model.effect(caller, call)) };
        let table = call.table;
        let id = match outcome {
            Outcome::Returned(created) => number(&created["id"]),
            // A refused call shows no number. No other call names this one.
            _ => self.model.highest_number(table) + (1 << 40),
        };

        let highest = self.before.highest_number(table);
        if id <= highest || self.model.used_numbers.contains(&(table, id)) {
            return Err(format!("the generated number {id} must be unused, and above {highest}").into());
        }

        let mut row = row.clone();
        row["id"] = json!(id);
        Ok(self.model.effect(caller, &Call { table, op: Op::Create(row) }))
    }

    fn conclude(&mut self, effect: Effect, outcome: &Outcome) -> Checked {
        compare(&effect, outcome)?;
        if !effect.is_refused() {
            self.model.apply(effect);
        }
        Ok(())
    }

    /// The records before a refused one stay.
    fn put_all(&mut self, caller: Caller, table: Table, rows: &[Row], outcome: &Outcome) -> Checked {
        let mut existed = false;
        let mut may_have_existed = false;
        for row in rows {
            let effect = self.model.effect(caller, &Call { table, op: Op::Put(row.clone()) });
            if effect.is_refused() {
                return compare(&effect, outcome);
            }
            may_have_existed |= effect.may_have_existed;
            existed |= effect.value == true;
            self.model.apply(effect);
        }
        compare(&Effect { value: json!(existed), may_have_existed, ..Effect::default() }, outcome)
    }

    fn create_all(&mut self, caller: Caller, table: Table, rows: &[Row], outcome: &Outcome) -> Checked {
        let created = match outcome {
            Outcome::Returned(Value::Array(created)) if created.len() == rows.len() => created,
            _ => return Err(format!("expected {} new records, got {}", rows.len(), show(outcome)).into()),
        };
        if !created.is_sorted_by_key(|row| number(&row["id"])) {
            return Err("the generated numbers must ascend".into());
        }

        for (row, created) in rows.iter().zip(created) {
            self.check(caller, &Call { table, op: Op::Create(row.clone()) }, &Outcome::Returned(created.clone()))?;
        }
        Ok(())
    }

    fn on_device(&mut self, caller: Caller, call: &Call, outcome: &Outcome) -> Checked {
        let mut effect = self.model.effect(caller, call);
        // A write that changes no field leaves nothing to upload, and so nothing to refuse.
        let is_unchanged = effect.changes.iter().all(|(id, after)| self.model.get(id.0, &id.1) == after.as_ref());
        if is_unchanged && !outcome.is_refused() {
            effect.refusals.retain(|refusal| *refusal != Refusal::NotAllowed);
        }
        compare(&effect, outcome)?;

        if matches!(call.op, Op::RemoveAll(_)) || !effect.is_refused() {
            effect.changes.retain(|id, after| self.model.may_write(caller.user, id, after.as_ref()));
            self.model.apply(effect);
        }
        Ok(())
    }

    fn transaction(
        &mut self,
        mut caller: Caller,
        transaction: &Transaction,
        outcomes: &[Outcome],
        refusal: Option<&Refusal>,
    ) -> Checked {
        if outcomes.len() != transaction.calls.len() {
            return Err("the closure must run to its end".into());
        }
        let mut rolled_back = self.model.clone();
        let mut expected = None;
        for (call, outcome) in transaction.calls.iter().zip(outcomes) {
            let mut effect = self.effect(caller, call, outcome)?;
            if effect.refusals == [Refusal::NotAllowed] && !outcome.is_refused() {
                expected = effect.refusals.pop();
            }
            charge_cascade(&mut caller, &mut effect);

            // The other call of a race can make a write invalid after the closure has made it.
            let final_refusal = refusal.filter(|refusal| **refusal == Refusal::NotAllowed);
            if !outcome.is_refused() && final_refusal.is_some_and(|refusal| effect.refusals.contains(refusal)) {
                self.model = rolled_back;
                return compare(&Effect { refusals: Vec::new(), ..effect }, outcome);
            }
            self.conclude(effect, outcome).map_err(|error| format!("{call}: {error}"))?;

            // A `Store` rolls its counter back with the records. A cluster has given the number out.
            if let (Op::Create(_), Outcome::Returned(row), Some(_)) = (&call.op, outcome, caller.cascade_max) {
                rolled_back.used_numbers.insert((call.table, number(&row["id"])));
            }
        }

        if transaction.aborts {
            expected = Some(Refusal::Aborted);
        }
        if refusal != expected.as_ref() {
            return Err(format!("the error of the transaction must be {expected:?}, not {refusal:?}").into());
        }
        if refusal.is_some() {
            self.model = rolled_back;
        }
        Ok(())
    }

    fn operations(&mut self, mut caller: Caller, calls: &[Call], outcome: &Outcome) -> Checked {
        let rolled_back = self.model.clone();
        for (position, call) in calls.iter().enumerate() {
            let own_outcome = match outcome {
                Outcome::Transaction { outcomes, .. } => &outcomes[position],
                _ => &Outcome::Done,
            };
            let mut effect = self.effect(caller, call, own_outcome)?;
            charge_cascade(&mut caller, &mut effect);
            if effect.is_refused() {
                // The rules may refuse a later operation first.
                effect.refuse_if(
                    caller.user.is_some() && calls.iter().any(|it| it.table == Table::Member),
                    Refusal::NotAllowed,
                );
                self.model = rolled_back;
                return compare(&effect, outcome);
            }
            self.conclude(effect, own_outcome)?;
        }
        if outcome.is_refused() { Err("the transaction must succeed".into()) } else { Ok(()) }
    }
}

/// Counts a cascade towards the limit of its transaction. A refused one does not count.
fn charge_cascade(caller: &mut Caller, effect: &mut Effect) {
    let Some(left) = &mut caller.cascade_max else { return };
    effect.refuse_if(effect.cascaded > *left, Refusal::CascadeTooLarge);
    if !effect.is_refused() {
        *left -= effect.cascaded;
    }
}

fn compare(effect: &Effect, outcome: &Outcome) -> Checked {
    match outcome {
        Outcome::Refused(refusal) if effect.refusals.contains(refusal) => Ok(()),
        Outcome::Refused(Refusal::NotAllowed) if effect.may_be_forbidden => Ok(()),
        _ if effect.is_refused() => Err(format!("expected one of {:?}, got {}", effect.refusals, show(outcome)).into()),
        Outcome::Returned(value) if *value == effect.value => Ok(()),
        Outcome::Returned(value) if effect.may_have_existed && *value == true => Ok(()),
        Outcome::Done if !effect.value.is_null() => Ok(()),
        _ => Err(format!("expected {}, got {}", show(&effect.value), show(outcome)).into()),
    }
}
