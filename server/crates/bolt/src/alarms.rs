//! The alarms that a database records. etcd raises them again whenever it opens the database.

use crate::page::Page;

pub(crate) const ALARM_BUCKET: &[u8] = b"alarm";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Alarms {
    no_space: bool,
    corrupt: bool,
}

impl Alarms {
    /// Parses a page of the `alarm` bucket. Each key is a protobuf `AlarmMember`, which ends with the alarm type as
    /// field 2.
    pub(crate) fn read(page: Page<'_>) -> Self {
        let raised =
            |kind: u8| (0..page.count()).filter_map(|i| page.leaf(i)).any(|(key, ..)| key.ends_with(&[0x10, kind]));
        Self { no_space: raised(1), corrupt: raised(2) }
    }

    /// Returns etcd's names of the raised alarms.
    pub fn names(self) -> Vec<String> {
        let all = [(self.no_space, "NOSPACE"), (self.corrupt, "CORRUPT")];
        all.into_iter().filter(|(raised, _)| *raised).map(|(_, name)| name.to_owned()).collect()
    }
}
