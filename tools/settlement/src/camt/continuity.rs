//! Checks that an account's statements follow each other without a gap.

use super::statement::Span;
use super::value::{Day, Money};
use std::cmp::Reverse;

/// A statement with more days than this is not a daily one, even after holidays. It may be numbered separately.
const DAILY_MAX_DAYS: i32 = 5;

/// What the statements of one account in one currency cover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Continuity {
    /// The first and the last day of each covered period.
    pub periods: Vec<(Day, Day)>,
    /// The latest closing balance.
    pub closing: Money,
    /// The date of that balance.
    pub closing_day: Day,
    /// Each reason to think that entries are missing or wrong, with the way out.
    pub doubts: Vec<String>,
}

/// Checks the statements of one account. `total` is the sum of their distinct entries. `None` if there are none.
pub fn continuity(spans: &[Span], total: i128) -> Option<Continuity> {
    let mut spans: Vec<_> = spans.iter().collect();
    spans.sort_by_key(|span| (span.from, Reverse(span.to), span.sequence, &span.created, &span.id));
    let first = *spans.first()?;
    let mut end = first;
    let mut periods = vec![(first.from, first.to)];
    let mut doubts = Vec::new();
    // Statements that share a day may overlap, so a break between them counts only if the total is wrong too.
    let mut same_day_break = None;
    for span in spans.iter().skip(1) {
        let follows = span.opening == end.closing;
        if !follows && span.from == end.to && span.opening != end.opening && span.closing != end.closing {
            same_day_break.get_or_insert_with(|| balance_break(end, span));
        }
        if span.to < end.to || (span.to == end.to && !follows) {
            continue;
        }
        let gap = gap(end, span);
        let is_adjacent = span.from <= end.to.next() || skipped_numbers(end, span) == Some(0);
        match periods.last_mut() {
            Some((_, to)) if gap.is_none() && is_adjacent => *to = span.to,
            _ => periods.push((span.from, span.to)),
        }
        doubts.extend(gap);
        end = span;
    }
    // This also finds an entry that was counted twice or not at all because of an overlap.
    let is_whole = doubts.is_empty() && first.opening.units + total == end.closing.units;
    for span in spans.iter().filter(|span| !span.adds_up()) {
        let overlaps = |other: &&Span| other.adds_up() && other.from <= span.to && span.from <= other.to;
        if !is_whole || !spans.iter().any(overlaps) {
            let reached = Money { units: span.opening.units + span.sum, ..span.closing.clone() };
            doubts.push(format!(
                "the booked entries of statement `{}` lead to {reached}, but its closing balance on {} is {}; import \
                 a complete statement for that period",
                span.id, span.to, span.closing
            ));
        }
    }
    if doubts.is_empty() && !is_whole {
        let reached = Money { units: first.opening.units + total, ..end.closing.clone() };
        doubts.push(same_day_break.unwrap_or_else(|| format!(
            "the entries of all statements lead to {reached}, but the closing balance on {} is {}; import the missing \
             statement or, if overlapping statements disagree, rebuild the state file from one series of statements",
            end.to, end.closing
        )));
    }
    Some(Continuity { periods, closing: end.closing.clone(), closing_day: end.to, doubts })
}

/// Describes what is missing between a statement and the next one.
fn gap(before: &Span, after: &Span) -> Option<String> {
    if after.opening != before.closing {
        return (after.from > before.to).then(|| balance_break(before, after));
    }
    // Entries that cancel out leave the balance unchanged, so only the numbers show that their statement is missing.
    let is_long = |span: &Span| span.to.0 - span.from.0 > DAILY_MAX_DAYS;
    let has_exact_dates = (before.has_period && after.has_period) || is_long(before) || is_long(after);
    let is_covered = has_exact_dates && after.from <= before.to.next();
    skipped_numbers(before, after).filter(|skipped| *skipped > 0 && !is_covered).map(|skipped| {
        format!(
            "the sequence numbers skip {skipped} between statement `{}` of {} and statement `{}` of {}; import the \
             missing statements between them",
            before.id, before.to, after.id, after.to
        )
    })
}

fn balance_break(before: &Span, after: &Span) -> String {
    format!(
        "statement `{}` closes on {} with {}, but statement `{}` opens on {} with {}; import the missing statements \
         between them",
        before.id, before.to, before.closing, after.id, after.from, after.opening
    )
}

/// How many sequence numbers lie between two statements. Many banks restart them each year.
fn skipped_numbers(before: &Span, after: &Span) -> Option<u64> {
    let ((_, last), (next, _)) = before.sequence.zip(after.sequence)?;
    let skipped = next.checked_sub(last)?.checked_sub(1);
    skipped.filter(|skipped| *skipped == 0 || before.to.year() == after.to.year())
}
