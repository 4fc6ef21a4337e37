//! The answer about a service in encoded form, as the cache keeps it.
//!
//! Each record is encoded only once, without its owner (the name that the record belongs to). For
//! each request, the records are put into a new order, reduced to as many as the client accepts,
//! and joined into a message. This only copies bytes and doesn't read the catalog. The owner of
//! most records is the name in the question or the target of an SRV record, so the message has a
//! compression pointer of two bytes instead of that name.

use std::collections::HashMap;
use std::ops::Range;

use base::model::shuffle;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::{Name, RData, Record, RecordType};

use super::options::Options;
use super::recurse::HEADER_BYTES;
use super::response::{Request, Response, Validity, response_edns, response_metadata};
use super::truncate::{Additionals, AnswerCount, Selection, encode_truncated};
use super::wire::{
    Names, POINTER_MAX, encode_edns, encode_header, encode_name, encode_record_body,
};

/// Length of the type and class after the name in a question. Source: RFC 1035, section 4.1.2.
const TYPE_AND_CLASS_BYTES: usize = 4;
/// Memory for the list of addresses of one owner: the smallest allocation of a `Vec<usize>`.
const ADDRESS_LIST_BYTES: usize = 4 * size_of::<usize>();

/// The encoded records of an answer.
#[derive(Debug, Default)]
pub(super) struct EncodedAnswer {
    /// Names and records, which the other fields refer to.
    bytes: Vec<u8>,
    answers: Vec<Answer>,
    additionals: Vec<Additional>,
    owners: Vec<Owner>,
    /// Length of the domain that the names of the question and of all owners end with.
    zone_bytes: usize,
    /// Maximum number of answers in a response to any client.
    answers_max: usize,
}

/// A record whose owner is the name in the question.
#[derive(Debug)]
struct Answer {
    body: Range<usize>,
    /// For an SRV record, the position of its target in [`EncodedAnswer::owners`]. The record ends
    /// with the uncompressed name of the target.
    target: Option<usize>,
}

/// An additional record.
#[derive(Debug)]
struct Additional {
    body: Range<usize>,
    owner: usize,
}

/// The owner of additional records.
#[derive(Debug, Default)]
struct Owner {
    /// Its name, uncompressed.
    name: Range<usize>,
    /// Its addresses, as positions in [`EncodedAnswer::additionals`].
    addresses: Vec<usize>,
}

impl EncodedAnswer {
    /// Encodes `response` to a question about a name in the domain `zone`.
    ///
    /// Returns `None` if the response can't be reused for other clients. This is the case if the
    /// response has other records than the addresses and SRV records of a service, or is valid only
    /// for the exact name in the question.
    pub(super) fn new(response: &Response, zone: &Name) -> Option<Self> {
        let is_complete = response.cname_target.is_none() && response.srv_targets.is_empty();
        let is_plain = response.code == ResponseCode::NoError && response.authorities.is_empty();
        let is_of_service = response.has_udp_limit;
        if !is_complete || !is_plain || !is_of_service || response.is_name_specific {
            return None;
        }
        let zone_bytes = zone.iter().map(|label| label.len() + 1).sum();
        let mut encoded = Self { zone_bytes, answers_max: response.answers_max, ..Self::default() };
        let mut owners = HashMap::new();
        for record in &response.additionals {
            let owner = match owners.get(&record.name) {
                Some(owner) => *owner,
                None => encoded.add_owner(&record.name, &mut owners),
            };
            if matches!(record.record_type(), RecordType::A | RecordType::AAAA) {
                encoded.owners[owner].addresses.push(encoded.additionals.len());
            }
            let body = encoded.add_body(record)?;
            encoded.additionals.push(Additional { body, owner });
        }
        for record in &response.answers {
            let target = match &record.data {
                RData::SRV(srv) => Some(*owners.get(&srv.target)?),
                RData::A(_) | RData::AAAA(_) => None,
                _ => return None,
            };
            let body = encoded.add_body(record)?;
            encoded.answers.push(Answer { body, target });
        }
        encoded.bytes.shrink_to_fit();
        Some(encoded)
    }

    fn add_owner(&mut self, name: &Name, owners: &mut HashMap<Name, usize>) -> usize {
        let start = self.bytes.len();
        encode_name(name, &mut self.bytes);
        self.owners.push(Owner { name: start..self.bytes.len(), ..Owner::default() });
        owners.insert(name.clone(), self.owners.len() - 1);
        self.owners.len() - 1
    }

    fn add_body(&mut self, record: &Record) -> Option<Range<usize>> {
        let start = self.bytes.len();
        encode_record_body(record, &mut self.bytes)?;
        Some(start..self.bytes.len())
    }

    pub(super) fn answer_count(&self) -> usize {
        self.answers.len()
    }

    /// The approximate memory that this answer takes, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.len()
            + self.answers.len() * size_of::<Answer>()
            + self.additionals.len() * (size_of::<Additional>() + size_of::<usize>())
            + self.owners.len() * (size_of::<Owner>() + ADDRESS_LIST_BYTES)
    }

    /// An answer without records that takes this much memory.
    #[cfg(test)]
    pub(super) fn of_size(bytes: usize) -> Self {
        Self { bytes: vec![0; bytes], ..Self::default() }
    }

    /// The response to `request`, truncated to the length that the client accepts. `seed`
    /// determines the order of the answers.
    pub(super) fn respond(&self, request: &Request<'_>, options: &Options, seed: u64) -> Vec<u8> {
        let mut order: Vec<usize> = (0..self.answers.len()).collect();
        shuffle(&mut order, seed);
        let count = AnswerCount { total: order.len(), max: self.answers_max, has_udp_limit: true };
        encode_truncated(request, options, count, |selection| {
            let order = order.get(..selection.answers).unwrap_or_default();
            self.encode(request, options, order, selection)
        })
    }

    fn encode(
        &self,
        request: &Request<'_>,
        options: &Options,
        order: &[usize],
        selection: Selection,
    ) -> Vec<u8> {
        let size = HEADER_BYTES + request.question.len() + 64 * (order.len() + 1);
        let mut encoder = Encoder {
            answer: self,
            message: Vec::with_capacity(size),
            names: selection.names,
            question: request.question,
            name_positions: vec![None; self.owners.len()],
        };
        encoder.message.resize(HEADER_BYTES, 0);
        encoder.message.extend_from_slice(request.question);
        for at in order {
            encoder.answer(&self.answers[*at]);
        }
        let mut additionals = match selection.additionals {
            Additionals::All => self.additionals.iter().map(|it| encoder.additional(it)).count(),
            Additionals::TargetAddresses => encoder.target_addresses(order),
        };
        let Encoder { mut message, .. } = encoder;
        if let Some(edns) = request.edns {
            let edns = response_edns(edns, Validity::AllClients);
            additionals += usize::from(encode_edns(&edns, 0, &mut message));
        }
        let count = |number| u16::try_from(number).unwrap_or(u16::MAX);
        let counts = [1, count(order.len()), 0, count(additionals)];
        let header = encode_header(&response_metadata(request, options), counts);
        message[..HEADER_BYTES].copy_from_slice(&header);
        message
    }
}

/// Joins encoded records into a message.
struct Encoder<'a> {
    answer: &'a EncodedAnswer,
    message: Vec<u8>,
    names: Names,
    /// The question as received: its name, type and class.
    question: &'a [u8],
    /// The position of each owner's name in the message, if compression pointers can refer to it.
    name_positions: Vec<Option<u16>>,
}

impl Encoder<'_> {
    fn answer(&mut self, answer: &Answer) {
        match self.names {
            Names::Compressed => self.pointer(HEADER_BYTES),
            Names::Uncompressed => {
                let name = self.question.len() - TYPE_AND_CLASS_BYTES;
                self.message.extend_from_slice(&self.question[..name]);
            }
        }
        self.message.extend_from_slice(&self.answer.bytes[answer.body.clone()]);
        if let Some(owner) = answer.target {
            let length = self.answer.owners[owner].name.len();
            self.set_name_position(owner, self.message.len() - length);
        }
    }

    /// Adds the addresses of the targets of these answers without duplicates, and returns their
    /// number.
    fn target_addresses(&mut self, order: &[usize]) -> usize {
        let answer = self.answer;
        let mut count = 0;
        let mut seen = vec![false; answer.owners.len()];
        for owner in order.iter().filter_map(|at| answer.answers[*at].target) {
            if std::mem::replace(&mut seen[owner], true) {
                continue;
            }
            for at in &answer.owners[owner].addresses {
                self.additional(&answer.additionals[*at]);
                count += 1;
            }
        }
        count
    }

    fn additional(&mut self, record: &Additional) {
        match (self.names, self.name_positions[record.owner]) {
            (Names::Compressed, Some(at)) => self.pointer(usize::from(at)),
            (names, _) => self.owner_name(record.owner, names),
        }
        self.message.extend_from_slice(&self.answer.bytes[record.body.clone()]);
    }

    /// Adds an owner's name that is not in the message so far. If names are compressed, the name
    /// ends with a pointer to the domain in the question.
    fn owner_name(&mut self, owner: usize, names: Names) {
        let start = self.message.len();
        let name = &self.answer.bytes[self.answer.owners[owner].name.clone()];
        let zone_bytes = self.answer.zone_bytes;
        if names == Names::Compressed && zone_bytes > 0 {
            self.message.extend_from_slice(&name[..name.len() - zone_bytes - 1]);
            let zone = self.question.len() - TYPE_AND_CLASS_BYTES - zone_bytes - 1;
            self.pointer(HEADER_BYTES + zone);
        } else {
            self.message.extend_from_slice(name);
        }
        self.set_name_position(owner, start);
    }

    fn set_name_position(&mut self, owner: usize, at: usize) {
        if at <= POINTER_MAX && self.name_positions[owner].is_none() {
            self.name_positions[owner] = u16::try_from(at).ok();
        }
    }

    /// Adds a compression pointer to the position `to` in the message.
    fn pointer(&mut self, to: usize) {
        let to = u16::try_from(to).expect("a pointer refers to the first 16 KiB of a message");
        self.message.extend_from_slice(&(0xc000 | to).to_be_bytes());
    }
}
