//! Seeded property tests of the definitions parser.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{Definitions, Entry, kinds};
use crate::resolve::authentication::tests::load;

fn random_file(random: &mut StdRng) -> String {
    let settings = ["", "require_login = 'true'\n", "admin_groups = 'b, a'\r\n"];
    let mut parts = vec![(*settings.choose(random).unwrap()).to_owned()];
    for index in 0..random.random_range(0..12) {
        let name = ["a", "b", "c.>", "a (2)", "队\"列"].choose(random).unwrap();
        let value = random.random_range(1..4);
        parts.push(match random.random_range(0..5) {
            0 => format!("[[user]]\nname = '{name}{index}'\npassword = 'hunter{value}'\n"),
            1 => format!("[[user]]\nname = '{name}{index}'\ngroups = 'g{value}'\n"),
            2 => format!("[[permission]]\ntopic = '{name}'\nread = 'g{value}'\n"),
            _ => format!("[[policy]]\nqueue = '{name}'\nredelivery_delay = '{value}.5s'\n"),
        });
    }
    parts.concat()
}

#[test]
fn random_and_damaged_files_merge_and_export_consistently() {
    for seed in 0..300 {
        let mut random = StdRng::seed_from_u64(seed);
        let texts = [random_file(&mut random), random_file(&mut random)];
        let [stored, file] = texts.each_ref().map(|it| Definitions::parse(it).unwrap());
        let (merged, named) = (stored.merged(&file), file.index());
        let policies = merged.of_kind(&kinds::POLICY);
        let from_file: Vec<&Entry> = policies.filter(|it| named.contains_key(&it.id())).collect();
        assert!(file.of_kind(&kinds::POLICY).eq(from_file), "seed {seed}");
        assert!(
            !format!("{:?}", stored.diff(&merged)).contains("hunter"),
            "seed {seed}"
        );

        let mut bytes = texts.join("\n---\n").into_bytes();
        crate::fuzz::definitions(&bytes);
        let index = random.random_range(0..bytes.len());
        bytes[index] = random.random();
        crate::fuzz::definitions(&bytes);
    }
}

#[test]
fn every_policy_setting_survives_the_stored_form() {
    let settings = crate::policy::SETTINGS.iter();
    let lines =
        settings.filter_map(|key| Some(format!("{key} = {}", crate::policy::default_of(key)?)));
    let lines: Vec<String> = lines.collect();
    let own = load(&format!(
        "[[policy]]\nqueue = 'a'\ntopic = 'a'\n{}",
        lines.join("\n")
    ))
    .unwrap()
    .config;
    let stored = Definitions::parse(&Definitions::of_config(&own).to_toml(true)).unwrap();
    let effective = load("").unwrap().config.with_definitions(&stored).unwrap();
    assert_eq!(effective.policies, own.policies);
}
