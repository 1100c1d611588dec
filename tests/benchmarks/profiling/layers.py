"""Assigns the instructions of a profile to the broker's layers, by symbol name."""

import re
from collections import defaultdict

from benchmarks.profiling.callgrind import Profile

LAYERS = ("Core", "Protocols", "Connection", "Node loop", "Storage", "Tokio", "Allocator", "libc", "RocksDB", "Other")
# The first match applies.
PATHS = {
    "Core": r"replicamq_core::",
    "Protocols": r"replicamq_protocols::",
    "Connection": r"replicamq::(connection|listener|auth)::|replicamq_transport::|(tokio_)?rustls::",
    "Node loop": r"replicamq(_node|_site)?::",
    "Storage": r"replicamq_(quorum|log|store|storage|cluster)::",
    "Tokio": r"(tokio|tokio_util|tokio_stream|mio)::",
    "RocksDB": r"(\w+ )?rocksdb(::|_)",
}
ALLOCATOR = re.compile(
    r"(_int_|__libc_|_mid_|posix_|sys)?(malloc|calloc|realloc|free|memalign)(\b|_)|unlink_chunk|tcache_|alloc_perturb"
    r"|operator (new|delete)|(__rustc.*::)?__(rust|rdl)_(no_|de|re)?alloc|_?mi_|_rjem_"
)
# Limits the search for a caller in a layer, which recursion would make endless.
CALL_DEPTH_MAX = 50


def layer_of(function: str, binary: str) -> str | None:
    """None for code that every layer uses, such as collections, hashes and formatting."""
    if ALLOCATOR.match(function):
        return "Allocator"
    if re.search(r"/(libc\.so|libm\.so|ld-linux)", binary):
        return "libc"
    path = re.sub(r"^(<|&|mut |dyn )+", "", function)
    return next((layer for layer, pattern in PATHS.items() if re.match(pattern, path)), None)


def split(profile: Profile) -> dict[str, float]:
    """Shared code counts toward its callers' layers, in proportion to the cost of their calls."""
    totals = dict.fromkeys(LAYERS, 0.0)
    pending: dict[str, float] = dict(profile.own)
    for _ in range(CALL_DEPTH_MAX):
        passed_up: defaultdict[str, float] = defaultdict(float)
        for function, count in pending.items():
            layer = layer_of(function, profile.objects.get(function, ""))
            callers = {name: cost for name, cost in profile.callers[function].items() if cost and name != function}
            if layer or not callers:
                totals[layer or "Other"] += count
                continue
            share = count / sum(callers.values())
            for caller, cost in callers.items():
                passed_up[caller] += share * cost
        pending = passed_up
    totals["Other"] += sum(pending.values())
    return totals
