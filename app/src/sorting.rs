//! The natural order of names.

use std::cmp::Ordering;

/// Compares in natural order, so `lab2` sorts before `lab10`. Letter case is ignored.
pub(crate) fn natural_cmp(a: &str, b: &str) -> Ordering {
    let (mut a, mut b) = (a.chars().peekable(), b.chars().peekable());
    loop {
        match (a.peek().copied(), b.peek().copied()) {
            (None, None) => return Ordering::Equal,
            (None, _) => return Ordering::Less,
            (_, None) => return Ordering::Greater,
            (Some(x), Some(y)) if x.is_ascii_digit() && y.is_ascii_digit() => {
                let order = take_number(&mut a).cmp(&take_number(&mut b));
                if order != Ordering::Equal {
                    return order;
                }
            }
            (Some(x), Some(y)) => {
                let order = x.to_ascii_lowercase().cmp(&y.to_ascii_lowercase());
                if order != Ordering::Equal {
                    return order;
                }
                a.next();
                b.next();
            }
        }
    }
}

fn take_number(chars: &mut std::iter::Peekable<std::str::Chars<'_>>) -> u128 {
    let mut value = 0u128;
    while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10)) {
        value = value.saturating_mul(10).saturating_add(digit.into());
        chars.next();
    }
    value
}

/// Groups the owners of equal values, in the order of their first appearance.
pub(crate) fn group_equal<V: PartialEq, O>(items: impl Iterator<Item = (V, O)>) -> Vec<(V, Vec<O>)> {
    let mut groups: Vec<(V, Vec<O>)> = Vec::new();
    for (value, owner) in items {
        match groups.iter_mut().find(|(other, _)| *other == value) {
            Some((_, owners)) => owners.push(owner),
            None => groups.push((value, vec![owner])),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compares_digit_runs_as_numbers() {
        assert_eq!(natural_cmp("lab2", "lab10"), Ordering::Less);
        assert_eq!(natural_cmp("10.77.0.9", "10.77.0.11"), Ordering::Less);
        assert_eq!(natural_cmp("A", "a"), Ordering::Equal);
        assert_eq!(natural_cmp("a", "ab"), Ordering::Less);
    }
}
