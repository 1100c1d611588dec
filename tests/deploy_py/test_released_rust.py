"""The public Rust items of every release still exist, with the same signatures."""

import gzip

import pytest

from released.rust_items import public_items
from released.support import HERE
from test_released_data import RELEASES


@pytest.fixture(scope="module")
def items():
    return public_items()


# Rustdoc may get only idle CPU time.
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("release", RELEASES)
def test_no_public_item_is_removed_or_changed(items, release):
    released = gzip.decompress((HERE / release / "rust.txt.gz").read_bytes()).decode().splitlines()
    missing = sorted(set(released) - items)
    assert not missing, "\n".join(missing)
