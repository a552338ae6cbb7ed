//! The flags and the output that `quorate inspect` and `quorate ctl space` share.

use super::failure::{Failure, Status};
use super::print::{self, Format, align};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use quorate_domain::Timestamp;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::{DatabaseSpace, SpaceGrouping, SpaceGrowth, SpaceQuery, SpaceRow, SpaceTable};
use quorate_domain::plural::{format_bytes, format_count, pluralize_grouped};
use quorate_domain::shell::quote;
use serde::Serialize;

/// The rows of each table while several tables are printed.
const OVERVIEW_ROWS: usize = 10;

#[derive(Args, Default)]
pub(super) struct TableArgs {
    /// Print only this grouping [default: all that apply]
    #[arg(long, value_name = "GROUPING", value_parser = grouping_parser())]
    by: Option<SpaceGrouping>,
    /// List the parts of this folder, such as /registry/secrets/
    #[arg(long, value_name = "FOLDER")]
    prefix: Option<Key>,
    /// List the resources of this Kubernetes namespace
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Rows of each table in text output [default: 10, or all with --by, --prefix or --namespace]
    #[arg(long, value_name = "ROWS")]
    top: Option<usize>,
}

fn grouping_parser() -> impl TypedValueParser<Value = SpaceGrouping> {
    PossibleValuesParser::new(SpaceGrouping::ALL.map(SpaceGrouping::name))
        .try_map(|name: String| SpaceGrouping::parse(&name).ok_or("unknown grouping"))
}

impl TableArgs {
    /// The table that the flags select, or `None` for the top level of every grouping.
    pub(super) fn selected(&self) -> Result<Option<SpaceQuery>, Failure> {
        let usage = |message: &str| Err(Failure::new(Status::Usage, message));
        let by = match (self.by, &self.prefix, &self.namespace) {
            (None, None, None) => return Ok(None),
            (Some(SpaceGrouping::LargestKeys | SpaceGrouping::MostHistory), Some(_), _) => {
                return usage("The lists of keys cover the whole database. Use --prefix with --by folder.");
            }
            (None | Some(SpaceGrouping::Namespace), _, Some(_)) => SpaceGrouping::Namespace,
            (Some(_), _, Some(_)) => return usage("--namespace works only with --by namespace."),
            (by, _, None) => by.unwrap_or(SpaceGrouping::Folder),
        };
        let mut prefix = self.prefix.clone().unwrap_or_default();
        if prefix.0.last().is_some_and(|last| *last != b'/') {
            prefix.0.push(b'/');
        }
        Ok(Some(SpaceQuery { by: Some(by), prefix, namespace: self.namespace.clone().unwrap_or_default() }))
    }

    /// The tables to print for `database`.
    pub(super) fn queries(&self, database: &DatabaseSpace) -> Result<Vec<SpaceQuery>, Failure> {
        let applies = |by: &SpaceGrouping| database.is_kubernetes || !by.needs_kubernetes();
        let top_level = |by| SpaceQuery { by: Some(by), ..SpaceQuery::default() };
        match self.selected()? {
            None => Ok(SpaceGrouping::ALL.into_iter().filter(applies).map(top_level).collect()),
            Some(query) if query.by.as_ref().is_none_or(applies) => Ok(vec![query]),
            Some(_) => Err(Failure::error(
                "The database has no Kubernetes cluster, so it has no resources or namespaces. Use --by folder.",
            )),
        }
    }
}

/// The state of the SHA-256 checksum that etcd appends to a snapshot.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Checksum {
    Verified,
    NotVerified,
    Absent,
}

/// The data that was analyzed.
#[derive(Serialize)]
pub(super) struct Origin {
    pub(super) name: String,
    /// The time of the data; for a file, its modification time. Unknown for a pipe.
    pub(super) at: Option<Timestamp>,
    /// Unknown for a console's result.
    pub(super) checksum: Option<Checksum>,
}

impl Origin {
    fn text(&self) -> String {
        self.at.map_or_else(|| self.name.clone(), |at| format!("{} ({})", self.name, at.to_utc_text()))
    }
}

/// The output of both commands. Scripts depend on its JSON form.
#[derive(Serialize)]
pub(super) struct Summary {
    pub(super) source: Origin,
    pub(super) database: DatabaseSpace,
    pub(super) quota_bytes: Option<JsonU64>,
    pub(super) since: Option<Origin>,
    pub(super) growth: Option<SpaceGrowth>,
    pub(super) tables: Vec<SpaceTable>,
    pub(super) warnings: Vec<String>,
}

impl Summary {
    pub(super) fn show(&self, format: Format, args: &TableArgs) -> Result<(), Failure> {
        let max_rows = args.top.unwrap_or(if self.tables.len() > 1 { OVERVIEW_ROWS } else { usize::MAX });
        let mut parts = vec![self.facts(), self.division()];
        parts.extend(self.tables.iter().map(|table| table_text(table, max_rows, self.growth.is_some())));
        format.show(self, &parts.join("\n\n"))?;
        // Last, so that the tables do not push them off the screen.
        for warning in &self.warnings {
            print::stderr(&format!("Warning: {warning}"));
        }
        Ok(())
    }

    fn facts(&self) -> String {
        let DatabaseSpace { revision, version, alarms, usage, .. } = &self.database;
        let checksum = self.source.checksum.map(|checksum| match checksum {
            Checksum::Verified => "verified",
            Checksum::NotVerified => "not verified; add --verify",
            Checksum::Absent => "none",
        });
        let revisions = pluralize_grouped(usage.revisions.0, "stored revision");
        let facts = [
            ("Source", Some(self.source.text())),
            ("Since", self.since.as_ref().map(Origin::text)),
            ("Revision", Some(revision.to_string())),
            ("Version", Some(version.as_deref().unwrap_or("not recorded").to_owned())),
            ("Alarms", Some(if alarms.is_empty() { "none".to_owned() } else { alarms.join(", ") })),
            ("Checksum", checksum.map(str::to_owned)),
            ("Keys", Some(format!("{}, with {revisions}", format_count(usage.keys.0)))),
            ("Quota", self.quota_bytes.map(|quota| format_bytes(quota.0))),
        ];
        align(facts.into_iter().filter_map(|(name, value)| Some(vec![name.to_owned(), value?])))
    }

    fn division(&self) -> String {
        let (database, growth) = (&self.database, self.growth);
        let parts = [
            ("Current data", database.usage.current_bytes, growth.map(|growth| growth.current_bytes)),
            ("History", database.usage.history_bytes, growth.map(|growth| growth.history_bytes)),
            ("Overhead", database.overhead_bytes, None),
            ("Free space", database.free_bytes, None),
            ("Total", database.file_bytes, growth.map(|growth| growth.file_bytes)),
        ];
        let rows = parts.into_iter().map(|(name, bytes, change)| {
            let share = format!("{:3.0}%", bytes.0 as f64 * 100.0 / database.file_bytes.0.max(1) as f64);
            let mut cells = vec![name.to_owned(), format_bytes(bytes.0), share];
            cells.extend(growth.is_some().then(|| signed_bytes(change)));
            cells
        });

        let reclaimed = format_bytes(database.reclaimed_bytes.0);
        let mut lines = vec![align(rows), format!("A compaction and a defragmentation would leave about {reclaimed}.")];
        lines.extend(growth.and_then(|growth| growth.seconds_until_full).map(|seconds| forecast(seconds.0)));
        if database.error_bytes.0 > 0 {
            let error = format_bytes(database.error_bytes.0);
            lines.push(format!("The totals are exact. A row can be too low by up to {error}."));
        }
        lines.join("\n")
    }
}

fn forecast(seconds: u64) -> String {
    let time = match (seconds, seconds / 3600) {
        (0, _) => return "The database has reached its quota.".to_owned(),
        (_, 0) => "less than an hour".to_owned(),
        (_, hours @ 1..48) => format!("about {}", pluralize_grouped(hours, "hour")),
        (_, hours) => format!("about {}", pluralize_grouped(hours / 24, "day")),
    };
    format!("At this rate, the database reaches its quota in {time}, counted from the source's time.")
}

fn signed_bytes(change: Option<i64>) -> String {
    let text = |bytes: i64| format!("{}{}", if bytes < 0 { '-' } else { '+' }, format_bytes(bytes.unsigned_abs()));
    change.map(text).unwrap_or_default()
}

fn table_text(table: &SpaceTable, max_rows: usize, has_growth: bool) -> String {
    let levels = table.levels.iter().map(|level| level.name.as_str());
    let title = Vec::from_iter(std::iter::once(table.by.label()).chain(levels)).join(" > ");
    if table.rows.is_empty() {
        return format!("{title}\nNo rows. No key matches, or the part is too small to be listed.");
    }

    // The name is last, because one long key would otherwise push all figures off the screen.
    let mut header = vec!["TOTAL", "CURRENT", "HISTORY", "KEYS", "REVISIONS"];
    header.extend(has_growth.then_some("GROWTH"));
    header.push("NAME");
    let cells = |row: &SpaceRow| {
        let usage = row.usage;
        let mut cells = Vec::from([usage.bytes(), usage.current_bytes.0, usage.history_bytes.0].map(format_bytes));
        cells.extend([usage.keys.0, usage.revisions.0].map(format_count));
        cells.extend(has_growth.then(|| signed_bytes(row.growth_bytes)));
        cells
            .push(row.mostly.as_ref().map_or_else(|| row.name.clone(), |part| format!("{} (mostly {part})", row.name)));
        cells
    };
    let (shown, hidden) = table.rows.split_at(max_rows.min(table.rows.len()));
    let header: Vec<String> = header.into_iter().map(str::to_owned).collect();
    let mut lines = vec![title, align(std::iter::once(header).chain(shown.iter().map(cells)))];

    if !hidden.is_empty() {
        let bytes = format_bytes(hidden.iter().map(|row| row.usage.bytes()).sum());
        lines.push(format!("... and {} with {bytes}", pluralize_grouped(hidden.len() as u64, "more row")));
    }
    if let Some((name, open)) = shown.iter().find_map(|row| Some((&row.name, row.open.as_ref()?))) {
        let prefix = open.prefix.to_string();
        let flags = [("by", table.by.name()), ("namespace", open.namespace.as_str()), ("prefix", prefix.as_str())];
        let flags = flags.into_iter().filter(|(_, value)| !value.is_empty());
        let flags = Vec::from_iter(flags.map(|(flag, value)| format!("--{flag} {}", quote(value))));
        lines.push(format!("To open {name}, use: {}", flags.join(" ")));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use SpaceGrouping::{Folder, LargestKeys, MostHistory, Namespace, Resource};
    use quorate_domain::keys::space::{SpacePart, SpaceUsage};

    fn queries(args: &TableArgs, is_kubernetes: bool) -> Result<Vec<SpaceQuery>, Failure> {
        args.queries(&DatabaseSpace { is_kubernetes, ..DatabaseSpace::default() })
    }

    #[test]
    fn kubernetes_groupings_apply_only_to_kubernetes() {
        let groupings = |is_kubernetes| {
            Vec::from_iter(queries(&TableArgs::default(), is_kubernetes).unwrap().iter().filter_map(|query| query.by))
        };
        assert_eq!(groupings(true), SpaceGrouping::ALL);
        assert_eq!(groupings(false), [Folder, LargestKeys, MostHistory]);
        assert!(queries(&TableArgs { by: Some(Resource), ..TableArgs::default() }, false).is_err());
    }

    #[test]
    fn a_prefix_or_a_namespace_implies_its_grouping() {
        let folder = TableArgs { prefix: Some(Key::raw("/registry")), ..TableArgs::default() };
        let expected = SpaceQuery { by: Some(Folder), prefix: Key::raw("/registry/"), namespace: String::new() };
        assert_eq!(queries(&folder, true).unwrap(), [expected]);

        let namespace = TableArgs { namespace: Some("ops".into()), ..TableArgs::default() };
        assert_eq!(queries(&namespace, true).unwrap()[0].by, Some(Namespace));
        for args in [TableArgs { by: Some(Folder), ..namespace }, TableArgs { by: Some(LargestKeys), ..folder }] {
            assert_eq!(args.selected().unwrap_err().status, Status::Usage);
        }
    }

    #[test]
    fn table_sums_its_hidden_rows_and_says_how_to_open_the_first() {
        let row = |name: &str, bytes| SpaceRow {
            part: SpacePart::Folder,
            name: name.to_owned(),
            prefix: Key::raw(name),
            usage: SpaceUsage { current_bytes: JsonU64(bytes), keys: JsonU64(1200), ..SpaceUsage::default() },
            growth_bytes: Some(-1024),
            mostly: Some("x/".into()),
            open: Some(SpaceQuery { by: Some(Folder), prefix: Key::raw(name), namespace: String::new() }),
        };
        let rows = vec![row("/my app/", 4096), row("/b/", 20), row("/c/", 10)];
        let expected = [
            "By folder",
            "TOTAL  CURRENT  HISTORY  KEYS   REVISIONS  GROWTH  NAME",
            "4 KiB  4 KiB    0 B      1,200  0          -1 KiB  /my app/ (mostly x/)",
            "... and 2 more rows with 30 B",
            "To open /my app/, use: --by folder --prefix '/my app/'",
        ];
        assert_eq!(table_text(&SpaceTable { by: Folder, levels: Vec::new(), rows }, 1, true), expected.join("\n"));
    }
}
