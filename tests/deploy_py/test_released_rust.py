"""The embedding API of the last release still exists, with the same signatures."""

import pytest

from released.rust_items import public_items
from released.support import HERE
from test_released_data import RELEASES


# Rustdoc may get only idle CPU time.
@pytest.mark.timeout(3600)
def test_no_public_item_is_removed_or_changed():
    released = (HERE / RELEASES[-1] / "rust.txt").read_text().splitlines()
    missing = sorted(set(released) - public_items())
    assert not missing, "\n".join(missing)
