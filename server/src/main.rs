//! The `quorate` binary. All logic is in the library.

use std::process::ExitCode;

/// Returns memory to the system after a burst. glibc's arenas keep it: 19 MiB for each password hash.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static MEMORY: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Few arenas, and unused pages are released after half a second, even when the console is idle.
#[cfg(feature = "jemalloc")]
#[expect(unsafe_code, reason = "jemalloc reads its options from this symbol")]
#[unsafe(export_name = "_rjem_malloc_conf")]
static MEMORY_OPTIONS: &u8 = &b"narenas:2,background_thread:true,dirty_decay_ms:500,muzzy_decay_ms:0\0"[0];

fn main() -> ExitCode {
    quorate_server::cli::run()
}
