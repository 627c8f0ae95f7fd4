//! Finds the parts of a record in JSON that its Rust type has accepted, but may not have kept.

use serde_json::Value;

use super::digits::significant_digits;
use super::parse::{WrongValue, expected, no_such_field};
use super::place::Place;
use super::shape::Node;
use crate::schema::codec::Encoding;
use crate::schema::descriptor::VersionDescriptor;
use crate::schema::shape::Meaning;

/// A member of the given record that the stored one lacks. serde may have ignored it, or read it under an alias.
#[derive(Debug)]
pub struct AbsentMember {
    /// Its JSON pointer in the given record.
    pub pointer: String,
    /// The names on that path, without positions. Members with the same ones have the same cause.
    pub names: Vec<String>,
    /// The message for the case that serde has ignored it.
    pub refusal: String,
}

enum Step<'j> {
    Member(&'j str),
    Element(usize),
}

impl VersionDescriptor {
    /// Returns whether [`absent_members`](Self::absent_members) can find anything in a draft of this version.
    pub fn may_lose_values(&self) -> bool {
        let is_lossy =
            |form: &_| matches!(Meaning::of(form), Some(Meaning::Decimal | Meaning::Date | Meaning::LocalTime));
        self.encoding == Encoding::Json || self.for_tools.fields.meanings.iter().any(|(_, form)| form.has(&is_lossy))
    }

    /// Compares a record with the result of storing it.
    ///
    /// # Errors
    /// The path of a value that was rounded or cut.
    pub fn absent_members(&self, given: &Value, stored: &Value) -> Result<Vec<AbsentMember>, String> {
        let mut comparison = Comparison { record: stored, path: Vec::new(), absent: Vec::new() };
        comparison.compare(Place::root(self.json_shape())?, given, stored)?;
        Ok(comparison.absent)
    }

    /// Returns a record without the members that are no fields. In a version in JSON, serde skips those itself.
    pub fn without_unknown_members(&self, mut record: Value) -> Value {
        if self.encoding == Encoding::Bincode {
            // A record that is nested too deeply is refused later.
            let _ = Place::root(self.json_shape()).and_then(|root| remove_unknown(root, &mut record));
        }
        record
    }
}

fn remove_unknown(place: Place<'_>, json: &mut Value) -> Result<(), String> {
    match json {
        Value::Object(members) => {
            if let Node::Object(object) = place.node {
                members.retain(|name, _| object.member(name).is_some());
            }
            members.iter_mut().try_for_each(|(name, value)| remove_unknown(place.member(name)?, value))
        }
        Value::Array(elements) => {
            elements.iter_mut().enumerate().try_for_each(|(at, value)| remove_unknown(place.element(at)?, value))
        }
        _ => Ok(()),
    }
}

struct Comparison<'j> {
    /// The whole stored record.
    record: &'j Value,
    path: Vec<Step<'j>>,
    absent: Vec<AbsentMember>,
}

impl<'j> Comparison<'j> {
    fn compare(&mut self, place: Place<'_>, given: &'j Value, stored: &Value) -> Result<(), String> {
        match (place.node, given) {
            (Node::Merged(_), _) => {}
            (_, Value::Object(members)) => {
                let object = if let Node::Object(object) = place.node { Some(object) } else { None };
                for (name, value) in members {
                    self.path.push(Step::Member(name));
                    if stored.get(name).is_some() || object.is_some_and(|object| object.member(name).is_some()) {
                        self.compare(place.member(name)?, value, &stored[name])?;
                    } else {
                        self.note_absence(no_such_field(object));
                    }
                    self.path.pop();
                }
            }
            (_, Value::Array(elements)) => {
                for (position, element) in elements.iter().enumerate() {
                    self.path.push(Step::Element(position));
                    self.compare(place.element(position)?, element, &stored[position])?;
                    self.path.pop();
                }
            }
            (Node::Meant { meaning: Meaning::Decimal, .. }, _) => self.check_decimal(given, stored)?,
            (Node::Meant { meaning: Meaning::Date, .. }, Value::String(text)) if has_time_of_day(text) => {
                return Err(self.at_path(expected("a date without a time", given)));
            }
            (Node::Meant { meaning: Meaning::LocalTime, .. }, _) if has_zone(given) && !has_zone(stored) => {
                return Err(self.at_path(expected("a date and a time without an offset or a zone", given)));
            }
            _ => {}
        }
        Ok(())
    }

    fn check_decimal(&self, given: &Value, stored: &Value) -> Result<(), String> {
        let text = given.as_str().map_or_else(|| given.to_string(), str::to_owned);
        let digits = significant_digits(&text);
        let reason = match given {
            _ if digits.len() <= f64::DIGITS as usize => return Ok(()),
            // The parser of JSON has rounded the number, unless the field is a float itself.
            Value::Number(number) if number.is_f64() && !stored.is_number() => "may be rounded: write it in quotes",
            // A set has another order than the given array.
            _ if self.record.to_string().replace('.', "").contains(&digits) => return Ok(()),
            _ => "has more digits than the field can store: round it",
        };
        Err(self.at_path(WrongValue::new(format!("{given} {reason}"))))
    }

    fn note_absence(&mut self, refusal: WrongValue) {
        let mut pointer = String::new();
        let mut names = Vec::new();
        for step in &self.path {
            pointer.push('/');
            match step {
                Step::Member(name) => {
                    pointer.push_str(&name.replace('~', "~0").replace('/', "~1"));
                    names.push((*name).to_owned());
                }
                Step::Element(position) => pointer.push_str(&position.to_string()),
            }
        }
        self.absent.push(AbsentMember { pointer, names, refusal: self.at_path(refusal) });
    }

    fn at_path(&self, error: WrongValue) -> String {
        let within = |error: WrongValue, step: &Step<'_>| match step {
            Step::Member(name) => error.within(name),
            Step::Element(position) => error.within(position),
        };
        self.path.iter().rev().fold(error, within).to_string()
    }
}

/// Returns whether a date is followed by another time than midnight.
fn has_time_of_day(text: &str) -> bool {
    let time = after_date(text);
    time.contains(':') && time.contains(|digit| ('1'..='9').contains(&digit))
}

fn has_zone(moment: &Value) -> bool {
    after_date(moment.as_str().unwrap_or_default()).contains(['+', '-', '[', 'Z', 'z'])
}

fn after_date(text: &str) -> &str {
    text.split_once(['T', 't', ' ']).map_or("", |(_, time)| time)
}
