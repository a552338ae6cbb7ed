//! Tests whether a host can reach ports on other hosts. It only opens and closes TCP connections, all in parallel, with
//! a two-second timeout. `domain::preflight` evaluates the results.

use crate::command::Command;
use crate::error::RemoteError;
use crate::host::Host;
use quorate_domain::hosts::PortReachability;
use quorate_domain::names::check_address;
use std::time::Duration;

const PROBE_SCRIPT: &str = include_str!("ports/probe.sh");

/// Tests all targets from `host` in parallel. The results are in the order of `targets`.
pub async fn probe(host: &Host, targets: &[(String, u16)]) -> Result<Vec<PortReachability>, RemoteError> {
    if targets.is_empty() {
        return Ok(Vec::new());
    }
    let mut command = Command::script(PROBE_SCRIPT, &[]).any_user().deadline(Duration::from_secs(15));
    for (address, port) in targets {
        check_address(address).map_err(|message| RemoteError::Invalid { message })?;
        command = command.arg(address.as_str()).arg(port.to_string());
    }
    let output = host.run_ok(command).await?;
    parse(&output.text(), targets.len()).map_err(|detail| host.unexpected_output_error("the port probe", &detail))
}

fn parse(text: &str, count: usize) -> Result<Vec<PortReachability>, String> {
    let mut results = vec![None; count];
    for line in text.lines() {
        let mut fields = line.splitn(3, ' ');
        let index = fields.next().and_then(|w| w.parse::<usize>().ok());
        let status = fields.next().and_then(|w| w.parse::<i32>().ok());
        if let (Some(slot), Some(status)) = (index.and_then(|i| results.get_mut(i)), status) {
            *slot = Some(classify_port(status, fields.next().unwrap_or_default()));
        }
    }
    results.into_iter().enumerate().map(|(i, result)| result.ok_or(format!("no result for target {i}"))).collect()
}

/// Classifies one probe by its status and output. `status` is bash's exit status or, if curl was used, the digit 1
/// followed by curl's exit code (28 becomes 128).
fn classify_port(status: i32, text: &str) -> PortReachability {
    match status {
        0 => PortReachability::Open,
        _ if text.contains("Connection refused") => PortReachability::Refused,
        _ if ["No route", "unreachable", "Name or service", "resolve", "name resolution"]
            .iter()
            .any(|t| text.contains(t)) =>
        {
            PortReachability::NoRoute
        }
        // 124 is a timeout from timeout(1). 128 is curl's timeout, which means filtered if it was still connecting.
        124 => PortReachability::Filtered,
        128 if text.contains("Connection timed out") || text.contains("Connection timeout") => {
            PortReachability::Filtered
        }
        // curl stayed connected until its timeout, so the port is open.
        128 => PortReachability::Open,
        _ => PortReachability::Filtered,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn classifies_open_refused_filtered_and_unroutable_ports() {
        let text = "1 1 bash: connect: Connection refused bash: line 1: /dev/tcp/a/1: Connection refused \n0 0 \n\
            3 1 bash: connect: No route to host \n2 124 \n4 1 bash: nosuch: Name or service not known \n5 128 curl: \
            (28) Connection timed out after 2001 milliseconds\n6 128 curl: (28) Operation timed out after 2001 ms\n";
        use PortReachability::{Filtered, NoRoute, Open, Refused};
        assert_eq!(parse(text, 7), Ok(vec![Open, Refused, Filtered, NoRoute, NoRoute, Filtered, Open]));
    }

    #[test]
    fn port_probe_output_with_fewer_results_than_ports_is_an_error() {
        assert!(parse("0 0 \n", 2).is_err());
    }

    proptest! {
        #[test]
        fn port_probe_parser_does_not_panic_on_arbitrary_text(text in ".{0,200}", count in 0usize..5) {
            let _ = parse(&text, count);
        }
    }
}
