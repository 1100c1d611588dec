"""Failovers as applications and operators see them."""

from contextlib import ExitStack

import pytest

from support.sites.pair import Pair


@pytest.fixture
def stack(tmp_path):
    """Closes before the folder is deleted."""
    with ExitStack() as entered:
        yield entered


@pytest.fixture
def new_pair(stack, tmp_path):
    return lambda *arguments, **options: stack.enter_context(Pair(tmp_path, *arguments, **options))


@pytest.fixture
def new_cluster(new_pair, tmp_path):
    """Configures the nodes without starting them."""

    def create(configuration="", size=3, has_tls=False):
        cluster = new_pair(configuration, (size, 1), proxied=False).east.paired(False)
        if has_tls:
            files = {"ca": "ca.pem", "certificate": "broker.pem", "key": "broker.key"}
            keys = {f"replication_tls_{key}": tmp_path / name for key, name in files.items()}
            cluster.configure(replication_tls="required", **keys)
        return cluster

    return create
