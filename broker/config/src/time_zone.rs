//! Finds time zones by the names that Java accepts, for cron schedules in ActiveMQ's dialect.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use replicamq_core::TimeZone;

use crate::activemq::java_options;
use crate::paths::{Variables, process_variable};

const ZONE_DIRECTORY: &str = "/usr/share/zoneinfo";
const LOCAL_ZONE: &str = "/etc/localtime";

/// The system property with which Java overrides the machine's zone.
pub(crate) const PROPERTY: &str = "user.timezone";

/// Java's three-letter names that the time zone database lacks (`ZoneId.SHORT_IDS`).
const SHORT_NAMES: [(&str, &str); 25] = [
    ("ACT", "Australia/Darwin"),
    ("AET", "Australia/Sydney"),
    ("AGT", "America/Argentina/Buenos_Aires"),
    ("ART", "Africa/Cairo"),
    ("AST", "America/Anchorage"),
    ("BET", "America/Sao_Paulo"),
    ("BST", "Asia/Dhaka"),
    ("CAT", "Africa/Harare"),
    ("CNT", "America/St_Johns"),
    ("CST", "America/Chicago"),
    ("CTT", "Asia/Shanghai"),
    ("EAT", "Africa/Addis_Ababa"),
    ("ECT", "Europe/Paris"),
    ("IET", "America/Indiana/Indianapolis"),
    ("IST", "Asia/Kolkata"),
    ("JST", "Asia/Tokyo"),
    ("MIT", "Pacific/Apia"),
    ("NET", "Asia/Yerevan"),
    ("NST", "Pacific/Auckland"),
    ("PLT", "Asia/Karachi"),
    ("PNT", "America/Phoenix"),
    ("PRT", "America/Puerto_Rico"),
    ("PST", "America/Los_Angeles"),
    ("SST", "Pacific/Guadalcanal"),
    ("VST", "Asia/Ho_Chi_Minh"),
];

/// The zone that ActiveMQ would use in this environment.
#[derive(Debug)]
pub struct LocalZone {
    /// The setting or file that selects it, such as `TZ=Europe/Oslo`.
    pub source: String,
    /// `None` if the setting names no known zone.
    pub zone: Option<TimeZone>,
}

impl LocalZone {
    pub fn find() -> Self {
        Self::with(process_variable)
    }

    fn with(variables: Variables) -> Self {
        let option = java_options(variables).remove(PROPERTY);
        let option = option.map(|name| (format!("-D{PROPERTY}"), name));
        let Some((setting, name)) = option.or_else(|| Some(("TZ".to_owned(), variables("TZ")?)))
        else {
            return Self {
                source: LOCAL_ZONE.to_owned(),
                zone: in_file(Path::new(LOCAL_ZONE)).or_else(|| TimeZone::fixed(0)),
            };
        };
        Self {
            source: format!("{setting}={}", name.escape_debug()),
            zone: named(&name),
        }
    }
}

/// The distinct rules of the machine's time zone database, starting with the one that most zones have.
pub fn known_time_zones() -> Vec<TimeZone> {
    let table = fs::read_to_string(Path::new(ZONE_DIRECTORY).join("zone.tab")).unwrap_or_default();
    let rows = table.lines().filter(|line| !line.starts_with('#'));
    let mut counted = BTreeMap::new();
    for zone in rows.filter_map(|row| named(row.split('\t').nth(2)?)) {
        let rule = zone.as_str().to_owned();
        counted.entry(rule).or_insert((zone, 0_u32)).1 += 1;
    }
    let mut zones: Vec<_> = counted.into_values().collect();
    zones.sort_by_key(|(_, count)| Reverse(*count));
    zones.into_iter().map(|(zone, _)| zone).collect()
}

/// `name` is a zone such as `Europe/Oslo`, an absolute path, an offset such as `GMT+8`, or a POSIX rule.
fn named(name: &str) -> Option<TimeZone> {
    let name = name.strip_prefix(':').unwrap_or(name);
    if let Some(minutes) = java_offset_minutes(name) {
        return TimeZone::fixed(minutes);
    }
    let short = SHORT_NAMES.iter().find(|(short, _)| *short == name);
    let file = Path::new(ZONE_DIRECTORY).join(short.map_or(name, |(_, full)| full));
    in_file(&file).or_else(|| TimeZone::parse(name))
}

/// For Java, `GMT+8`, `GMT+08:00` and `GMT+0800` lie east of Greenwich. POSIX would read the opposite sign.
fn java_offset_minutes(name: &str) -> Option<i32> {
    if matches!(name, "UTC" | "GMT") {
        return Some(0);
    }
    let (sign, digits) = name.strip_prefix("GMT")?.split_at_checked(1)?;
    let sign = match sign {
        "+" => 1,
        "-" => -1,
        _ => return None,
    };
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() > 2 => digits.split_at_checked(digits.len() - 2)?,
        None => (digits, "0"),
    };
    let [hours, minutes] = [hours, minutes].map(|it| it.parse::<u8>().ok().map(i32::from));
    let (hours, minutes) = (hours.filter(|it| *it < 24)?, minutes.filter(|it| *it < 60)?);
    Some(sign * (hours * 60 + minutes))
}

/// The last line of a zone file is its current rule.
fn in_file(path: &Path) -> Option<TimeZone> {
    let file = fs::read(path)
        .ok()
        .filter(|file| file.starts_with(b"TZif"))?;
    let rule = file
        .strip_suffix(b"\n")?
        .rsplit(|byte| *byte == b'\n')
        .next()?;
    TimeZone::parse(str::from_utf8(rule).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset_minutes(zone: Option<TimeZone>) -> Option<i64> {
        Some(zone?.offset_ms(0)? / 60_000)
    }

    #[test]
    fn a_zone_is_a_file_or_a_rule() {
        let rule = "IST-2IDT,M3.4.4/26,M10.5.0";
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("Jerusalem");
        fs::write(&path, format!("TZif3\0\n\x01\n{rule}\n")).unwrap();
        for name in [rule, &format!(":{}", path.display())] {
            assert_eq!(named(name).unwrap().as_str(), rule);
        }
        assert_eq!(named("Nowhere/Town"), None);
        assert_eq!(named(""), None);
    }

    #[test]
    fn an_offset_has_the_sign_that_java_gives_it() {
        for (name, minutes) in [
            ("GMT+8", 480),
            ("GMT+08:00", 480),
            ("GMT+0530", 330),
            ("GMT-330", -210),
            ("GMT-0:30", -30),
            ("UTC", 0),
            ("UTC+8", -480),
        ] {
            assert_eq!(offset_minutes(named(name)), Some(minutes), "{name}");
        }
    }

    #[test]
    fn the_java_option_overrides_the_variable() {
        let both = LocalZone::with(|name| match name {
            "ACTIVEMQ_OPTS" => Some("-Xmx1g -Duser.timezone=GMT+8".to_owned()),
            "TZ" => Some("GMT-5".to_owned()),
            _ => None,
        });
        assert_eq!(both.source, "-Duser.timezone=GMT+8");
        assert_eq!(offset_minutes(both.zone), Some(480));
        let unknown = LocalZone::with(|name| (name == "TZ").then(|| "Nowhere".to_owned()));
        assert_eq!((&*unknown.source, unknown.zone), ("TZ=Nowhere", None));
    }
}
