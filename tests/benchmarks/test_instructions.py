"""The parser, layers and recorded counts of `make instructions`, without valgrind or a broker."""

from pathlib import Path

import pytest

from benchmarks.profiling import callgrind, layers, recorded

PROFILE = """events: Ir
summary: 1030

ob=(1) /bin/replicamq
fl=(1) ???
fn=(1) replicamq_core::broker::Broker::send
0 100
cfn=(2) hashbrown::map::HashMap<K,V,S,A>::insert
calls=2 0
0 600
+3 20

fn=(3) replicamq_node::node::Node::step
0 110
cfn=(2)
calls=1 0
* 200

fn=(2)
0 300
cob=(2) /lib/libc.so.6
cfn=(4) __memcpy_avx_unaligned_erms
calls=3 12
0 400
-2 100

ob=(2)
fn=(4)
12 400

totals: 1030
"""


def split(profile: callgrind.Profile) -> dict[str, float]:
    return {layer: count for layer, count in layers.split(profile).items() if count}


def test_the_cost_of_a_call_is_not_the_callers_own() -> None:
    assert list(callgrind.parse(PROFILE).own.values()) == [120, 110, 400, 400]


def test_shared_code_counts_toward_its_callers() -> None:
    assert split(callgrind.parse(PROFILE)) == {"Core": 420, "Node loop": 210, "libc": 400}


def test_code_without_a_caller_in_a_layer_is_still_counted() -> None:
    profile = callgrind.Profile()
    profile.own.update(even=1, odd=2, root=4)
    profile.callers["even"]["odd"] = profile.callers["odd"]["even"] = 1
    assert split(profile) == {"Other": 7}


@pytest.mark.parametrize(
    ("function", "binary", "layer"),
    [
        ("<replicamq_transport::stream::Stream as tokio::io::AsyncRead>::poll_read", "", "Connection"),
        ("replicamq::connection::serve::{{closure}}", "", "Connection"),
        ("replicamq::run::run::{{closure}}", "", "Node loop"),
        ("core::ptr::drop_in_place<replicamq_core::message::Message>", "", None),
        ("void rocksdb::autovector<int>::clear()", "", "RocksDB"),
        ("_int_free", "/lib/libc.so.6", "Allocator"),
        ("freeaddrinfo", "/lib/libc.so.6", "libc"),
    ],
)
def test_a_symbol_names_its_layer(function: str, binary: str, layer: str | None) -> None:
    assert layers.layer_of(function, binary) == layer


def count(tokio: int, architecture: str = "x86_64") -> recorded.Count:
    return recorded.Count("abc", architecture, {"Core": 900, "Tokio": tokio})


def test_only_a_comparable_increase_above_the_tolerance_is_a_regression() -> None:
    counts = {"less": count(0), "limit": count(150), "more": count(160), "arm": count(900, "aarch64")}
    found = recorded.regressions(counts | {"new": count(900)}, dict.fromkeys(counts, count(100)), 5)
    assert found == ["more: +6.0% since abc; largest increase: Tokio, +60"]


def test_recording_keeps_the_loads_that_were_not_measured(tmp_path: Path) -> None:
    recorded.update(tmp_path / "counts.json", {"kept": count(1), "measured": count(2)})
    recorded.update(tmp_path / "counts.json", {"measured": count(3)})
    assert recorded.load(tmp_path / "counts.json") == {"kept": count(1), "measured": count(3)}
