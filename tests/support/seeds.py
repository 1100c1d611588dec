"""The seed of tests that draw faults at random. It is fixed unless SEED is set, as it is by `make test-long`."""

import os

SEED = int(os.environ.get("SEED") or 1)
