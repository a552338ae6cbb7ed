//! Small charts of the last hour. Invariant: one line in the text's own colour, so that it reads in grey and in both themes; what it
//! shows is said in words as well; a gap in what is known is a gap in the line, and before two points there is nothing.

use crate::{data::Boxed, format};
use leptos::prelude::*;
use quorate_domain::trend::{Trend, span};
use std::fmt::Write;

/// Width and height of a drawing in its own units; the style says how large it is.
const WIDTH: usize = 100;
const HEIGHT: u32 = 24;

/// A measure over the last hour: its title, its words, its drawing (nothing but numbers of ours).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spark {
    /// What is measured.
    pub(crate) title: &'static str,
    /// `18 MiB now, 17 MiB to 19 MiB`.
    pub(crate) words: String,
    svg: String,
}

/// What a trend shows, as far as there is something to see.
pub(crate) fn sparks(trend: &Trend) -> Vec<Spark> {
    let size = |kib| format::bytes(u64::from(kib) * 1024);
    let rate = |rate: u32| match rate / 1000 {
        whole @ 0..100 => format!("{whole}.{}/s", rate % 1000 / 100),
        whole => format!("{}/s", format::count(whole.into())),
    };
    [
        spark("Database", &trend.db_kib, size),
        spark("Revisions", &trend.revision_rate, rate),
        spark("Commit p99", &trend.commit_micros, format::millis),
        spark("Peer RTT p99", &trend.rtt_micros, format::millis),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn spark(title: &'static str, points: &[Option<u32>], words: fn(u32) -> String) -> Option<Spark> {
    let span = span(points)?;
    let (least, now, most) = (words(span.least), words(span.now), words(span.most));
    let svg = format!(
        "<svg viewBox=\"-2 -2 {} {}\" preserveAspectRatio=\"none\" fill=\"none\" stroke=\"currentColor\" stroke-width=\"1.5\" \
         stroke-linecap=\"round\" stroke-linejoin=\"round\" aria-hidden=\"true\"><path vector-effect=\"non-scaling-stroke\" d=\"{}\"/></svg>",
        WIDTH + 4,
        HEIGHT + 4,
        path(points, span.least, span.most)
    );
    Some(Spark { title, words: format!("{now} now, range {least} to {most}"), svg })
}

/// A line through the points, lifted over gaps; a point by itself is a dot.
fn path(points: &[Option<u32>], least: u32, most: u32) -> String {
    let last = points.len().saturating_sub(1).max(1);
    // Without a change the line is in the middle.
    let height = |value: u32| match u64::from(most - least) {
        0 => HEIGHT / 2,
        range => HEIGHT - u32::try_from(u64::from(value - least) * u64::from(HEIGHT) / range).unwrap_or(HEIGHT),
    };
    let (mut path, mut drawing) = (String::new(), false);
    for (at, point) in points.iter().enumerate() {
        if let Some(value) = point {
            let (x, y) = (at * WIDTH / last, height(*value));
            // Writing to a string never fails.
            let _ = if drawing { write!(path, "L{x} {y}") } else { write!(path, "M{x} {y}h0") };
        }
        drawing = point.is_some();
    }
    path
}

impl Spark {
    /// The drawing, with its words for those who do not see it.
    pub(crate) fn view(&self) -> AnyView {
        let words = format!("{}, last hour: {}", self.title, self.words);
        view! { <span class="spark" role="img" aria-label=words.clone() title=words inner_html=self.svg.clone()></span> }
            .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trend(points: Vec<Option<u32>>) -> Trend {
        Trend { db_kib: points, ..Trend::default() }
    }

    #[test]
    fn nothing_is_drawn_before_two_points() {
        assert_eq!(sparks(&trend(vec![None, Some(1), None])), []);
        assert_eq!(sparks(&Trend::default()), []);
    }

    #[test]
    fn the_words_say_what_the_line_shows() {
        let all = sparks(&trend(vec![Some(17 << 10), Some(19 << 10), Some(18 << 10)]));
        assert_eq!(all.len(), 1);
        assert_eq!((all[0].title, all[0].words.as_str()), ("Database", "18 MiB now, range 17 MiB to 19 MiB"));
        let other = Trend {
            revision_rate: vec![Some(0), Some(12_345)],
            commit_micros: vec![Some(2500); 2],
            ..Trend::default()
        };
        let words: Vec<String> = sparks(&other).into_iter().map(|spark| spark.words).collect();
        assert_eq!(words, ["12.3/s now, range 0.0/s to 12.3/s", "2.5 ms now, range 2.5 ms to 2.5 ms"]);
    }

    #[test]
    fn a_gap_lifts_the_line_and_a_flat_one_is_in_the_middle() {
        assert_eq!(path(&[Some(0), Some(10), None, Some(5), Some(10)], 0, 10), "M0 24h0L25 0M75 12h0L100 0");
        assert_eq!(path(&[Some(7), Some(7)], 7, 7), "M0 12h0L100 12");
        assert_eq!(path(&[Some(u32::MAX), Some(0)], 0, u32::MAX), "M0 0h0L100 24");
    }
}
