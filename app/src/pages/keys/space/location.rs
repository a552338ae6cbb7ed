//! The state of the Space page, as stored in the URL. The parameters are those of the API, and the table's order.
//! Invalid parameters are ignored, so that old links still open.

use super::Subject;
use crate::components::display::Sort;
use crate::routes;
use quorate_domain::SnapshotId;
use quorate_domain::keys::space::{SpaceGrouping, SpaceQuery, SpaceRequest};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SpaceLocation {
    /// The selected result of a cluster; the newest by default.
    pub(super) snapshot: Option<SnapshotId>,
    pub(super) since: Option<SnapshotId>,
    pub(super) query: SpaceQuery,
    pub(super) sort: Sort,
}

impl SpaceLocation {
    pub(super) fn parse(query: &str) -> Self {
        let mut location = Self::default();
        for (name, value) in query.trim_start_matches('?').split('&').filter_map(|part| part.split_once('=')) {
            let value = routes::unescape(value).unwrap_or_default();
            match name {
                "snapshot" => location.snapshot = value.parse().ok(),
                "since" => location.since = value.parse().ok(),
                "by" => location.query.by = SpaceGrouping::parse(&value),
                "prefix" => location.query.prefix = value.parse().unwrap_or_default(),
                "namespace" => location.query.namespace = value,
                "sort" => {
                    let column = value.trim_start_matches('-').parse().ok();
                    location.sort = column.map(|column| (column, value.starts_with('-')));
                }
                _ => {}
            }
        }
        location
    }

    pub(super) fn url(&self, subject: &Subject) -> String {
        let id = |id: &Option<SnapshotId>| id.as_ref().map(ToString::to_string).unwrap_or_default();
        let sort = self.sort.map(|(column, descending)| format!("{}{column}", if descending { "-" } else { "" }));
        let parameters = [
            ("snapshot", id(&self.snapshot)),
            ("since", id(&self.since)),
            ("by", self.query.by.map_or("", SpaceGrouping::name).to_owned()),
            ("prefix", self.query.prefix.to_string()),
            ("namespace", self.query.namespace.clone()),
            ("sort", sort.unwrap_or_default()),
        ];
        let (mut url, mut separator) = (subject.path(), "?");
        for (name, value) in parameters.iter().filter(|(_, value)| !value.is_empty()) {
            url.push_str(&[separator, *name, "=", routes::escape(value).as_str()].concat());
            separator = "&";
        }
        url
    }

    /// Another table of the same results, in the same order.
    pub(super) fn with_query(&self, query: SpaceQuery) -> Self {
        Self { query, ..self.clone() }
    }

    pub(super) fn request(&self, subject: &Subject) -> SpaceRequest {
        let (cluster, snapshot) = match subject {
            Subject::Cluster(id) => (Some(id.clone()), self.snapshot.clone()),
            Subject::Snapshot(id) => (None, Some(id.clone())),
        };
        SpaceRequest { cluster, snapshot, since: self.since.clone(), query: self.query.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::ClusterId;
    use quorate_domain::keys::Key;

    #[test]
    fn url_round_trips_and_omits_defaults() {
        let subject = Subject::Cluster(ClusterId::from_random([1; 10]));
        assert_eq!(SpaceLocation::default().url(&subject), subject.path());

        let prefix = Key(b"/a b&c=+\xff\\/".to_vec());
        let location = SpaceLocation {
            snapshot: Some(SnapshotId::from_random([2; 10])),
            since: Some(SnapshotId::from_random([3; 10])),
            query: SpaceQuery { by: Some(SpaceGrouping::Namespace), prefix, namespace: "ops".into() },
            sort: Some((6, true)),
        };
        assert_eq!(SpaceLocation::parse(&location.url(&subject)[subject.path().len()..]), location);
    }

    #[test]
    fn invalid_parameters_are_ignored() {
        assert_eq!(SpaceLocation::parse("by=size&prefix=a%5Cq&sort=x&snapshot=&other=1&%"), SpaceLocation::default());
    }
}
