//! The bytes of a contribution to a text. They are those of its `Serialize`, then of its `Returns` and its `Labels`, without empty
//! ones at the end. The blocks that the previous contribution of its writer had are not encoded or decoded again.

use bytes::Bytes;

use super::contribution::{Block, TextContribution};
use super::labels::Labels;
use super::returns::Returns;
use crate::schema::codec::{self, CodecError};

/// The first blocks of a contribution. Only the last block of a contribution can change.
#[derive(Clone, Debug, Default)]
pub(super) struct EncodedBlocks {
    count: usize,
    bytes: Bytes,
}

impl TextContribution {
    pub(super) fn encode(&mut self) -> Result<Bytes, CodecError> {
        let (known, mut out) = (&self.encoded, codec::encode(&(self.first, self.blocks.len()))?);
        out.reserve(2 * known.bytes.len() + self.text.len());
        let (start, count) = (out.len(), self.blocks.len().saturating_sub(1));
        out.extend_from_slice(&known.bytes);
        self.blocks[known.count..count].iter().try_for_each(|block| codec::encode_into(block, &mut out))?;
        let end = out.len();
        self.blocks[count..].iter().try_for_each(|block| codec::encode_into(block, &mut out))?;
        codec::encode_into(&(&self.text, &self.removed, &self.others), &mut out)?;
        if !self.returns.is_empty() || !self.labels.is_empty() {
            codec::encode_into(&self.returns, &mut out)?;
        }
        if !self.labels.is_empty() {
            codec::encode_into(&self.labels, &mut out)?;
        }
        self.encoded = EncodedBlocks { count, bytes: Bytes::copy_from_slice(&out[start..end]) };
        Ok(out.into())
    }

    pub(super) fn decode(mut bytes: &[u8], previous: Option<&Self>) -> Result<Self, CodecError> {
        let (first, length): (u64, usize) = codec::decode_from(&mut bytes)?;
        let (all, mut blocks) = (bytes, Vec::<Block>::new());
        let is_continued = |it: &&Self| it.encoded.count < length && all.starts_with(&it.encoded.bytes);
        if let Some(TextContribution { blocks: known, encoded, .. }) = previous.filter(is_continued) {
            blocks.reserve(known.len() + 1);
            blocks.extend_from_slice(&known[..encoded.count]);
            bytes = &bytes[encoded.bytes.len()..];
        }
        let (mut count, mut end) = (0, 0);
        while blocks.len() < length {
            (count, end) = (blocks.len(), all.len() - bytes.len());
            blocks.push(codec::decode_from(&mut bytes)?);
        }
        let (text, removed, others) = codec::decode_from(&mut bytes)?;
        let returns = if bytes.is_empty() { Returns::default() } else { codec::decode_from(&mut bytes)? };
        let labels = if bytes.is_empty() { Labels::default() } else { codec::decode(bytes)? };
        let encoded = EncodedBlocks { count, bytes: Bytes::copy_from_slice(&all[..end]) };
        Ok(TextContribution { first, blocks, text, removed, others, returns, labels, encoded })
    }
}
