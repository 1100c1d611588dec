//! Turns on the count of slab accesses in `util/work.rs` for the profiles that tests use.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(count_accesses)");
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo::rustc-cfg=count_accesses");
    }
}
