//! The intended differences between our DNS responses and those of the real Consul 1.8.7.

use super::dns_compare::{Answer, KnownDifference, Part};

use Part::{Additional, Answers, Authority, Code, Edns, Flags};

/// Applies to every truncated response.
pub(super) static TRUNCATION_FLAG: KnownDifference = KnownDifference {
    name: "a truncated response has the TC flag",
    reason: "enable_truncate is on by default, because a client without the flag would use \
     only a part of the instances",
    parts: &[Flags],
    applies: |theirs, ours| {
        let more: Vec<_> = ours.flags.difference(&theirs.flags).collect();
        more == [&"tc"] && theirs.flags.is_subset(&ours.flags)
    },
};

/// Applies to the additional section.
pub(super) static NO_DUPLICATE_ADDITIONALS: KnownDifference = KnownDifference {
    name: "the additional section has each record once",
    reason: "Consul repeats a node's address and metadata for each of its instances",
    parts: &[Additional],
    applies: |theirs, ours| {
        let mut theirs = theirs.additional.clone();
        theirs.dedup();
        theirs == ours.additional
    },
};

pub(super) static SIZE_LIMIT: KnownDifference = KnownDifference {
    name: "no response exceeds the client's size limit",
    reason: "Consul sends a single answer with all its additional records (fixed later, #10009)",
    parts: &[Additional],
    applies: |theirs, ours| theirs.bytes > 512 && ours.bytes <= 512,
};

pub(super) static EDNS_IN_REFUSAL: KnownDifference = KnownDifference {
    name: "a REFUSED response has an OPT record too",
    reason: "RFC 6891, section 6.1.1",
    parts: &[Edns],
    applies: |theirs, ours| ours.code == "REFUSED" && theirs.edns.is_empty(),
};

pub(super) static CASE_IS_PRESERVED: KnownDifference = KnownDifference {
    name: "every answer preserves the case of the question",
    reason: "resolvers that randomize the case to detect spoofing check it",
    parts: &[Answers],
    applies: |theirs, ours| {
        theirs.answers
            == ours
                .answers
                .iter()
                .map(|it| it.to_lowercase().replace(" in a ", " IN A "))
                .collect::<Vec<_>>()
    },
};

pub(super) static INCOMPLETE_QUESTION: KnownDifference = KnownDifference {
    name: "an incomplete question is malformed",
    reason: "Consul treats the missing bytes as zero",
    parts: &[Code, Flags, Part::Question, Authority],
    applies: |_, ours| ours.code == "FORMERR",
};

pub(super) static INVALID_MESSAGE: KnownDifference = KnownDifference {
    name: "an invalid message is refused",
    reason: "RFC 6891, section 6.1.1, allows one OPT record, with an empty name; Consul \
     ignores violations, and answers a NOTIFY like a query",
    parts: &[Code, Flags, Part::Question, Answers, Edns],
    applies: |theirs, ours| {
        let refused = ["FORMERR", "NOTIMP"].contains(&ours.code.as_str());
        theirs.code == "NOERROR" && refused && ours.answers.is_empty()
    },
};

pub(super) static SPECIAL_CHARACTERS: KnownDifference = KnownDifference {
    name: "a name with special characters is found",
    reason: "Consul looks up the escaped form of the name, with backslashes",
    parts: &[Code, Answers, Authority],
    applies: |theirs, ours| is_missing(theirs) && ours.answers.len() == 1,
};

/// Applies to responses from recursors.
pub(super) static RECURSION_IS_OFFERED: KnownDifference = KnownDifference {
    name: "a response from a recursor has the RA flag",
    reason: "we offer recursion whatever the recursor offers; Consul copies the recursor's flag",
    parts: &[Flags],
    applies: |theirs, ours| {
        let more: Vec<_> = ours.flags.difference(&theirs.flags).collect();
        more == [&"ra"] && theirs.flags.is_subset(&ours.flags)
    },
};

/// Applies to responses that are truncated at 512 bytes.
pub(super) static OPT_RECORD_SIZE: KnownDifference = KnownDifference {
    name: "the OPT record counts towards the size limit",
    reason: "Consul 1.8 adds it to a response that is already full (fixed later, #10009)",
    parts: &[Answers, Additional],
    applies: |theirs, ours| {
        let one_less = [("5 SRV", "4 SRV"), ("5 A", "4 A")];
        let pairs = [(&theirs.answers, &ours.answers), (&theirs.additional, &ours.additional)];
        ours.edns == "512 bytes"
            && pairs.iter().zip(one_less).all(|((theirs, ours), (five, four))| {
                **theirs == [five.to_owned()] && **ours == [four.to_owned()]
            })
    },
};

pub(super) static UNKNOWN_PTR: KnownDifference = KnownDifference {
    name: "the reverse lookup of an unknown address is NXDOMAIN",
    reason: "Consul 1.8 returns SERVFAIL, which makes resolvers retry; later versions return NXDOMAIN",
    parts: &[Code, Flags, Authority],
    applies: |theirs, ours| theirs.code == "SERVFAIL" && is_missing(ours),
};

pub(super) static PTR_ONLY_FOR_PTR: KnownDifference = KnownDifference {
    name: "PTR records answer only PTR queries",
    reason: "Consul answers every query under arpa with PTR records; RFC 1034 has none for A",
    parts: &[Answers, Authority],
    applies: |theirs, ours| theirs.answers.len() == 1 && is_empty(ours),
};

pub(super) static ADDRESS_TYPE: KnownDifference = KnownDifference {
    name: "an address answers only a query of its type",
    reason: "later versions of Consul return no record either (#10401)",
    parts: &[Answers, Authority],
    applies: |theirs, ours| theirs.answers.len() == 1 && is_empty(ours),
};

pub(super) static ADDRESS_LENGTH: KnownDifference = KnownDifference {
    name: "an addr name of invalid length is NXDOMAIN",
    reason: "Consul 1.8 returns NOERROR; later versions return NXDOMAIN",
    parts: &[Code, Authority],
    applies: |theirs, ours| theirs.code == "NOERROR" && is_missing(ours),
};

pub(super) static UNKNOWN_NODE: KnownDifference = KnownDifference {
    name: "an unknown node is NXDOMAIN for every record type",
    reason: "Consul looks up the node only for types that it supports",
    parts: &[Code, Authority],
    applies: |theirs, ours| theirs.code == "NOERROR" && is_missing(ours),
};

pub(super) static NODE_ALIAS: KnownDifference = KnownDifference {
    name: "a CNAME query for a node is answered",
    reason: "Consul returns the CNAME only for address queries",
    parts: &[Answers],
    applies: |theirs, ours| theirs.answers.is_empty() && ours.answers.len() == 1,
};

pub(super) static CNAME_TYPE: KnownDifference = KnownDifference {
    name: "a CNAME is resolved only for the requested type",
    reason: "Consul resolves it for every type, and the client discards the rest",
    parts: &[Answers],
    applies: |theirs, ours| {
        ours.answers.iter().all(|line| theirs.answers.contains(line))
            && ours.answers.first().is_some_and(|line| line.contains(" CNAME "))
    },
};

pub(super) static DC_SUFFIX: KnownDifference = KnownDifference {
    name: "<name>.<dc>.dc is understood",
    reason: "later versions of Consul support it",
    parts: &[Code, Answers, Authority, Additional],
    applies: |theirs, ours| theirs.code == "NXDOMAIN" && !ours.answers.is_empty(),
};

pub(super) static CLASS: KnownDifference = KnownDifference {
    name: "a class other than IN is refused",
    reason: "Consul answers with records of class IN, which the client cannot use",
    parts: &[Code, Flags, Answers],
    applies: |_, ours| ours.code == "REFUSED" && ours.answers.is_empty(),
};

pub(super) static IXFR_NOT_IMPLEMENTED: KnownDifference = KnownDifference {
    name: "IXFR is not implemented, like AXFR",
    reason: "Consul looks up a service of that name",
    parts: &[Code, Flags, Answers, Authority, Additional],
    applies: |_, ours| ours.code == "NOTIMP",
};

pub(super) static TRANSFER_AUTHORITY: KnownDifference = KnownDifference {
    name: "a NOTIMP response is not authoritative",
    reason: "the AA flag describes the answer, and there is none",
    parts: &[Flags],
    applies: |theirs, ours| theirs.flags.contains("aa") && !ours.flags.contains("aa"),
};

pub(super) static EDNS_VERSION: KnownDifference = KnownDifference {
    name: "an EDNS version that is not known is refused",
    reason: "RFC 6891, section 6.1.3",
    parts: &[Code, Flags, Answers, Edns],
    applies: |_, ours| ours.code == "BADSIG" || ours.code == "BADVERS",
};

pub(super) static QUESTION_IS_ECHOED: KnownDifference = KnownDifference {
    name: "a rejection echoes the question",
    reason: "Consul sends a bare header",
    parts: &[Part::Question, Flags],
    applies: |theirs, ours| theirs.question.is_empty() && theirs.code == ours.code,
};

pub(super) static PROTOCOL_OF_QUERY: KnownDifference = KnownDifference {
    name: "_<query>._<protocol>.query is understood",
    reason: "later versions of Consul support it",
    parts: &[Code, Answers, Authority, Additional, Edns],
    applies: |theirs, ours| theirs.code == "NXDOMAIN" && !ours.answers.is_empty(),
};

pub(super) static ALT_DOMAIN: KnownDifference = KnownDifference {
    name: "answers use the domain of the query",
    reason: "Consul 1.8 uses the primary domain; later versions do not (#11348)",
    parts: &[Answers, Authority, Additional],
    applies: |theirs, ours| {
        let moved = |lines: &[String]| {
            let mut moved: Vec<String> =
                lines.iter().map(|line| line.replace("harbour.example.", "consul.")).collect();
            moved.sort();
            moved.dedup();
            moved
        };
        let same = |theirs: &[String], ours: &[String]| moved(theirs) == moved(ours);
        same(&theirs.answers, &ours.answers)
            && same(&theirs.authority, &ours.authority)
            && same(&theirs.additional, &ours.additional)
    },
};

pub(super) static OWN_TTL: KnownDifference = KnownDifference {
    name: "the target of a CNAME keeps its own TTL",
    reason: "Consul gives it the TTL of the CNAME",
    parts: &[Answers, Additional],
    applies: |theirs, ours| {
        let bare = |lines: &[String]| {
            let mut bare: Vec<String> = lines.iter().map(|line| without_ttl(line)).collect();
            bare.sort();
            bare
        };
        bare(&theirs.answers) == bare(&ours.answers)
            && bare(&theirs.additional) == bare(&ours.additional)
    },
};

fn without_ttl(line: &str) -> String {
    let words = line.split(' ').enumerate().filter(|(at, _)| *at != 1);
    words.map(|(_, word)| word).collect::<Vec<_>>().join(" ")
}

fn is_missing(answer: &Answer) -> bool {
    answer.code == "NXDOMAIN" && is_bare(answer)
}

fn is_empty(answer: &Answer) -> bool {
    answer.code == "NOERROR" && is_bare(answer)
}

/// Whether the response is authoritative and has no answers, only a SOA record.
fn is_bare(answer: &Answer) -> bool {
    let soa = answer.authority.first().is_some_and(|line| line.contains(" SOA "));
    answer.answers.is_empty() && soa && answer.flags.contains("aa")
}
