"""The current binary opens the data directories of released versions and finds every kind of record in them.

tests/released/record.py wrote the fixtures. Each test runs for the records in RocksDB tables and for those that are
only in the log.
"""

import subprocess

import pytest

from cluster_handle import binary
from released.support import HERE, PARTS, Broker
from released.test_records import TESTS

RELEASES = sorted(folder.name for folder in HERE.iterdir() if folder.is_dir() and folder.name[0].isdigit())

pytestmark = pytest.mark.parametrize("part", PARTS)
globals().update(TESTS)


@pytest.fixture(scope="module", params=RELEASES)
def broker(request, tmp_path_factory):
    """One broker per release. The tests are independent because each uses its own destinations."""
    directory = tmp_path_factory.mktemp("released")
    subprocess.run(["tar", "-xzf", HERE / request.param / "store.tar.gz", "-C", directory], check=True)
    broker = Broker(binary(), directory)
    try:
        yield broker
        broker.stop()
    finally:
        broker.kill()
