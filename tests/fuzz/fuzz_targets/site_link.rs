//! Frames on the link between sites.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| replicamq_cluster::fuzz::site_link(data));
