//! A live query whose results refer to the previous one, so that a web page gets only the records that have changed.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use serde::Serialize;
use serde_json::Value;

use super::JsonLive;
use crate::collections::HashMap;
use crate::error::{Error, Result};

/// Only `netabase-javascript` uses it. Unlike `JsonLive`, it leaves the time of each read to its caller.
#[doc(hidden)]
#[derive(Debug)]
pub struct JsonLiveEdits {
    live: JsonLive,
    /// The stored values of the last result. `None` before the first one.
    last: Option<Vec<Bytes>>,
}

/// A result.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Edits {
    has_changed: bool,
    parts: Vec<Part>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Part {
    /// A range of the last result.
    Kept {
        start: usize,
        end: usize,
    },
    New {
        record: Value,
    },
}

impl JsonLiveEdits {
    pub fn new(live: JsonLive) -> Self {
        JsonLiveEdits { live, last: None }
    }

    /// Is ready when the result may have changed. `None` after a shutdown.
    pub fn poll_stale(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<()>>> {
        match ready!(self.live.poll_switch(cx)) {
            Err(Error::ShutDown) => return Poll::Ready(None),
            switched => switched?,
        }
        self.live.running.values.poll_stale(cx)
    }

    /// Call it before each series of `poll_edits`, whose result then has all writes that have returned.
    pub fn begin_read(&mut self) {
        self.live.running.values.read_again();
    }

    /// With `is_whole`, the result has no kept parts. `None` after a shutdown.
    pub fn poll_edits(&mut self, is_whole: bool, cx: &mut Context<'_>) -> Poll<Option<Result<impl Serialize + use<>>>> {
        match ready!(self.live.poll_switch(cx)) {
            Err(Error::ShutDown) => return Poll::Ready(None),
            switched => switched?,
        }
        let Some(values) = ready!(self.live.running.values.poll_next(cx)?) else { return Poll::Ready(None) };
        let values = values.to_vec();
        Poll::Ready(Some(self.edits_to(values, is_whole)))
    }

    fn edits_to(&mut self, values: Vec<Bytes>, is_whole: bool) -> Result<Edits> {
        let records = &self.live.query.records;
        let record_type = records.record_type(&self.live.query.record_type)?;
        let known = if is_whole { &[] } else { self.last.as_deref().unwrap_or_default() };
        let positions: HashMap<&Bytes, usize> = known.iter().zip(0..).collect();

        let mut parts = Vec::new();
        for value in &values {
            let Some(&position) = positions.get(value) else {
                parts.push(Part::New { record: record_type.to_json(value) });
                continue;
            };
            match parts.last_mut() {
                Some(Part::Kept { end, .. }) if *end == position => *end += 1,
                _ => parts.push(Part::Kept { start: position, end: position + 1 }),
            }
        }

        let has_changed = self.last.as_ref() != Some(&values);
        self.last = Some(values);
        Ok(Edits { has_changed, parts })
    }
}
