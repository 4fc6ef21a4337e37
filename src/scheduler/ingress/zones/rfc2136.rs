//! The provider `rfc2136`: dynamic updates, signed with TSIG (RFC 8945).

use base::time::wall_seconds;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hickory_proto::op::update_message::UpdateMessage as _;
use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::rdata::TXT;
use hickory_proto::rr::rdata::tsig::{TsigAlgorithm, TsigError};
use hickory_proto::rr::{self, DNSClass, RData, RecordType, TSigner};

use super::editor::{Data, Record, ZoneError};
use super::wire::{data_of, full_name, over_tcp, question};

/// By how many seconds the clocks of both ends may differ. Source: RFC 8945, section 10.
const FUDGE: u16 = 300;
/// Maximum length of one string of a TXT record. Source: RFC 1035, section 3.3.
const STRING_BYTES_MAX: usize = 255;

type Result<T> = std::result::Result<T, ZoneError>;

/// The primary name server of a zone.
pub(super) struct NameServer<'a> {
    address: &'a str,
    zone: &'a str,
    signer: TSigner,
}

impl<'a> NameServer<'a> {
    pub(super) fn new(
        address: &'a str,
        zone: &'a str,
        (key_name, algorithm, secret): (&str, &str, &str),
    ) -> Result<Self> {
        let algorithm = match algorithm {
            "hmac-sha256" => TsigAlgorithm::HmacSha256,
            "hmac-sha384" => TsigAlgorithm::HmacSha384,
            "hmac-sha512" => TsigAlgorithm::HmacSha512,
            _ => {
                return Err(ZoneError::failed(
                    "the algorithm must be hmac-sha256, hmac-sha384 or hmac-sha512",
                ));
            }
        };
        let secret = BASE64_STANDARD
            .decode(secret)
            .or(Err(ZoneError::failed("the key is not in base64")))?;
        let name = full_name(key_name).map_err(|error| {
            ZoneError::failed(format!("the name of the key is invalid: {error}"))
        })?;
        let signer = TSigner::new(secret, algorithm, name, FUDGE).map_err(ZoneError::failed)?;
        Ok(Self { address, zone, signer })
    }

    pub(super) async fn list(&self, name: &str) -> Result<Vec<Record>> {
        // A question would get the records of a wildcard. The condition of an update doesn't (RFC 2136, section 2.4.5).
        let owner = full_name(name).map_err(ZoneError::failed)?;
        let mut is_unused = rr::Record::update0(owner.clone(), 0, RecordType::ANY);
        is_unused.dns_class = DNSClass::NONE;
        let mut check = self.update()?;
        check.add_pre_requisite(is_unused);
        if self.send(check, &[ResponseCode::YXDomain]).await?.metadata.response_code
            == ResponseCode::NoError
        {
            return Ok(Vec::new());
        }

        let mut records = Vec::new();
        for kind in [RecordType::CNAME, RecordType::A, RecordType::AAAA, RecordType::TXT] {
            let asked = question(name, kind).map_err(ZoneError::failed)?;
            let answer = self.send(asked, &[ResponseCode::NXDomain]).await?;
            let own = answer
                .answers
                .iter()
                .filter(|found| found.name == owner && found.record_type() == kind);
            records.extend(own.filter_map(|found| data_of(&found.data)).map(Record::from));
        }
        Ok(records)
    }

    pub(super) async fn add(&self, name: &str, data: &Data, ttl: u32) -> Result<()> {
        self.change([record(name, data, ttl)?]).await
    }

    pub(super) async fn remove(&self, name: &str, data: &Data) -> Result<()> {
        self.change([removal(name, data)?]).await
    }

    /// One update is atomic, so the name has no gap. This also sets a TTL, because Knot ignores the addition of a record
    /// that it has.
    pub(super) async fn replace(&self, name: &str, old: &Data, new: &Data, ttl: u32) -> Result<()> {
        self.change([removal(name, old)?, record(name, new, ttl)?]).await
    }

    async fn change(&self, records: impl IntoIterator<Item = rr::Record>) -> Result<()> {
        let mut update = self.update()?;
        update.add_updates(records);
        self.send(update, &[]).await.map(drop)
    }

    fn update(&self) -> Result<Message> {
        let mut message = question(self.zone, RecordType::SOA).map_err(ZoneError::failed)?;
        message.metadata.op_code = OpCode::Update;
        Ok(message)
    }

    /// Fails unless the answer is signed, and has no error or an `expected` one.
    async fn send(&self, mut message: Message, expected: &[ResponseCode]) -> Result<Message> {
        let address = self.address;
        let verifier = message.finalize(&self.signer, wall_seconds()).map_err(ZoneError::failed)?;
        let bytes = message.to_vec().map_err(ZoneError::failed)?;
        let bytes = over_tcp(address, &bytes).await;
        let bytes = bytes.map_err(|error| {
            ZoneError::failed(format!("{address} can't be reached over TCP: {error}"))
        })?;
        let answer = Message::from_vec(&bytes).map_err(ZoneError::failed)?;

        let code = answer.metadata.response_code;
        if code != ResponseCode::NoError && !expected.contains(&code) {
            return Err(ZoneError::failed(format!("{address} refuses: {}", self.explain(&answer))));
        }
        if verifier.is_none_or(|mut verifier| verifier.verify(&bytes).is_err()) {
            return Err(ZoneError::failed(format!(
                "the answer of {address} is not signed with the key"
            )));
        }
        Ok(answer)
    }

    fn explain(&self, answer: &Message) -> String {
        let (zone, code) = (self.zone, answer.metadata.response_code);
        match answer.signature().and_then(|signature| signature.data.error) {
            Some(TsigError::BadKey) => {
                format!("it has no key with this name and algorithm that may update {zone}")
            }
            Some(TsigError::BadSig) => "the secret of the key is wrong".to_owned(),
            Some(TsigError::BadTime) => {
                format!("its clock differs from this server's by more than {FUDGE} s")
            }
            _ if matches!(
                code,
                ResponseCode::NotAuth | ResponseCode::NotZone | ResponseCode::Refused
            ) =>
            {
                format!(
                    "{code}; it must be the primary of {zone}, and let the key update A, AAAA and TXT there"
                )
            }
            _ => code.to_string(),
        }
    }
}

fn removal(name: &str, data: &Data) -> Result<rr::Record> {
    let mut record = record(name, data, 0)?;
    record.dns_class = DNSClass::NONE;
    Ok(record)
}

fn record(name: &str, data: &Data, ttl: u32) -> Result<rr::Record> {
    let data = match data {
        Data::Address(address) => RData::from(*address),
        Data::Text(text) => RData::TXT(
            TXT::try_new(text.as_bytes().chunks(STRING_BYTES_MAX)).map_err(ZoneError::failed)?,
        ),
        Data::Alias(_) => return Err(ZoneError::failed("Portolan writes no CNAME")),
    };
    Ok(rr::Record::from_rdata(full_name(name).map_err(ZoneError::failed)?, ttl, data))
}
