//! Points in time as operators type them.

use std::time::UNIX_EPOCH;

/// Reads a time in UTC, or an age such as `2h`, as milliseconds since the Unix epoch. An empty text gives 0.
pub fn parse_moment(text: &str, now_ms: u64) -> Result<u64, String> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(0);
    }
    let times = ["", ":00", " 00:00:00"]
        .map(|rest| humantime::parse_rfc3339_weak(&format!("{text}{rest}")));
    let ms = match (
        times.into_iter().flatten().next(),
        humantime::parse_duration(text),
    ) {
        (Some(time), _) => time
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis(),
        (None, Ok(age)) => u128::from(now_ms).saturating_sub(age.as_millis()),
        (None, Err(_)) => {
            return Err(format!(
                "{text:?} is not a time: use an age such as 2h, or 2030-01-31 23:59 in UTC"
            ));
        }
    };
    Ok(u64::try_from(ms).unwrap_or(u64::MAX).max(1))
}

#[cfg(test)]
mod tests {
    use super::parse_moment;

    #[test]
    fn ages_and_times_are_accepted() {
        for text in [
            "1h",
            " 60min",
            "1970-01-02",
            "1970-01-02 00:00",
            "1970-01-02T00:00:00Z",
        ] {
            assert_eq!(parse_moment(text, 90_000_000), Ok(86_400_000), "{text}");
        }
        assert_eq!(parse_moment("100years", 5), Ok(1));
        assert!(parse_moment("yesterday", 0).is_err());
    }
}
