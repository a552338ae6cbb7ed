//! A bar of several segments. It is an SVG image, because the CSP forbids widths in inline styles.

use crate::data::BoxedView;
use leptos::prelude::*;

/// The width of the `viewBox`.
const WIDTH: u64 = 1000;
/// Keeps a tiny segment visible.
const MIN_SEGMENT_WIDTH: u64 = 2;

/// Draws (class, value) pairs from the left, on a scale that ends at `max`. Screen readers skip the bar, so the caller
/// also shows the values as text.
pub(crate) fn stacked_bar(segments: &[(&'static str, u64)], max: u64) -> AnyView {
    let mut start = 0;
    let mut shapes = Vec::new();
    for &(class, value) in segments {
        let width = segment_width(value, max);
        let (x, width_text) = (start.to_string(), width.to_string());
        shapes.push(view! { <rect class=class x=x width=width_text height="1"></rect> }.boxed());
        start += width;
    }
    view! { <svg class="stacked-bar" viewBox="0 0 1000 1" preserveAspectRatio="none" aria-hidden="true">{shapes}</svg> }
        .boxed()
}

fn segment_width(value: u64, max: u64) -> u64 {
    if value == 0 { 0 } else { (value.saturating_mul(WIDTH) / max.max(1)).clamp(MIN_SEGMENT_WIDTH, WIDTH) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_segment_is_invisible() {
        assert_eq!([0, 1, 1 << 30, 3 << 30].map(|value| segment_width(value, 2 << 30)), [0, 2, 500, 1000]);
        assert_eq!(segment_width(0, 0), 0);
    }
}
