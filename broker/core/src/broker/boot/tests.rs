//! Stores that a new broker refuses.

use super::*;

#[test]
fn what_a_later_build_stored_is_refused_in_words() {
    let pair = |format: u32| {
        let value = Bytes::copy_from_slice(&format.to_be_bytes());
        vec![(Bytes::from_static(&[format::KIND]), value)]
    };
    let boot = |format| Boot::new(Limits::default()).add(pair(format));
    assert_eq!(boot(format::FORMAT), Ok(()));
    let refused = boot(format::FORMAT + 1).unwrap_err().to_string();
    assert!(
        refused.contains("run the version that wrote it"),
        "{refused}"
    );
}

fn begun(pairs: &[(&[u8], Vec<u8>)]) -> Result<Broker, BootError> {
    let owned =
        |(key, value): &(&[u8], Vec<u8>)| (Bytes::copy_from_slice(key), Bytes::from(value.clone()));
    let pairs: Vec<(Bytes, Bytes)> = pairs.iter().map(owned).collect();
    let mut boot = Boot::new(Limits::default());
    boot.add(pairs)?;
    boot.finish(1)
}

fn page(first: u64, keys: u128) -> ([u8; 9], Vec<u8>) {
    let page = duplicate::Page::new(first, 1..=keys);
    (duplicate::Page::key(first), page.value().to_vec())
}

#[test]
fn pages_that_share_keys_are_damage() {
    let (one, held) = page(0, 5);
    let (two, more) = page(4, 1);
    let error = begun(&[(&one, held.clone()), (&two, more.clone())]).unwrap_err();
    assert!(error.to_string().contains("the previous page"), "{error}");
    let (three, _) = page(5, 1);
    assert!(begun(&[(&one, held), (&three, more)]).is_ok());
}

#[test]
fn a_page_without_keys_is_damage() {
    let (key, _) = page(5, 1);
    assert!(begun(&[(&key, Vec::new())]).is_err());
}

#[test]
fn a_number_after_which_none_is_left_is_damage() {
    let (first, keys) = page(u64::MAX - 1, 3);
    assert!(begun(&[(&first, keys)]).is_err());
    let slot = duplicate::Slot {
        counter: u64::MAX,
        digest: 1,
    };
    assert!(begun(&[(&slot.key(), slot.value().to_vec())]).is_err());
    assert!(begun(&[(&queue::key(u32::MAX), Vec::new())]).is_err());
    assert!(begun(&[(&queue::key(u32::MAX - 1), Vec::new())]).is_ok());
    // That of a temporary topic, as earlier builds wrote it.
    assert!(begun(&[(&topic::key(u32::MAX), Vec::new())]).is_ok());
}
