"""Tests with ActiveMQ's Java clients from Maven Central. A test that takes `client` runs with each release."""

import pytest

from support.java.maven import CLIENTS


@pytest.fixture(scope="session", params=CLIENTS, ids=str)
def client(request):
    return request.param
