//! Finds out whether this program reads everything that a stored value contains.

use serde_json::Value;

use super::{OTHER_KEYS, ValueFormat};
use crate::schema::codec::Encoding;
use crate::schema::outline::place;

impl ValueFormat {
    /// Fails if the value cannot be read, or if the record that is read lacks a part of it. Only JSON can show the latter.
    pub(in crate::schema) fn check_is_read_whole(&self, value: &[u8]) -> Result<(), String> {
        let (stored_keys, stored) = self.split(value)?;
        let (outline, keys) = self.outline_of(stored)?;
        if self.encoding == Encoding::Bincode {
            return Ok(());
        }
        if stored_keys != Some(keys) {
            return Err(OTHER_KEYS.to_owned());
        }
        let read = serde_json::to_vec(&outline).map_err(|error| error.to_string())?;
        if read == stored {
            return Ok(());
        }
        let parse = |text| serde_json::from_slice::<Value>(text).map_err(|error| error.to_string());
        let new_names: Vec<&str> = self.added_later.iter().filter_map(|path| path.rsplit("::").next()).collect();
        let (stored, read) = (parse(stored)?, parse(&read)?);
        first_loss(&stored, &read, &new_names)
            .map_or(Ok(()), |path| Err(format!("{} is lost or changed", place(&path))))
    }
}

/// Returns the path of the first value in `stored` that `read` lacks or has changed. `read` may have more fields, and a field or
/// a variant may have got one of the `new_names`.
fn first_loss<'v>(stored: &'v Value, read: &Value, new_names: &[&str]) -> Option<Vec<&'v str>> {
    let loss = |stored, read| first_loss(stored, read, new_names);
    match (stored, read) {
        (Value::Object(stored), Value::Object(read)) => stored.iter().find_map(|(name, value)| {
            let rest = loss(value, read.get(name).unwrap_or(&Value::Null))?;
            let mut renamed =
                new_names.iter().filter(|new| !stored.contains_key(**new)).filter_map(|new| read.get(*new));
            (!renamed.any(|renamed| loss(value, renamed).is_none())).then(|| [vec![name.as_str()], rest].concat())
        }),
        (Value::Array(stored), Value::Array(read)) if stored.len() == read.len() => {
            let in_order = stored.iter().zip(read).find_map(|(stored, read)| loss(stored, read))?;
            // The elements of a `HashSet` have another order each time.
            let [stored, read] = [stored, read].map(|elements| {
                let mut sorted: Vec<&Value> = elements.iter().collect();
                sorted.sort_by_cached_key(ToString::to_string);
                sorted
            });
            stored
                .into_iter()
                .zip(read)
                .any(|(stored, read)| first_loss(stored, read, new_names).is_some())
                .then_some(in_order)
        }
        (Value::Array(stored), Value::Null) if stored.is_empty() => None,
        (Value::String(_), Value::String(read)) if new_names.contains(&read.as_str()) => None,
        (Value::Number(stored), Value::Number(read)) if read.is_f64() && stored.as_f64() == read.as_f64() => None,
        _ => (stored != read).then(Vec::new),
    }
}
