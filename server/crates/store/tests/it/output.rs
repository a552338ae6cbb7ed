//! Step output is truncated, numbered and read in pages.

use crate::support::{Fixture, assert_not_found, operation, operation_id};
use quorate_domain::Timestamp;
use quorate_domain::operations::OutputLine;
use quorate_store::{MAX_LINE_BYTES, MAX_STEP_OUTPUT_BYTES, NewOutputLine};

fn line(step: u32, text: impl Into<String>) -> NewOutputLine {
    NewOutputLine { step, host: "lab1".into(), text: text.into(), progress: None, at: Timestamp(9) }
}

#[tokio::test]
async fn step_output_is_truncated_at_one_mebibyte_with_one_notice() {
    let f = Fixture::new().await;
    f.insert_operation(&operation("op", "demo", &[])).await;
    let id = operation_id("op");
    let batch: Vec<NewOutputLine> = (0..100).map(|_| line(0, "x".repeat(3 * MAX_LINE_BYTES))).collect();
    let mut stored = Vec::new();
    for _ in 0..4 {
        stored.extend(f.store.append_output(&id, &batch).await.unwrap());
    }
    assert!(stored.iter().all(|line| line.text.len() <= MAX_LINE_BYTES));
    let bytes: usize = stored.iter().map(|line| line.text.len()).sum();
    assert!(bytes <= MAX_STEP_OUTPUT_BYTES + 200 && bytes > MAX_STEP_OUTPUT_BYTES - MAX_LINE_BYTES, "{bytes}");
    assert_eq!(stored.iter().filter(|line| line.text.contains("output truncated")).count(), 1);
    assert_eq!(f.store.append_output(&id, &[line(1, "free")]).await.unwrap()[0].text, "free");

    let mut read: Vec<OutputLine> = Vec::new();
    loop {
        let page = f.store.output(&id, read.last().map_or(0, |last| last.seq), 50).await.unwrap();
        if page.is_empty() {
            break;
        }
        read.extend(page);
    }
    assert_eq!(read.len(), stored.len() + 1);
    assert!(read.windows(2).all(|pair| pair[1].seq == pair[0].seq + 1));
}

#[tokio::test]
async fn output_of_an_unknown_operation_is_refused() {
    let f = Fixture::new().await;
    assert_not_found(f.store.append_output(&operation_id("x"), &[line(0, "a")]).await);
    assert!(f.store.append_output(&operation_id("x"), &[]).await.unwrap().is_empty());
}
