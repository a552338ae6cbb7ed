//! A progress bar on standard error. It appears only on a terminal, and only if the work takes a noticeable time.

use quorate_domain::plural::format_bytes;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
const CELLS: usize = 24;
const ERASE_LINE: &str = "\r\x1b[K";

/// Erases itself when it is dropped.
pub(super) struct ProgressBar {
    label: &'static str,
    /// `None` without a terminal.
    next_draw: Option<Instant>,
    is_drawn: bool,
}

impl ProgressBar {
    pub(super) fn new(label: &'static str) -> Self {
        let is_shown = std::io::stderr().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb");
        Self { label, next_draw: is_shown.then(|| Instant::now() + REDRAW_INTERVAL), is_drawn: false }
    }

    /// `total` is 0 while it is unknown.
    pub(super) fn show(&mut self, done: u64, total: u64) {
        if self.next_draw.is_some_and(|next| Instant::now() >= next) {
            (self.next_draw, self.is_drawn) = (Some(Instant::now() + REDRAW_INTERVAL), true);
            let text = format!("{ERASE_LINE}{}", line(self.label, done, total));
            let _ = std::io::stderr().write_all(text.as_bytes());
        }
    }
}

impl Drop for ProgressBar {
    fn drop(&mut self) {
        if self.is_drawn {
            let _ = std::io::stderr().write_all(ERASE_LINE.as_bytes());
        }
    }
}

fn line(label: &str, done: u64, total: u64) -> String {
    let Some(percent) = done.min(total).saturating_mul(100).checked_div(total) else { return format!("{label}...") };
    let filled = "#".repeat(percent as usize * CELLS / 100);
    format!("{label} [{filled:CELLS$}] {percent:3}% of {}", format_bytes(total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_accepts_an_unknown_or_exceeded_total() {
        assert_eq!(line("Reading", 512, 1024), "Reading [############            ]  50% of 1 KiB");
        assert_eq!(line("Reading", 9000, 1024), line("Reading", 1024, 1024));
        assert_eq!(line("Reading", 5, 0), "Reading...");
    }
}
