//! What a call or a route declares about its requests. `server/src/http/limits.rs` has the limits of each kind.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    Ordinary,
    ValueWrite,
    /// Merges or compares texts.
    ValueMerge,
    ConsistencyCheck,
    KeyFileUpload,
    SnapshotUpload,
    Download,
    /// Reads a stored key file, or writes one from an opened snapshot.
    KeyFileScan,
    /// Holds many versions of a value.
    KeyHistory,
    /// Reads values page by page.
    PageScan,
    /// Plans an operation. A start and an approval plan it again.
    Plan,
}
