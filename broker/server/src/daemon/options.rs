//! Compares a `restart` command line with that of the running broker. An option that is left out by mistake could make
//! the new broker open another store, or run without its access control.

use std::collections::BTreeSet;

/// Options that may be left out: they do not configure the broker, or they have selected its pid file.
const IGNORED: [&str; 3] = ["--run-as", "--timeout", "--pid-file"];

/// The options in `old` that `new` lacks, without their values, which may be secrets.
pub(super) fn dropped(old: &[String], new: &[String]) -> Vec<String> {
    let new = names(new);
    let is_dropped = |name: &String| !new.contains(name) && !IGNORED.contains(&name.as_str());
    names(old).into_iter().filter(is_dropped).collect()
}

/// Each XML property counts as an option of its own, named `-DNAME`.
fn names(arguments: &[String]) -> BTreeSet<String> {
    let before_value = |text: &str| text.split('=').next().unwrap_or(text).to_owned();
    let mut names = BTreeSet::new();
    let mut arguments = arguments.iter().map(String::as_str);
    while let Some(argument) = arguments.next() {
        let property = match argument {
            "-D" | "--property" => arguments.next(),
            _ => ["--property=", "-D=", "-D"]
                .iter()
                .find_map(|prefix| argument.strip_prefix(prefix)),
        };
        if let Some(property) = property {
            names.insert(format!("-D{}", before_value(property)));
        } else if argument.starts_with("--") {
            names.insert(before_value(argument));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_may_change_its_value_and_spelling_but_not_disappear() {
        let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let old = words("start --run-as=broker --timeout 1s --log=info -Da=1 -D b=secret");
        let same = words("restart --log warn --property a=2 --property=b=3 --force");
        assert!(dropped(&old, &same).is_empty());
        assert_eq!(dropped(&old, &words("restart -Da=1")), ["--log", "-Db"]);
    }
}
