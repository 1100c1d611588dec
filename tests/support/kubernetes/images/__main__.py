"""Saves the broker's image with the binary in REPLICAMQ_BIN, for `make release`. Arguments: TAG FILE."""

import sys
from dataclasses import replace
from pathlib import Path

from support.kubernetes.images import broker_image

tag, file = sys.argv[1:]
replace(broker_image(), tag=tag).save(Path(file))
