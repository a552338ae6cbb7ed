//! The `quorate` binary. All logic is in the library.

use std::process::ExitCode;

/// The global allocator. jemalloc returns freed memory to the operating system after a load peak. glibc's arenas would
/// retain 19 MiB for each password hash.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// jemalloc options: use two arenas, and release unused pages after half a second, even when the console is idle.
#[cfg(feature = "jemalloc")]
#[expect(unsafe_code, reason = "jemalloc reads its options from this symbol")]
#[unsafe(export_name = "_rjem_malloc_conf")]
static JEMALLOC_OPTIONS: &u8 = &b"narenas:2,background_thread:true,dirty_decay_ms:500,muzzy_decay_ms:0\0"[0];

fn main() -> ExitCode {
    quorate_server::cli::run()
}
