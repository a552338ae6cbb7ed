//! The hash chain of the audit log. The hashed bytes of a released format never change, so that exported entries can be
//! verified externally. A new format gets a new number.
//!
//! Format 1 is the SHA-256 of the text `quorate audit row 1`, a zero byte, and nine fields. Each field is its length (8
//! bytes, big-endian) followed by its UTF-8 bytes. The fields are: the previous entry's hash in hex (empty for the
//! first entry), `seq` and `at` (Unix milliseconds) in decimal, actor, source, action, object, outcome and detail.

use quorate_domain::audit::{AuditEvent, AuditFinding, AuditVerdict};
use sha2::{Digest, Sha256};
use std::fmt::Write as _;

pub(super) const HASH_FORMAT: i64 = 1;
const HASH_PREFIX: &[u8] = b"quorate audit row 1\0";

/// Computes an entry's hash. The entry's own `hash` field is ignored.
pub(super) fn hash(previous_hash: &str, row: &AuditEvent) -> String {
    let (seq, at) = (row.seq.to_string(), row.at.0.to_string());
    let mut hash = Sha256::new();
    hash.update(HASH_PREFIX);
    let fields = [&row.actor, &row.source, &row.action, &row.object].map(String::as_str);
    let [actor, source, action, object] = fields;
    for part in [previous_hash, &seq, &at, actor, source, action, object, row.outcome.as_str(), &row.detail] {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part.as_bytes());
    }
    hex::encode(hash.finalize())
}

pub(super) fn anchor(seq: i64, hash: &str) -> String {
    format!("v{HASH_FORMAT}:{seq}:{hash}")
}

/// A value that was stored outside the console to detect tampering: an audit log head, or only an entry's hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditAnchor {
    seq: Option<i64>,
    hash: String,
}

impl std::str::FromStr for AuditAnchor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            "The anchor must be an audit log head (v1:<row>:<64 hex digits>) or an entry hash (64 hex digits)"
                .to_owned()
        };
        let (seq, hash) = match text.trim().split(':').collect::<Vec<_>>()[..] {
            [hash] => (None, hash),
            ["v1", seq, hash] => (Some(seq.parse().ok().filter(|seq| *seq > 0).ok_or_else(invalid)?), hash),
            _ => return Err(invalid()),
        };
        if hash.len() != 64 || !hash.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(invalid());
        }
        Ok(Self { seq, hash: hash.to_ascii_lowercase() })
    }
}

pub(super) struct ChainVerifier {
    previous_hash: String,
    last_seq: i64,
    rows: i64,
    anchor: Option<AuditAnchor>,
    anchor_seq: Option<i64>,
}

impl ChainVerifier {
    pub(super) fn new(anchor: Option<AuditAnchor>) -> Self {
        Self { previous_hash: String::new(), last_seq: 0, rows: 0, anchor, anchor_seq: None }
    }

    pub(super) fn last_seq(&self) -> i64 {
        self.last_seq
    }

    /// Verifies the next entry. Returns a verdict if verification fails.
    pub(super) fn verify_next(&mut self, row: &AuditEvent, format: Option<i64>) -> Option<AuditVerdict> {
        if row.seq != self.last_seq + 1 {
            return Some(self.failure_verdict(AuditFinding::Missing, self.last_seq + 1, Some(row.seq - 1)));
        }
        self.rows += 1;
        if format != Some(HASH_FORMAT) || row.hash != hash(&self.previous_hash, row) {
            return Some(self.failure_verdict(AuditFinding::Altered, row.seq, None));
        }
        if let Some(anchor) = &self.anchor {
            if anchor.hash == row.hash {
                self.anchor_seq = Some(row.seq);
            } else if anchor.seq == Some(row.seq) {
                return Some(self.failure_verdict(AuditFinding::Rewritten, row.seq, None));
            }
        }
        row.hash.clone_into(&mut self.previous_hash);
        self.last_seq = row.seq;
        None
    }

    /// Finishes after the last entry. `highest_seq` is the highest sequence number that the database ever assigned.
    pub(super) fn finish(self, highest_seq: i64) -> AuditVerdict {
        if highest_seq > self.last_seq {
            return self.failure_verdict(AuditFinding::Missing, self.last_seq + 1, Some(highest_seq));
        }
        match &self.anchor {
            Some(AuditAnchor { seq, .. }) if self.anchor_seq.is_none() => {
                let to = seq.unwrap_or(self.last_seq + 1);
                self.failure_verdict(AuditFinding::CutOff, self.last_seq + 1, (to > self.last_seq + 1).then_some(to))
            }
            _ => self.intact_verdict(),
        }
    }

    fn intact_verdict(&self) -> AuditVerdict {
        let mut text = match self.rows {
            0 => "The audit log is empty".to_owned(),
            1 => "The audit log is intact: 1 entry verified".to_owned(),
            rows => format!("The audit log is intact: {rows} entries verified"),
        };
        if let Some(seq) = self.anchor_seq {
            let _ = write!(text, "; the anchor is entry {seq}");
        }
        self.verdict(AuditFinding::Intact, None, None, text)
    }

    fn failure_verdict(&self, finding: AuditFinding, first: i64, last: Option<i64>) -> AuditVerdict {
        let rows = match last {
            Some(last) if last > first => format!("Entries {first} to {last} are"),
            _ => format!("Entry {first} is"),
        };
        let text = match finding {
            AuditFinding::Intact => String::new(),
            AuditFinding::Altered => {
                format!("Hash mismatch at entry {first}: this entry or the previous entry was modified")
            }
            AuditFinding::Missing => format!("{rows} missing"),
            AuditFinding::CutOff if self.anchor.as_ref().is_some_and(|anchor| anchor.seq.is_none()) => format!(
                "No entry matches the anchor: the audit log was truncated after entry {} or rewritten",
                self.last_seq
            ),
            AuditFinding::CutOff => format!("{rows} missing: the audit log was truncated"),
            AuditFinding::Rewritten => {
                format!("Entry {first} does not match the anchor: the audit log was rewritten")
            }
        };
        self.verdict(finding, Some(first), last, text)
    }

    fn verdict(&self, finding: AuditFinding, first: Option<i64>, last: Option<i64>, text: String) -> AuditVerdict {
        let head = if self.last_seq > 0 { anchor(self.last_seq, &self.previous_hash) } else { String::new() };
        AuditVerdict { finding, rows: self.rows, first, last, head, text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;
    use quorate_domain::audit::AuditOutcome;

    fn row(seq: i64) -> AuditEvent {
        AuditEvent {
            seq,
            at: Timestamp(1_795_000_000_000 + seq),
            actor: "anna".into(),
            source: "10.0.0.1".into(),
            action: "host.trust".into(),
            object: format!("lab{seq}"),
            outcome: AuditOutcome::Ok,
            detail: String::new(),
            hash: String::new(),
        }
    }

    fn chained_rows(rows: i64) -> Vec<AuditEvent> {
        let mut previous_hash = String::new();
        (1..=rows)
            .map(|seq| {
                let mut row = row(seq);
                row.hash = hash(&previous_hash, &row);
                row.hash.clone_into(&mut previous_hash);
                row
            })
            .collect()
    }

    fn verify(rows: &[AuditEvent], highest_seq: i64, anchor: Option<&str>) -> AuditVerdict {
        let mut verifier = ChainVerifier::new(anchor.map(|anchor| anchor.parse().expect("an anchor")));
        for row in rows {
            if let Some(verdict) = verifier.verify_next(row, Some(HASH_FORMAT)) {
                return verdict;
            }
        }
        verifier.finish(highest_seq)
    }

    #[test]
    fn hash_format_1_is_stable() {
        let first = hash("", &row(1));
        assert_eq!(first, "9579d3c34f41a22288a942c7bfcf57dc6263307778152f4e7c6e6ce5c2e43eff");
        assert_eq!(hash(&first, &row(2)), "2e0d88ea3a42818e50b369438423e8b1e2bab51356b910995eed183c2c299be6");
    }

    #[test]
    fn hash_distinguishes_field_boundaries() {
        let (mut first, mut second) = (row(1), row(1));
        (first.object, first.detail) = ("ab".into(), "c".into());
        (second.object, second.detail) = ("a".into(), "bc".into());
        assert_ne!(hash("", &first), hash("", &second));
    }

    #[test]
    fn audit_chain_verification_identifies_the_entry_with_a_modified_field() {
        type EventMutation = fn(&mut AuditEvent);
        let changes: [EventMutation; 8] = [
            |row| row.at.0 += 1,
            |row| row.actor.push('x'),
            |row| row.source.clear(),
            |row| row.action.push('x'),
            |row| row.object.push('x'),
            |row| row.outcome = AuditOutcome::Failed,
            |row| row.detail.push('x'),
            |row| row.hash = "0".repeat(64),
        ];
        for change in changes {
            let mut rows = chained_rows(5);
            change(&mut rows[2]);
            let verdict = verify(&rows, 5, None);
            assert_eq!((verdict.finding, verdict.first), (AuditFinding::Altered, Some(3)), "{}", verdict.text);
        }
        // Recomputing the modified entry's hash moves the mismatch to the next entry.
        let mut rows = chained_rows(5);
        rows[2].actor = "otto".into();
        rows[2].hash = hash(&rows[1].hash.clone(), &rows[2]);
        assert_eq!(verify(&rows, 5, None).first, Some(4));
    }

    #[test]
    fn reports_missing_entries_at_any_position() {
        let verify_without_rows = |from: usize, to: usize| {
            let mut rows = chained_rows(6);
            rows.drain(from..to);
            let verdict = verify(&rows, 6, None);
            (verdict.finding, verdict.first, verdict.last, verdict.text)
        };
        assert_eq!(
            verify_without_rows(0, 2),
            (AuditFinding::Missing, Some(1), Some(2), "Entries 1 to 2 are missing".into())
        );
        assert_eq!(verify_without_rows(2, 3), (AuditFinding::Missing, Some(3), Some(3), "Entry 3 is missing".into()));
        assert_eq!(
            verify_without_rows(4, 6),
            (AuditFinding::Missing, Some(5), Some(6), "Entries 5 to 6 are missing".into())
        );
        assert_eq!(verify_without_rows(0, 6).0, AuditFinding::Missing);
    }

    #[test]
    fn verification_against_a_saved_head_hash_distinguishes_truncation_from_a_rewrite() {
        let rows = chained_rows(6);
        let head = verify(&rows, 6, None).head;
        assert_eq!(head, anchor(6, &rows[5].hash));
        let verdict = verify(&rows, 6, Some(&head));
        assert!(verdict.is_intact() && verdict.text.ends_with("the anchor is entry 6"), "{}", verdict.text);
        assert!(verify(&rows, 6, Some(&rows[2].hash.to_uppercase())).is_intact());
        // Truncate the log and also reset the database's sequence counter, so that only the anchor reveals the
        // truncation.
        let truncated = verify(&rows[..4], 4, Some(&head));
        assert_eq!(
            (truncated.finding, truncated.first, truncated.last),
            (AuditFinding::CutOff, Some(5), Some(6)),
            "{}",
            truncated.text
        );
        let truncated = verify(&rows[..4], 4, Some(&rows[5].hash));
        assert_eq!(
            (truncated.finding, truncated.first, truncated.last),
            (AuditFinding::CutOff, Some(5), None),
            "{}",
            truncated.text
        );
        let mut other = row(1);
        other.actor = "otto".into();
        other.hash = hash("", &other);
        let rewritten = verify(&[other], 1, Some(&anchor(1, &rows[0].hash)));
        assert_eq!((rewritten.finding, rewritten.first), (AuditFinding::Rewritten, Some(1)), "{}", rewritten.text);
    }

    #[test]
    fn audit_anchor_parser_rejects_malformed_text() {
        for bad in ["", "v1:", "v2:1:ab", "v1:0:", &format!("v1:x:{}", "a".repeat(64)), &"g".repeat(64)] {
            assert!(bad.parse::<AuditAnchor>().is_err(), "{bad}");
        }
    }
}
